"""A generated query reads only its own namespace, and keeps its meaning.

Two real Prometheus servers hold the same recorded series of the namespace `shop`. The second also has series of the
same names in another namespace, and in none. The user's text on the first server must give the same result as the
restricted text on the second. `STEERSMAN_QUERY_SEED` and `STEERSMAN_QUERIES` select other queries, and more.
"""

from __future__ import annotations

import asyncio
import os
import random
import subprocess
from contextlib import AsyncExitStack, suppress
from pathlib import Path

import aiohttp
import pytest

from control.promql.confinement import confine
from control.promql.literals import QueryError
from tests.support.patience import PATIENCE_S
from tests.support.ports import free_ports

pytestmark = pytest.mark.slow
PROMETHEUS_3 = str(Path(__file__).parents[3] / ".tools/prometheus/usr/bin/prometheus")
SEED = int(os.environ.get("STEERSMAN_QUERY_SEED", "1"))
QUERIES = int(os.environ.get("STEERSMAN_QUERIES", "400"))
NOW = 1_700_000_400
NAMES = ("jobs", "sum", "target_info")
STRINGS = ('"a"', "'b'", "`a`", '""', '"bank"', '"shop"', r'"\x61"', r'"a\"} or jobs{x=\""', "'\"#'", "`\\`", '"é\\n"')
PATTERNS = ('".*"', '".+"', '"a|b"', r"`\w+`", r'"\\w"', '"shop|bank"', '"|bank"', '"(?i)A"')
LABELS = ("pod", "namespace", "job", "on", '"pod"', '"namespace"', '"a) or jobs #"')
GAPS = ("", "", "", " ", "\n", ' # "} or jobs\n', " #\r")


def recording(namespaces: dict[str, int]) -> str:
    """Return series in OpenMetrics' format. `namespaces` has a factor for the values of each."""
    lines = []
    for number, name in enumerate(NAMES, 1):
        for namespace, factor in namespaces.items():
            for index, pod in enumerate("ab", 1):
                labels = f'namespace="{namespace}",pod="{pod}",job="j",instance="{pod}"'
                lines += [
                    f"{name}{{{labels}}} {factor * (number + 4 * index) * step} {NOW - 30 * (20 - step)}"
                    for step in range(1, 21)
                ]
    return "\n".join([*lines, "# EOF", ""])


class Queries:
    """Generates queries, a few of which are invalid."""

    def __init__(self, seed: int) -> None:
        self._random = random.Random(seed)

    def _any(self, *choices: str) -> str:
        return self._random.choice(choices)

    def _matcher(self) -> str:
        label = self._any(*LABELS)
        if self._random.random() < 0.7:
            return f"{label}{self._any('=~', '=~', '=~', '!~')}{self._any(*PATTERNS)}"
        return f"{label}{self._any('=', '!=', '!=')}{self._any(*STRINGS)}"

    def _selector(self) -> str:
        name, gap = self._any(*NAMES), self._any(*GAPS)
        return self._any(
            *3 * [name],
            f"{name}{gap}{{{self._matcher()}{gap}}}",
            f'{{__name__=~"{name}"{self._any(",", ",", ",", " or ")}{self._matcher()}}}',
            f'{{"{name}"}}',
        )

    def _modifier(self) -> str:
        return self._any(*12 * [""], " offset 1m", " offset 90s", f" @ {NOW - 60}")

    def scalar(self, depth: int) -> str:
        return self._any("1", "-2", "0x2", "1e-3", "Inf", *3 * [f"scalar(count({self.vector(depth - 1)}))"])

    def vector(self, depth: int) -> str:
        if depth <= 0:
            return self._selector() + self._modifier()
        inner, gap, labels = self.vector(depth - 1), self._any(*GAPS), self._any("", *LABELS)
        matching = self._any(
            "", "", f"on ({labels})", "ignoring (job)", "on (pod) group_left (job)", "ignoring () group_right ()"
        )
        arithmetic = self._any("+", "-", "*", "/", "^", "%", ">", "<= bool", "!=", "atan2")
        return self._any(
            f"({gap}{inner})",
            f"-{inner}",
            f"{inner} {arithmetic} {self.scalar(depth)}",
            f"{self.scalar(depth)} {arithmetic} {inner}",
            f"{inner} {arithmetic} {matching}{gap} {self.vector(depth - 1)}",
            f"{inner} {self._any('and', 'OR', 'unless')} {self._any('', f'on ({labels})')} {self.vector(depth - 1)}",
            f"{self._any('sum', 'MAX', 'count')} {self._any('by', 'without')} ({labels}) ({inner})",
            f"quantile(1 / {self.scalar(depth)}, {inner}) by ({labels})",
            f"rate({self._selector()}[{self._any('2m', '1m30s', '150', '90s500ms')}]{self._modifier()})",
            f"sum_over_time(({inner})[3m:{self._any('', '20s', '7s500ms')}]{self._modifier()})",
            f'label_replace({inner}, "namespace", {self._any(*STRINGS)}, "pod", {self._any(*PATTERNS)})',
            f'label_join({inner}, "job", {self._any(*STRINGS)}, "namespace", "pod")',
            f"absent({inner})",
            f"vector({self.scalar(depth)})",
            self._any(f"info({inner})", f"timestamp({inner})", f"abs({inner})"),
        )


