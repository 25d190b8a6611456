"""Writes users' names and selectors into PromQL, where they can only be string literals and checked label names."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from typing import Final

from steersman.selectors import Selector
from steersman_control.autoscale.steps import Step, StepError

LABEL_NAME: Final = re.compile(r"[a-zA-Z_][a-zA-Z0-9_]*")


def escaped(text: str) -> str:
    """Escape text for use between double quotes. PromQL takes a literal U+FFFD for invalid UTF-8."""
    return json.dumps(text, ensure_ascii=False)[1:-1].replace("\ufffd", "\\ufffd")


def any_of(values: Iterable[str]) -> str:
    """Return a regular expression that matches exactly these values."""
    return "|".join(re.escape(value) for value in values)


def matcher(label: str, operator: str, value: str) -> str:
    """Return a matcher with a leading comma. Raises StepError.

    >>> matcher("pod", "=", 'a"}')
    ',pod="a\\\\"}"'
    """
    if not LABEL_NAME.fullmatch(label):
        raise StepError(Step.QUERY_FAILED, f"the selector key {label!r} is not a valid Prometheus label name")
    return f',{label}{operator}"{escaped(value)}"'


def named(name: str) -> str:
    """Return the matcher for a series' name, with a leading comma."""
    return matcher("__name__", "=", name)


def matchers(labels: Selector | None) -> str:
    """Convert a selector to matchers, each after a comma. Raise StepError if that is impossible."""
    terms = []
    for requirement in labels.requirements if labels is not None else ():
        values = any_of(sorted(requirement.values))
        match requirement.operator:
            case "=" | "in":
                terms.append(matcher(requirement.key, "=~", values))
            case "!=" | "notin":
                terms.append(matcher(requirement.key, "!~", values))
            case "exists":
                terms.append(matcher(requirement.key, "!=", ""))
            case "!":
                terms.append(matcher(requirement.key, "=", ""))
            case other:
                raise StepError(Step.QUERY_FAILED, f"the selector's operator {other!r} cannot be used with Prometheus")
    return "".join(terms)


def series_in(namespace: str, *terms: str) -> str:
    """Select the series of one namespace. All matchers must hold, so `terms` can only narrow the selection."""
    return f'{{namespace="{escaped(namespace)}"{"".join(terms)}}}'


def label_of(resource: str) -> str:
    """Return the label that names an object of a resource, which is the resource's singular.

    >>> label_of("pods"), label_of("ingresses.networking.k8s.io"), label_of("networkpolicies")
    ('pod', 'ingress', 'networkpolicy')
    """
    plural = resource.partition(".")[0].replace("-", "_")
    if plural.endswith("ies"):
        return plural.removesuffix("ies") + "y"
    return plural.removesuffix("es" if plural.endswith("sses") else "s")
