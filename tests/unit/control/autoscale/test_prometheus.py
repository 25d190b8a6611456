"""Queries are filled in safely, and what a Prometheus does not say is never a zero."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from steersman.selectors import parse
from steersman_control.autoscale.prometheus.promql import matchers
from steersman_control.autoscale.prometheus.rules import (
    Configuration,
    ConfigurationError,
    CustomRule,
    ExternalRule,
    read_configuration,
)
from steersman_control.autoscale.prometheus.source import Prometheus
from steersman_control.autoscale.steps import UnusableMetricError

CONFIGURATION = Configuration(
    "http://127.0.0.1:9090",
    (CustomRule("rate", 'sum by (pod) (rate(hits{namespace="$namespace",pod=~"$names"$labels}[1m]))'),),
    (ExternalRule("depth", 'depth{namespace="$namespace"$labels}'),),
)


def vector(*rows: tuple[dict[str, str], str]) -> dict[str, Any]:
    result = [{"metric": labels, "value": [1_767_225_600.0, value]} for labels, value in rows]
    return {"status": "success", "data": {"resultType": "vector", "result": result}}


class Server:
    """Answers with what it is given, and remembers what it was asked."""

    def __init__(self, answer: Any) -> None:
        self.answer = answer
        self.queries: list[str] = []

    def secret(self) -> None:
        return None

    async def fetch(self, connection: Any, route: str, parameters: Any) -> tuple[int, bytes]:
        assert connection.url + route == "http://127.0.0.1:9090/api/v1/query"
        self.queries.append(parameters["query"])
        if isinstance(self.answer, Exception):
            raise self.answer
        return 200, self.answer if isinstance(self.answer, bytes) else json.dumps(self.answer).encode()


async def test_a_custom_metric_is_reported_by_pod_in_thousandths() -> None:
    server = Server(vector(({"pod": "a.1"}, "1.5"), ({"pod": "b"}, "2"), ({"job": "x"}, "9")))
    found = await Prometheus(server, CONFIGURATION).of_objects("pods", "shop", ["a.1", "b"], "rate", parse("code=200"))
    assert {name: sample.value for name, sample in found.items()} == {"a.1": 1500, "b": 2000}
    assert server.queries == ['sum by (pod) (rate(hits{namespace="shop",pod=~"a\\\\.1|b",code=~"200"}[1m]))']


async def test_external_series_are_listed_but_those_that_are_no_numbers() -> None:
    found = await Prometheus(Server(vector(({"queue": "a"}, "3"), ({}, "NaN"))), CONFIGURATION).external(
        "shop", "depth"
    )
    assert [one.millis for one in found] == [3000]


@pytest.mark.parametrize(
    ("answer", "message"),
    [
        (ConnectionRefusedError("refused"), "cannot query Prometheus at .*: refused"),
        (TimeoutError(), "timed out"),
        (b"<html>", "invalid response"),
        ({"status": "error", "error": "parse error"}, "rejected the query: parse error"),
        ({"status": "success", "data": {"resultType": "matrix", "result": []}}, "returns a matrix"),
        ({"status": "success", "data": {"resultType": "vector", "result": [{"value": []}]}}, "invalid response"),
        ([], "invalid response"),
    ],
)
async def test_a_server_that_is_dead_or_talks_nonsense_is_a_metric_without_a_value(answer: Any, message: str) -> None:
    with pytest.raises(UnusableMetricError, match=message):
        await Prometheus(Server(answer), CONFIGURATION).external("shop", "depth")


@pytest.mark.parametrize(
    ("selector", "expected"),
    [
        ("app=web", ',app=~"web"'),
        ("app!=web", ',app!~"web"'),
        ("tier in (a,b)", ',tier=~"a|b"'),
        ("gpu", ',gpu!=""'),
        ("!gpu", ',gpu=""'),
        ("", ""),
    ],
)
def test_selectors_become_matchers(selector: str, expected: str) -> None:
    assert matchers(parse(selector)) == expected


@pytest.mark.parametrize("selector", ["example.com/tier=a", "cores>4"])
def test_what_promql_cannot_say_is_refused(selector: str) -> None:
    with pytest.raises(UnusableMetricError, match="Prometheus"):
        matchers(parse(selector))


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("prometheus: 127.0.0.1:9090", "must be a URL"),
        ("prometheus: http://x\ncustom: [{name: a}]", "query"),
        ("prometheus: http://x\nrules: []", "rules"),
        ("[", "expected"),
        ("prometheus: http://x\nexternal: [{name: a, query: b}, {name: a, query: c}]", "duplicate rules for a"),
    ],
)
def test_a_configuration_that_cannot_be_used_is_refused_with_the_place(tmp_path: Path, text: str, message: str) -> None:
    file = tmp_path / "metrics.yaml"
    file.write_text(text)
    with pytest.raises(ConfigurationError, match=message):
        read_configuration(file)
