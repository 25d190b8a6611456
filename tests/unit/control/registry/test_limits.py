"""Limits on text that is parsed or evaluated."""

from __future__ import annotations

import datetime as dt
from typing import Any

import pytest

from steersman import quantity, selectors
from steersman_control import cron
from steersman_control.registry import REGISTRY
from steersman_control.registry.custom import jsonpath
from steersman_control.registry.custom.kinds import kinds_of
from steersman_control.registry.fielderrors import ErrorList


@pytest.mark.parametrize(
    ("parse", "text", "words"),
    [
        (cron.parse, ",".join(["0-59"] * 1000) + " * * * *", "at most 1024"),
        (cron.parse, "@every 99999999999h", "longer than 292 years"),
        (quantity.parse, "9" * 100_000, "at most 5000"),
        (selectors.parse, ",".join(["!a"] * 1001), "more than 1000 requirements"),
        (jsonpath.parse, ".a" * 1000, "at most 1024"),
    ],
    ids=["cron line", "cron duration", "quantity", "selector", "JSONPath"],
)
def test_text_over_a_limit_is_refused(parse: Any, text: str, words: str) -> None:
    with pytest.raises(ValueError, match=words):
        parse(text)


def test_a_stored_column_that_visits_too_much_says_so_in_its_cell() -> None:
    columns = [{"name": "a", "type": "string", "jsonPath": path} for path in (".spec.b", ".spec" + "..a" * 8)]
    version = {"name": "v1", "served": True, "storage": True, "additionalPrinterColumns": columns}
    spec = {"group": "x.test", "scope": "Cluster", "names": {"plural": "as", "kind": "A"}, "versions": [version]}
    (kind,) = kinds_of({"spec": spec})
    nested: Any = 1
    for _ in range(60):
        nested = {"a": nested, "b": "text"}
    assert kind.row is not None
    row = kind.row({"metadata": {"name": "x"}, "spec": nested}, dt.datetime(2026, 1, 1, tzinfo=dt.UTC))
    assert row == ["x", "text", "<the JSONPath visits more than 100000 values>"]


def test_checks_of_a_pods_lists_do_not_compare_every_pair() -> None:
    compared = 0

    class Counted(str):
        __slots__ = ()
        __hash__ = str.__hash__

        def __eq__(self, other: object) -> bool:
            nonlocal compared
            compared += 1
            return super().__eq__(other)

    def pod() -> dict[str, Any]:
        keys = [Counted(f"k{number}") for number in range(300)]
        spec = {
            "containers": [{"name": "c", "image": "i"}],
            "schedulingGates": [{"name": key} for key in keys],
            "topologySpreadConstraints": [{"topologyKey": key, "maxSkew": 1} for key in keys],
        }
        return {"metadata": {"name": "a"}, "spec": spec}

    REGISTRY.find(kind="Pod").validate(pod(), ErrorList())
    assert compared < 10_000
