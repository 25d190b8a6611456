"""Run pytest, several processes side by side, and report their progress and their failures."""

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

PROGRESS_EVERY_S = 15.0
FAREWELL_S = 30.0
CLOSING = re.compile(r"^=+ .*(passed|failed|error|no tests ran|skipped|deselected).* =+$")
# A run ends with the check, even when the check is killed.
ENDS_WITH_PARENT = ("setpriv", "--pdeathsig", "KILL")
# What the tests started ends with them, however they end: they are alone in a process namespace, whose end is the end
# of all in it. Bash is the process 1 that collects the dead. Mounts go with the mount namespace, and so do network
# namespaces and their names.
FENCE = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "bash", "-c",
         'mount -t tmpfs -o X-mount.mkdir netns /run/netns || exit 70; "$@"; exit $?', "bash")  # fmt: skip
# All other runs promise to work without root. Root gives up these capabilities for them, so that it notices when they do not.
UNPRIVILEGED = "--bounding-set=-sys_admin,-net_admin,-chown,-mknod"


@dataclass(slots=True)
class Failure:
    """A test's first failure, and the phases in which it failed: pytest's collect, setup, call and teardown."""

    log: str
    phases: set[str] = field(default_factory=set)


@dataclass(slots=True, eq=False)
class Run:
    """One process: a command whose output goes into a file; if it is pytest, with what became of its tests.

    Attributes:
    fenced: as root, in namespaces of its own.
    options: pytest's, which also a second run of some of its tests needs.
    may_retry: its tests use real servers, so a busy machine can make one fail.
    """

    name: str
    command: tuple[str, ...]
    folder: Path
    fenced: bool = False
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
        return (*ENDS_WITH_PARENT, UNPRIVILEGED) if os.geteuid() == 0 else ENDS_WITH_PARENT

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
                    **self.environment,
                    "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}",
                    "PYTHONDONTWRITEBYTECODE": "",  # what is compiled once starts quickly everywhere
                    "COLUMNS": "150",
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
        """One phrase."""
        phrase = f"{self.name} {self.ended}/{self.total}" if self.total else self.name
        if self.failures:
            phrase += f", {len(self.failures)} failed"
        return phrase

    def output(self) -> str:
        return self.log.read_text(errors="replace")

    def closing(self) -> str:
        """Pytest's last line, "" when there is none: it did not come to its end."""
        return next((line for line in reversed(self.output().splitlines()) if CLOSING.match(line)), "")

    @property
    def broken(self) -> bool:
        """Whether something other than a test failed: a linter, or pytest itself, which may have left tests out."""
        unfinished = "pytest" in self.command and (self.ended < self.total or not self.closing())
        return unfinished or self.code != (1 if self.failures else 0)

    def stop(self) -> None:
        """End it and all that it started. After Ctrl-C it first gets time to clean up."""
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
    """Run them side by side, and print their progress, with the seconds since `began`, until the last has ended."""
    printed_at = time.monotonic()
    going: list[Run] = []
    try:
        for run in runs:
            run.start()
            going.append(run)
        while going:
            time.sleep(0.1)
            for run in [run for run in going if not run.look()]:
                going.remove(run)
                report(run)
            if going and time.monotonic() - printed_at > PROGRESS_EVERY_S:
                printed_at = time.monotonic()
                print(f"    {printed_at - began:4.0f} s  {'; '.join(run.progress() for run in going)}", flush=True)
    finally:
        for run in going:
            run.stop()


def report(run: Run) -> None:
    """How a run ended: its last line, or all that it said when that tells why."""
    output, closing = run.output().rstrip(), run.closing()
    if run.code == 0:
        print(closing or f"{run.name}: passed in {run.took_s:.0f} s", flush=True)
        return
    heading = re.search(r"^=+ (ERRORS|FAILURES) =+$", output, re.MULTILINE)
    at = heading.start() if heading and not run.broken else 0
    print(f"--- {run.name} failed (exit {run.code}, {run.log}):\n{output[at:]}", flush=True)
