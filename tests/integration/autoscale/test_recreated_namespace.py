"""A generated query reads nothing from before its namespace was created, and otherwise keeps its value.

Real Prometheus servers hold the same samples since the namespace's creation, and different ones before it. The first has
none, so it shows what the uncut query should give. `--seed` and `--scale` select other queries.
"""

from __future__ import annotations

import datetime as dt
from contextlib import AsyncExitStack

import pytest

from steersman.clock import rfc3339
from steersman_common.network.proxymetrics import REQUESTS_METRIC
from steersman_control.api.metrics.traffic import request_rates
from steersman_control.autoscale.prometheus.rules import Configuration
from steersman_control.autoscale.prometheus.source import Prometheus
from steersman_control.autoscale.steps import StepError
from steersman_control.promql.confinement import confine
from steersman_control.promql.history import Start, cut
from steersman_control.promql.literals import QueryError
from tests.integration.autoscale.recorded import NAMES, NOW, PROMETHEUS_3, QUERIES, SEED, Queries, result, serve

pytestmark = pytest.mark.release
AGE_S = 200
CREATED = NOW - AGE_S
START = Start(dt.datetime.fromtimestamp(CREATED, dt.UTC), dt.timedelta(seconds=AGE_S))
RANGE_FUNCTIONS = ("rate", "increase", "irate", "changes", "count_over_time", "max_over_time", "absent_over_time")


def recording(earlier_pods: str, factor: int = 0) -> str:
    """Return the series of the pods a and b, and those of `earlier_pods` from before the namespace's creation."""
    lines = []
    for number, name in enumerate((*NAMES, REQUESTS_METRIC), 1):
        for index, pod in enumerate("abcd", 1):
            series = f'{name}{{namespace="shop",pod="{pod}",job="j",instance="{pod}",ingress="web"}}'
            if pod in earlier_pods:
                lines += [f"{series} {factor * step} {CREATED - 30 * (40 - step) + 25}" for step in range(40)]
            if pod in "ab":
                lines += [f"{series} {(number + 4 * index) * step} {NOW - 30 * (7 - step) - 3}" for step in range(1, 8)]
    return "\n".join([*lines, "# EOF", ""])


class LongQueries(Queries):
    """Generates queries that reach back before the creation, in every way."""

    def _selector(self) -> str:
        return self._any(*3 * [super()._selector()], '{__name__=~"jobs|sum"}', 'jobs{pod="c"}')

    def _modifier(self) -> str:
        return self._any("", "", "", " offset 1m", " offset 150s", " offset 4m", " offset 15m")

    def vector(self, depth: int) -> str:
        selector, window = self._selector(), self._any("1m", "3m", "10m", "30m")
        samples = f"{selector}[{window}]{self._modifier()}"
        choices = [
            f"{self._any(*RANGE_FUNCTIONS)}({samples})",
            f"quantile_over_time({self._any('0.5', 'scalar(count(jobs)) / 4')}, ({samples}))",
            f"{self._any('timestamp', 'absent')}({selector}{self._modifier()})",
            *2 * [super().vector(depth)],
        ]
        if depth > 0:
            steps = f"({self.vector(depth - 1)})[{self._any('2m', '10m')}:{self._any('20s', '1m')}]{self._modifier()}"
            choices.append(f"{self._any('sum_over_time', 'max_over_time', 'count_over_time')}({steps})")
        return self._any(*choices)


@pytest.mark.parametrize(
    "program", ["prometheus", pytest.param(PROMETHEUS_3, marks=pytest.mark.needs("prometheus3"))], ids=["2", "3"]
)
async def test_cut_query_is_independent_of_the_predecessor(program, tmp_path):
    queries, compared, protected = LongQueries(SEED), 0, 0
    async with AsyncExitStack() as stack:
        first = await serve(stack, program, tmp_path / "first", recording(""))
        other_pods = await serve(stack, program, tmp_path / "other", recording("cd", 1000))
        same_pods = await serve(stack, program, tmp_path / "same", recording("ab", 1000))
        all_pods = await serve(stack, program, tmp_path / "all", recording("abcd", 77))
        for number in range(QUERIES):
            try:
                uncut = confine(queries.vector(number % 3), "shop").text
            except QueryError:
                continue
            expected = await result(first, uncut)
            leaked = await result(other_pods, uncut)
            if expected is None or leaked is None:
                continue
            text = cut(uncut, "shop", START)
            assert await result(first, text) == expected, (uncut, text)
            assert await result(other_pods, text) == expected, (uncut, text)
            assert await result(same_pods, text) == await result(all_pods, text), (uncut, text)
            compared += 1
            protected += leaked != expected
    assert compared > QUERIES / 3
    assert protected > compared / 3, "many queries would have read the predecessor"


class Recreated:
    """A cluster whose namespace is `AGE_S` old. Its clock is a day ahead of Prometheus'."""

    def __init__(self, session):
        self._session = session

    def now(self):
        return START.at + START.age + dt.timedelta(days=1)

    def find(self, kind, _namespace, _name):
        return {"metadata": {"creationTimestamp": rfc3339(self.now() - START.age)}} if kind == "Namespace" else None

    def secret(self):
        return None

    async def fetch(self, _connection, route, parameters):
        async with self._session.get(route, params={"time": str(NOW), **parameters}) as response:
            return response.status, await response.read()


@pytest.fixture(scope="module")
async def prometheus(tmp_path_factory):
    async with AsyncExitStack() as stack:
        session = await serve(stack, "prometheus", tmp_path_factory.mktemp("cut") / "all", recording("abcd", 1000))
        yield Prometheus(Recreated(session), Configuration("http://prometheus"))


@pytest.mark.parametrize(
    ("query", "value"),
    [
        ("max(max_over_time(jobs[1h]))", 63),
        ("max(max_over_time(jobs[1h:1m]))", 63),
        ("sum(count_over_time(jobs[1h]))", 14),
        ("sum(jobs)", 98),
        ("sum(jobs offset 5m) or vector(1)", 1),
    ],
)
async def test_series_that_continues_is_cut_and_not_dropped(prometheus, query, value):
    assert await prometheus.query_total("shop", query) == value * 1000


async def test_lookup_by_name_finds_only_the_new_pods(prometheus):
    assert {series.labels["pod"] for series in await prometheus.external("shop", "jobs")} == {"a", "b"}
    with pytest.raises(StepError):
        await prometheus.of_objects("pods", "shop", ["c"], "jobs")


async def test_traffic_graph_shows_no_earlier_ingress(prometheus):
    rates = [sample.rate for sample in await request_rates(prometheus, "shop", "web", CREATED, NOW)]
    assert max(rate or 0 for rate in rates) < 1
    assert rates[-1] == pytest.approx(20 / 30)
