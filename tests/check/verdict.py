"""Ends a pytest run with a line for each test that was flaky, failed or could not run. Only skips are no pass."""

from __future__ import annotations

import shlex
import sys
from collections import defaultdict

import pytest

from tests.check import needs
from tests.support import depth

PRINTED_FAILURES = 10  # with --live; further ones probably have the same cause
PRINTED_STDERR = 5000  # characters of each, for the traceback of a child process


class Verdict:
    """Follows the reports of all workers, in the main process."""

    def __init__(self, *, is_live: bool) -> None:
        self._is_live = is_live
        self._failed: dict[str, None] = {}
        self._retried: dict[str, None] = {}
        self._ran: set[str] = set()  # modules
        self._skip_reasons: dict[str, set[str]] = defaultdict(set)  # by module

    def pytest_runtest_logreport(self, report: pytest.TestReport | pytest.CollectReport) -> None:
        module = report.nodeid.partition("::")[0]
        if report.skipped and isinstance(report.longrepr, tuple):  # an expected failure has a traceback instead
            self._skip_reasons[module].add(report.longrepr[2].removeprefix("Skipped: "))
        elif report.when == "call" or report.failed or report.skipped:
            self._ran.add(module)
        if str(report.outcome) == "rerun":
            self._retried[report.nodeid] = None
            self._failed.pop(report.nodeid, None)  # a subtest reports its failure before the test is retried
        elif report.failed:
            self._failed[report.nodeid] = None
            if self._is_live and len(self._failed) <= PRINTED_FAILURES:
                texts = (f"--- {report.nodeid} failed:", report.longreprtext, report.capstderr[-PRINTED_STDERR:])
                print(*filter(None, texts), sep="\n", file=sys.stderr, flush=True)

    def pytest_collectreport(self, report: pytest.CollectReport) -> None:
        self.pytest_runtest_logreport(report)

    def pytest_sessionfinish(self, session: pytest.Session) -> None:
        if session.exitstatus == pytest.ExitCode.OK and self._skip_reasons and not self._ran:
            session.exitstatus = pytest.ExitCode.TESTS_FAILED

    def pytest_terminal_summary(self, terminalreporter: pytest.TerminalReporter) -> None:
        lines = [f"not run: {reason}" for reason in self._not_run()]
        lines += [f"flaky: {test}" for test in self._retried if test not in self._failed]
        lines += [f"failed: {_repetition(test)}" for test in self._failed]
        if self._skip_reasons and not self._ran:
            lines.append("failed: every test was skipped")
        for line in lines:
            terminalreporter.write_line(line)

    def _not_run(self) -> list[str]:
        """Name the modules that were skipped whole, and those that were skipped in part for an unmet need."""
        lines = []
        for module, reasons in sorted(self._skip_reasons.items()):
            for reason in sorted(reasons):
                if not needs.runs_in_guest(reason) and (module not in self._ran or needs.is_unmet_need(reason)):
                    lines.append(f"{module}: {reason}")
        return lines


def _repetition(test: str) -> str:
    command = shlex.join(["./check", test])
    if depth.options == depth.Options():
        return command
    return f"{command} --seed {depth.options.seed} --scale {depth.options.scale:g}"


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--live", action="store_true", help="print each failure to stderr as soon as it happens")


def pytest_configure(config: pytest.Config) -> None:
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(Verdict(is_live=config.getoption("live")))