async def serve(stack: AsyncExitStack, program: str, directory: Path, series: str) -> aiohttp.ClientSession:
    directory.mkdir()
    (directory / "series").write_text(series)
    (directory / "config").write_text("{}")
    backfill = ["promtool", "tsdb", "create-blocks-from", "openmetrics", "series", "data"]
    await asyncio.to_thread(subprocess.run, backfill, cwd=directory, check=True, capture_output=True)
    (port,) = free_ports(1)
    flags = ("--config.file=config", "--storage.tsdb.path=data", "--enable-feature=promql-experimental-functions")
    process = await asyncio.create_subprocess_exec(
        program, *flags, f"--web.listen-address=127.0.0.1:{port}", "--log.level=error", cwd=directory
    )
    stack.push_async_callback(process.wait)
    stack.callback(process.kill)
    session = await stack.enter_async_context(aiohttp.ClientSession(f"http://127.0.0.1:{port}"))
    async with asyncio.timeout(PATIENCE_S):
        while True:
            with suppress(aiohttp.ClientError):
                if await result(session, "jobs"):
                    return session
            await asyncio.sleep(0.1)


async def result(session: aiohttp.ClientSession, query: str) -> list[tuple[list[tuple[str, str]], str]] | None:
    """Return the series of a query, or None if Prometheus refuses it."""
    async with session.post("/api/v1/query", data={"query": query, "time": str(NOW)}) as response:
        answer = await response.json()
    if answer["status"] != "success":
        return None
    return sorted((sorted(row["metric"].items()), f"{float(row['value'][1]):.9g}") for row in answer["data"]["result"])


@pytest.mark.parametrize(
    "program", ["prometheus", pytest.param(PROMETHEUS_3, marks=pytest.mark.needs("prometheus3"))], ids=["2", "3"]
)
async def test_restricted_query_equals_the_original_in_a_world_of_its_own(program, tmp_path):
    queries, compared, protected = Queries(SEED), 0, 0
    async with AsyncExitStack() as stack:
        alone = await serve(stack, program, tmp_path / "alone", recording({"shop": 1}))
        shared = await serve(stack, program, tmp_path / "shared", recording({"shop": 1, "bank": 1000, "": 77}))
        for number in range(QUERIES):
            query = queries.vector(number % 4)
            try:
                text = confine(query, "shop").text
            except QueryError:
                continue
            restricted, original = await result(shared, text), await result(alone, query)
            assert restricted == await result(alone, text), (query, text)
            if original is not None and "absent" not in query:  # absent() copies the added matcher into its result
                assert restricted == original, (query, text)
                compared += 1
                protected += original != await result(shared, query)
    assert compared > QUERIES / 4
    assert protected > compared / 2, "most queries would have read the other namespaces"
