"""Adds the output of `steer why`, a note on simulated pods and the API's warnings to the report of a failed test."""

from __future__ import annotations

import io
from collections.abc import Sequence
from contextlib import redirect_stdout, suppress
from typing import Final

import pytest

from steersman._testing.cluster import NAMESPACE_PREFIX
from steersman.answers import Answer
from steersman.client import AsyncClient
from steersman.testing import Cluster, NotSimulatedError
from steersman_common.text.terminal import printable

MAX_PROBLEMS: Final = 10
MAX_WARNINGS: Final = 30
TIMEOUT_S: Final = 15.0  # for each question, so that a broken cluster does not hold up the suite


def amend(report: pytest.TestReport, test: pytest.Item, call: pytest.CallInfo[None]) -> None:
    """Explain a failure, or turn it into a skip if the test cannot run on a real cluster."""
    if report.failed and call.excinfo is not None and isinstance(call.excinfo.value, NotSimulatedError):
        report.outcome = "skipped"
        report.longrepr = str(test.path), (test.location[1] or 0) + 1, f"Skipped: {call.excinfo.value}"
    for cluster in clusters_of(test):
        if report.failed and call.when != "teardown":
            _add_section(report, "steer why", _explanation(cluster))
            _add_section(report, "simulated pods", cluster._pods_note())  # noqa: SLF001
            _add_section(report, "API warnings", _listed(_warnings(cluster)))
        elif call.when == "teardown":
            _warnings(cluster)  # the next test starts without them
            cluster._end_test()  # noqa: SLF001


def clusters_of(test: pytest.Item) -> list[Cluster]:
    """Return the clusters among a test's fixtures."""
    fixtures = getattr(test, "funcargs", None) or {}
    return list(dict.fromkeys(value for value in fixtures.values() if isinstance(value, Cluster)))


def _add_section(report: pytest.TestReport, title: str, text: str) -> None:
    if not text:
        return
    if hasattr(report.longrepr, "addsection"):  # unlike the report's own sections, these reach JUnit files
        report.longrepr.addsection(title, text)  # type: ignore[union-attr]
    else:
        report.sections.append((title, text))


def _warnings(cluster: Cluster) -> list[str]:
    with suppress(RuntimeError):  # the cluster has ended
        return cluster.take_warnings()
    return []


def _listed(warnings: Sequence[str]) -> str:
    lines = [printable(warning) for warning in warnings[:MAX_WARNINGS]]
    if len(warnings) > MAX_WARNINGS:
        lines.append(f"… and {len(warnings) - MAX_WARNINGS} more")
    return "\n".join(lines)


def _explanation(cluster: Cluster) -> str:
    """Return what `steer why` prints for each object that is not healthy. An error must not hide the test's failure."""
    try:
        cluster._check_running()  # noqa: SLF001
        if not cluster._is_steersman:  # noqa: SLF001
            return ""
        namespaces = tuple(cluster._namespaces)  # noqa: SLF001
        return cluster.client.call(lambda api: _explain_problems(api, namespaces))
    except Exception as error:
        return f"not available: {error}"


async def _explain_problems(api: AsyncClient, own_namespaces: Sequence[str]) -> str:
    from steersman_cli.commands.insight.why import last_lines, print_answer  # noqa: PLC0415 - only after a failure

    problems = await _problems(api, own_namespaces)
    paragraphs = []
    for problem in problems[:MAX_PROBLEMS]:
        about, answer, heading = problem.object, problem, "$ steer why"
        if about.name:
            kind = f"{about.api_version}/{about.kind}" if about.api_version else about.kind
            answer = await api.why(kind, about.name, about.namespace, timeout=TIMEOUT_S)
            heading += f" {about.kind.lower()}/{about.name}" + (f" -n {about.namespace}" if about.namespace else "")
        lines = await last_lines(api, about.namespace, answer.log) if answer.log else []
        with redirect_stdout(io.StringIO()) as output:
            print_answer(answer, lines)
        paragraphs.append(f"{heading}\n{output.getvalue().rstrip()}")
    if len(problems) > MAX_PROBLEMS:
        paragraphs.append(f"… and {len(problems) - MAX_PROBLEMS} more problems")
    return "\n\n".join(paragraphs) or "Found no problems."


async def _problems(api: AsyncClient, own_namespaces: Sequence[str]) -> list[Answer]:
    """Return the problems in the test's namespaces, and then all others except those of other tests' namespaces."""
    problems: list[Answer] = []
    for namespace in own_namespaces:
        problems += (await api.problems(namespace, timeout=TIMEOUT_S)).problems
    for problem in (await api.problems(timeout=TIMEOUT_S)).problems:
        about = problem.object
        namespace = about.name if about.kind == "Namespace" else about.namespace
        is_listed = any(about == listed.object and problem.problem == listed.problem for listed in problems)
        if not is_listed and not namespace.startswith(NAMESPACE_PREFIX):
            problems.append(problem)
    return problems
