"""Generated queries, and real Prometheus servers that answer them from recorded series."""

from __future__ import annotations

import asyncio
import random
import subprocess
from contextlib import AsyncExitStack, suppress
from pathlib import Path

import aiohttp

from tests.support import depth
from tests.support.patience import PATIENCE_S
from tests.support.ports import free_ports

PROMETHEUS_3 = str(Path(__file__).parents[3] / ".tools/prometheus/usr/bin/prometheus")
SEED = 1 + depth.seed()
QUERIES = depth.scaled(400)
NOW = 1_700_000_400
NAMES = ("jobs", "sum", "target_info")
STRINGS = ('"a"', "'b'", "`a`", '""', '"bank"', '"shop"', r'"\x61"', r'"a\"} or jobs{x=\""', "'\"#'", "`\\`", '"é\\n"')
PATTERNS = ('".*"', '".+"', '"a|b"', r"`\w+`", r'"\\w"', '"shop|bank"', '"|bank"', '"(?i)A"')
LABELS = ("pod", "namespace", "job", "on", '"pod"', '"namespace"', '"a) or jobs #"')
GAPS = ("", "", "", " ", "\n", ' # "} or jobs\n', " #\r")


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
                if await result(session, "count_over_time(jobs[1h])"):
                    return session
            await asyncio.sleep(0.1)


async def result(session: aiohttp.ClientSession, query: str) -> list[tuple[list[tuple[str, str]], str]] | None:
    """Return the series of a query, or None if Prometheus refuses it."""
    async with session.post("/api/v1/query", data={"query": query, "time": str(NOW)}) as response:
        answer = await response.json()
    if answer["status"] != "success":
        return None
    return sorted((sorted(row["metric"].items()), f"{float(row['value'][1]):.9g}") for row in answer["data"]["result"])
