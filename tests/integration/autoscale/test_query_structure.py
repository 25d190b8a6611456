"""No metric name, object name or selector changes the structure of a query, or its namespace.

Each generated lookup runs against a stand-in that makes it ask all its questions. Prometheus' own parser then prints
each query. Without their string literals, the queries must equal those for harmless text.
"""

from __future__ import annotations

import datetime as dt
import json
import random
import re
from contextlib import suppress

import aiohttp
import pytest

from steersman.selectors import Requirement, Selector
from steersman_control.autoscale.prometheus.rules import Configuration
from steersman_control.autoscale.prometheus.source import Prometheus
from steersman_control.autoscale.steps import StepError
from tests.integration.autoscale.applications import PREFIX

pytestmark = pytest.mark.release
FRAGMENTS = ['"', "'", "`", "\\", "{", "}", ")", ",", "#", "\n", "|", ".*", " or ", 'namespace="bank"', "\ufffd", "\0"]
NODE_TARGETS = '{__name__="up",namespace=""}'  # only their failures are revealed
CASES = 10  # for each resource
LITERAL = re.compile(r'"(?:[^"\\]|\\.)*"')


class Recorder:
    """Says that one series exists, and that it has no value."""

    def __init__(self, series):
        self.series = series
        self.queries = []

    def now(self):
        return dt.datetime.now(dt.UTC)

    def find(self, _kind, _namespace, _name):
        return None

    def secret(self):
        return None

    def pods_behind(self, _namespace, service):
        return [service]

    async def fetch(self, _connection, _route, parameters):
        self.queries.append(query := parameters["query"])
        rows = [{"metric": {"__name__": self.series}, "value": [0, "1"]}] if query.startswith("count") else []
        return 200, json.dumps({"status": "success", "data": {"resultType": "vector", "result": rows}}).encode()


async def queries_for(resource, metric, name, key, value):
    queries = []
    labels = Selector((Requirement(key, "in", frozenset({value})),))
    for series in (metric, f"{metric}_total", "unrelated"):
        recorder = Recorder(series)
        prometheus = Prometheus(recorder, Configuration("http://prometheus"))
        with suppress(StepError):
            if resource == "external":
                await prometheus.external("shop", metric, labels)
            else:
                await prometheus.of_objects(resource, "shop", [name], metric, labels)
        queries += recorder.queries
    return queries


def hostile_text(generator):
    characters = [chr(generator.randrange(limit)) for limit in (0x20, 0x80, 0xD800)]
    return "".join(generator.choices([*FRAGMENTS, *characters, "\U0001f600"], k=generator.randint(1, 8)))


async def structure(session, query):
    """Return a query as Prometheus parses it, without its strings. Each selector must hold the namespace."""
    async with session.get(f"{PREFIX}/api/v1/format_query", params={"query": query}) as response:
        assert response.status == 200, (query, await response.text())
        printed = (await response.json())["data"]
    printed = printed.replace(NODE_TARGETS, "up")
    masked = LITERAL.sub(lambda literal: "SHOP" if literal[0] == '"shop"' else "TEXT", printed)
    selectors = re.findall(r"\{[^{}]*\}", masked)
    assert selectors
    assert all("namespace=SHOP" in selector for selector in selectors), printed
    return "".join(masked.split())


@pytest.mark.usefixtures("connected")
@pytest.mark.parametrize("resource", ["pods", "services", "namespaces", "external"])
async def test_hostile_text_stays_text(prometheus_port, resource):
    generator = random.Random(resource)
    async with aiohttp.ClientSession(f"http://127.0.0.1:{prometheus_port}") as session:
        for _ in range(CASES):
            metric, name, value = (hostile_text(generator) for _ in range(3))
            assert not await queries_for(resource, metric, name, f'a"{value}', value)
            key = generator.choice(["namespace", "__name__", "pod", "code"])
            harmless = await queries_for(resource, "metric", "name", key, "value")
            hostile = await queries_for(resource, metric, name, key, value)
            assert harmless
            for expected, query in zip(harmless, hostile, strict=True):
                assert await structure(session, query) == await structure(session, expected)
