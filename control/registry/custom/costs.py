"""Checks the estimated cost of a schema's CEL rules when the definition is written, before any object can exceed it.

A rule costs its expression's worst case (`control.cel.costs`), times how often its field may occur in an object. The
limits and the estimate are Kubernetes', so that a definition is accepted here if it is accepted there.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from control.registry.custom.rules import Rules
from control.registry.custom.schema import StructuralSchema
from control.registry.custom.sizes import REQUEST_BYTES, least
from control.registry.fielderrors import ErrorList, at, keyed

RULE_BUDGET: Final = 10_000_000
SCHEMA_BUDGET: Final = 100_000_000
MOST_EXPENSIVE: Final = 4  # rules that are named when all of a schema's are too expensive
ADVICE: Final = (
    "(try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings "
    "are declared)"
)


def check_costs(rules: Rules | None, path: str, errors: ErrorList) -> None:
    """Report rules that may exceed their budget, and a schema all of whose rules may."""
    costs = list(_costs(rules, path, 1)) if rules is not None else []
    for where, cost in costs:
        if cost > RULE_BUDGET:
            errors.forbidden(where, f"estimated rule cost exceeds budget by factor of {_factor(cost, RULE_BUDGET)}")
    total = sum(cost for _, cost in costs)
    if total > SCHEMA_BUDGET:
        for where, cost in sorted(costs, key=lambda one: -one[1])[:MOST_EXPENSIVE]:
            if cost >= SCHEMA_BUDGET // 100:
                errors.forbidden(
                    where,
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


def _costs(rules: Rules, path: str, times: int | None) -> Iterator[tuple[str, int]]:
    """The path and cost of each rule here and below. `times`: how often the field may occur; None: no bound."""
    schema = rules.schema
    often = REQUEST_BYTES // (least(schema) + 1) if times is None else times
    for rule in rules.own:
        where = at(f"{path}.x-kubernetes-validations", rule.index)
        yield f"{where}.rule", rule.program.cost * often
        if rule.message_program is not None:
            yield f"{where}.messageExpression", rule.message_program.cost
    for name, below in rules.properties.items():
        yield from _costs(below, keyed(f"{path}.properties", name), times)
    if rules.items is not None:
        yield from _costs(rules.items, f"{path}.items", _product(times, schema, "maxItems"))
    if rules.extra is not None:
        yield from _costs(rules.extra, f"{path}.additionalProperties", _product(times, schema, "maxProperties"))


def _product(times: int | None, schema: StructuralSchema, bound: str) -> int | None:
    most = schema.raw.get(bound)
    return None if times is None or most is None else times * max(int(most), 0)
