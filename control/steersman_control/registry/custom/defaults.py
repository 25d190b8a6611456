"""Validates the defaults in a CustomResourceDefinition's schema.

As in Kubernetes, each default must be valid as it is written, without the defaults of its own fields. Defaults under
`additionalProperties` are not validated, and neither is the uniqueness of list items.
"""

from __future__ import annotations

from contextlib import nullcontext
from dataclasses import replace
from typing import Any

from steersman.errors import Cause
from steersman_control.registry.codec import copy
from steersman_control.registry.custom.keywords import NO_FIELD
from steersman_control.registry.custom.rules import Rules
from steersman_control.registry.custom.schema import StructuralSchema
from steersman_control.registry.custom.values import is_duplicate, validate
from steersman_control.registry.fielderrors import ErrorList, keyed


def validate_defaults(schema: StructuralSchema, rules: Rules | None, path: str, errors: ErrorList) -> None:
    """Check that the defaults of a node and its descendants are valid, and hold nothing that would be pruned."""
    if "default" in schema.raw:
        _validate_default(schema, rules, f"{path}.default", errors)
    for name, child in schema.properties.items():
        child_rules = None if rules is None else rules.properties.get(name)
        validate_defaults(child, child_rules, keyed(f"{path}.properties", name), errors)
    if schema.items is not None:
        validate_defaults(schema.items, None if rules is None else rules.items, f"{path}.items", errors)


def _validate_default(schema: StructuralSchema, rules: Rules | None, path: str, errors: ErrorList) -> None:
    default = schema.raw["default"]
    pruned = copy({"": default})[""]
    unknown: list[str] = []
    schema.prune(pruned, path, unknown)
    for name in unknown:
        errors.invalid(path, default, f"must not have unknown fields: {name}")
    if default is None and not schema.nullable:
        errors.invalid(path, None, "must not be null unless nullable is true")
    causes = _value_errors(schema, rules, default, path)
    if not causes:
        return
    schema.fill(pruned)
    was_refused = bool(_value_errors(schema, None, pruned, path))  # by the check that released versions made
    with nullcontext() if was_refused else errors.stricter():
        errors.causes += [replace(cause, field=path) if cause.field == NO_FIELD else cause for cause in causes]


def _value_errors(schema: StructuralSchema, rules: Rules | None, default: Any, path: str) -> list[Cause]:
    errors = ErrorList()
    validate(schema, default, path, errors)
    errors.causes = [cause for cause in errors.causes if not is_duplicate(cause)]
    if rules is not None and not errors:
        rules.check(default, errors, path=path)
    if rules is not None and not errors:  # an object must be able to keep the default
        rules.check(default, errors, default, path=path)
    return errors.causes
