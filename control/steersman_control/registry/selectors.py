"""Validates and parses the label selectors inside objects."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from steersman.selectors import Selector, from_label_selector
from steersman.types.meta import LabelSelector
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.metadata import validate_labels

OPERATORS = ("In", "NotIn", "Exists", "DoesNotExist")


def validate_selector(selector: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    """Check a meta/v1 LabelSelector."""
    validate_labels(selector.get("matchLabels", {}), f"{path}.matchLabels", errors)
    for index, requirement in enumerate(selector.get("matchExpressions", ())):
        item_path = at(f"{path}.matchExpressions", index)
        key, operator, values = (
            requirement.get("key", ""),
            requirement.get("operator", ""),
            requirement.get("values", ()),
        )
        errors.format(f"{item_path}.key", key, formats.qualified_name(key))
        match operator:
            case "In" | "NotIn" if not values:
                errors.required(f"{item_path}.values", "operators In and NotIn need at least one value")
            case "Exists" | "DoesNotExist" if values:
                errors.forbidden(f"{item_path}.values", "operators Exists and DoesNotExist take no values")
            case _ if operator not in OPERATORS:
                errors.invalid(
                    f"{item_path}.operator", operator, f"not a valid selector operator: use {', '.join(OPERATORS)}"
                )
        for value_index, value in enumerate(values):
            errors.format(at(f"{item_path}.values", value_index), value, formats.label_value(value))


def parsed(selector: Mapping[str, Any] | None) -> Selector:
    """Convert a LabelSelector document to a `Selector`, sorted by key as Kubernetes prints it. None matches nothing.

    Raises:
        ValueError: an operator is unknown.
    """
    unsorted = from_label_selector(None if selector is None else msgspec.convert(selector, LabelSelector))
    return Selector(tuple(sorted(unsorted.requirements, key=lambda requirement: requirement.key)))
