"""Runs pytest and the linters in parallel processes, and reports their progress and failures."""

from __future__ import annotations

import json
import os
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from tests.check.outcomes import OUTCOMES
from tests.check.parts import is_privileged

PROGRESS_EVERY_S = 15.0
FAREWELL_S = 30.0
CLOSING = re.compile(r"^=+ .*(passed|failed|error|no tests ran|skipped|deselected).* =+$")
# A run ends with the check, even when the check is killed.
ENDS_WITH_PARENT = ("setpriv", "--pdeathsig", "KILL")
# The tests run in a PID namespace, so the kernel kills their remaining processes when they end. Bash is PID 1, and
# reaps orphans. Their mounts and named network namespaces disappear with their mount namespace.
FENCE = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "bash", "-c",
         'mount -t tmpfs -o X-mount.mkdir netns /run/netns || exit 70; "$@"; exit $?', "bash")  # fmt: skip
# All other runs must work without root. Dropping these capabilities reveals a test that depends on them.
UNPRIVILEGED = "--bounding-set=-sys_admin,-net_admin,-chown,-mknod"


@dataclass(slots=True)
class Failure:
    """A test's first failure, and the phases in which it failed: pytest's collect, setup, call and teardown."""

    log: str
    phases: set[str] = field(default_factory=set)


@dataclass(slots=True, eq=False)
class Run:
    """A process whose output goes to a log file. For pytest, this also holds the outcomes of the tests.

    Attributes:
        fenced: run as root, in new PID and mount namespaces.
        script: keep root's capabilities, and let the process clean up when the check is killed.
        options: the pytest options that a retry needs too.
        may_retry: the tests use real servers, so they can fail on a busy machine.
    """

    name: str
    command: tuple[str, ...]
    folder: Path
    fenced: bool = False
    script: bool = False
    options: tuple[str, ...] = ()
    may_retry: bool = False
    environment: dict[str, str] = field(default_factory=dict)
    total: int = 0
    ended: int = 0
    code: int | None = None
    passed: set[str] = field(default_factory=set)
    failures: dict[str, Failure] = field(default_factory=dict)
    _process: subprocess.Popen[bytes] | None = None
    _read: int = 0
    _began: float = 0.0
    took_s: float = 0.0

    @property
    def log(self) -> Path:
        return self.folder / f"{self.name}.log"

    @property
    def _outcomes(self) -> Path:
        return self.folder / f"{self.name}.jsonl"

    def _prefix(self) -> tuple[str, ...]:
        if self.fenced:
            return (*ENDS_WITH_PARENT, *FENCE)
        if not shutil.which("setpriv"):  # these runs need nothing but Python
            return ()
        if self.script:
            return ("setpriv", "--pdeathsig", "TERM")
        return (*ENDS_WITH_PARENT, UNPRIVILEGED) if is_privileged() else ENDS_WITH_PARENT

    def start(self) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        self._outcomes.write_text("")
        with self.log.open("wb") as log:
            self._process = subprocess.Popen(
                [*self._prefix(), *self.command],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                env={
                    **os.environ,
                    "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
                    "PYTHONDONTWRITEBYTECODE": "",  # cached bytecode speeds up every later process
                    "COLUMNS": "150",
                    **self.environment,
                    OUTCOMES: str(self._outcomes),
                },
            )
        self._began = time.monotonic()

    def look(self) -> bool:
        """Read the new outcomes. Returns whether the process still runs."""
        assert self._process is not None
        self.code = self._process.poll()
        with self._outcomes.open() as file:
            file.seek(self._read)
            for line in file:
                if line.endswith("\n"):
                    self._read += len(line.encode())
                    self._take(json.loads(line))
        if self.code is not None:
            self.took_s = time.monotonic() - self._began
        return self.code is None

    def _take(self, outcome: dict[str, str | int]) -> None:
        match outcome:
            case {"total": int(total)}:
                self.total = total
            case {"passed": str(test)}:
                self.passed.add(test)
            case {"ended": str()}:
                self.ended += 1
            case {"failed": str(test), "when": str(phase), "log": str(log)}:
                self.failures.setdefault(test, Failure(log)).phases.add(phase)

    def progress(self) -> str:
        """Return a short status, such as "unit 120/900, 1 failed"."""
        phrase = f"{self.name} {self.ended}/{self.total}" if self.total else self.name
        if self.failures:
            phrase += f", {len(self.failures)} failed"
        return phrase

    def output(self) -> str:
        return self.log.read_text(errors="replace")

    def closing(self) -> str:
        """Return pytest's summary line, or "" if pytest did not finish."""
        return next((line for line in reversed(self.output().splitlines()) if CLOSING.match(line)), "")

    @property
    def broken(self) -> bool:
        """Whether something other than a test failed: a linter, or pytest itself, which may have left tests out."""
        unfinished = "pytest" in self.command and (self.ended < self.total or not self.closing())
        return unfinished or self.code != (1 if self.failures else 0)

    def stop(self) -> None:
        """Give the process time to clean up after Ctrl-C, and then kill it."""
        if self._process is not None:
            try:
                self._process.wait(FAREWELL_S)
            except subprocess.TimeoutExpired:
                self._process.kill()
                self._process.wait()


def pytest(*arguments: str) -> tuple[str, ...]:
    return (
        sys.executable,
        "-m",
        "pytest",
        "-p",
        "tests.check.outcomes",
        "--durations=25",
        *arguments,
    )


def together(runs: Sequence[Run], began: float) -> None:
    """Start the runs in parallel, and wait for all of them. Progress lines show the seconds since `began`."""
    printed_at = time.monotonic()
    running: list[Run] = []
    try:
        for run in runs:
            run.start()
            running.append(run)
        while running:
            time.sleep(0.1)
            for run in [run for run in running if not run.look()]:
                running.remove(run)
                report(run)
            if running and time.monotonic() - printed_at > PROGRESS_EVERY_S:
                printed_at = time.monotonic()
                print(f"    {printed_at - began:4.0f} s  {'; '.join(run.progress() for run in running)}", flush=True)
    finally:
        for run in running:
            run.stop()


def report(run: Run) -> None:
    """Print the summary line of a successful run, or the output that explains a failure."""
    output, closing = run.output().rstrip(), run.closing()
    if run.code == 0:
        print(closing or f"{run.name}: passed in {run.took_s:.0f} s", flush=True)
        return
    heading = re.search(r"^=+ (ERRORS|FAILURES) =+$", output, re.MULTILINE)
    at = heading.start() if heading and not run.broken else 0
    print(f"--- {run.name} failed (exit {run.code}, {run.log}):\n{output[at:]}", flush=True)
