"""Checks the estimated cost of a schema's CEL rules when the CRD is written, before any object can exceed it.

A rule costs its expression's worst case (`steersman_control.cel.costs`), times how often its field may occur in an object. The
limits and the estimate are Kubernetes', so that a definition is accepted here if it is accepted there.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from steersman_control.registry.custom.rules import Rules
from steersman_control.registry.custom.schema import StructuralSchema
from steersman_control.registry.custom.sizes import REQUEST_BYTES, min_json_bytes
from steersman_control.registry.fielderrors import ErrorList, at, keyed

RULE_BUDGET: Final = 10_000_000
SCHEMA_BUDGET: Final = 100_000_000
MOST_EXPENSIVE: Final = 4  # rules to name when a schema exceeds its total budget
ADVICE: Final = (
    "(try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings "
    "are declared)"
)


def check_costs(rules: Rules | None, path: str, errors: ErrorList) -> None:
    """Report each rule whose estimated cost exceeds its budget, and a schema whose total does."""
    if rules is not None:
        with errors.stricter():  # earlier releases estimated some rules lower
            _report(list(_costs(rules, path, 1)), path, errors)


def _report(costs: list[tuple[str, int]], path: str, errors: ErrorList) -> None:
    for rule_path, cost in costs:
        if cost > RULE_BUDGET:
            errors.forbidden(rule_path, f"estimated rule cost exceeds budget by factor of {_factor(cost, RULE_BUDGET)}")
    total = sum(cost for _, cost in costs)
    if total > SCHEMA_BUDGET:
        for rule_path, cost in sorted(costs, key=lambda entry: -entry[1])[:MOST_EXPENSIVE]:
            if cost >= SCHEMA_BUDGET // 100:
                errors.forbidden(
                    rule_path,
                    "contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema",
                )
        errors.forbidden(
            path,
            "x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema exceeds budget by factor of "
            f"{_factor(total, SCHEMA_BUDGET)}",
        )


def _factor(cost: int, budget: int) -> str:
    ratio = cost / budget
    text = "more than 100x" if ratio > 100 else f"{ratio:f}x" if ratio < 1.5 else f"{ratio:.1f}x"
    return f"{text} {ADVICE}"


def _costs(rules: Rules, path: str, cardinality: int | None) -> Iterator[tuple[str, int]]:
    """Yield the path and cost of each rule in this subtree.

    `cardinality` is how often the field can occur in an object, or None if that is unbounded.
    """
    schema = rules.schema
    max_runs = REQUEST_BYTES // (min_json_bytes(schema) + 1) if cardinality is None else cardinality
    for rule in rules.own:
        rule_path = at(f"{path}.x-kubernetes-validations", rule.index)
        yield f"{rule_path}.rule", rule.program.cost * max_runs
        if rule.message_program is not None:
            yield f"{rule_path}.messageExpression", rule.message_program.cost
    for name, child in rules.properties.items():
        yield from _costs(child, keyed(f"{path}.properties", name), cardinality)
    if rules.items is not None:
        yield from _costs(rules.items, f"{path}.items", _product(cardinality, schema, "maxItems"))
    if rules.extra is not None:
        yield from _costs(rules.extra, f"{path}.additionalProperties", _product(cardinality, schema, "maxProperties"))


def _product(cardinality: int | None, schema: StructuralSchema, keyword: str) -> int | None:
    limit = schema.raw.get(keyword)
    return None if cardinality is None or limit is None else cardinality * max(int(limit), 0)
