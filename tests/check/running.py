"""Runs the steps of a check side by side. Each is one process, which ends with the check even if that is killed."""

from __future__ import annotations

import os
import re
import shutil
import signal
import subprocess
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from enum import Enum, auto
from pathlib import Path
from typing import Final

from tests.check.machine import CORES, ENDS_WITH_PARENT, is_privileged

LOGS: Final = Path("build/check")
POLL_S: Final = 0.1
PROGRESS_EVERY_S: Final = 15.0
FAREWELL_S: Final = 30.0  # for interrupted steps to clean up
PRINTED_LINES: Final = 120  # of a log, which has the rest
CLOSING: Final = re.compile(
    r"^(?:=+ )?(?:\d+ \w+|no tests ran).* in \d+\.\d+s\b.*$", re.MULTILINE
)  # pytest's last line
# In a PID namespace, the kernel kills the tests' remaining processes when they end. Bash is PID 1, and reaps orphans.
# Their mounts and named network namespaces disappear with their mount namespace.
FENCE: Final = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc", "bash", "-c",
                'mount -t tmpfs -o X-mount.mkdir netns /run/netns || exit 70; "$@"; exit $?', "bash")  # fmt: skip
# Dropping these capabilities reveals a test that depends on them, although it must work without root.
UNPRIVILEGED: Final = "--bounding-set=-sys_admin,-net_admin,-chown,-mknod"


class Kind(Enum):
    """Decides a step's privileges, and how it ends with the check."""

    COMPUTING = auto()
    INSTALLING = auto()
    SERVERS = auto()


@dataclass(eq=False)
class Step:
    """A command, whose output goes to a log file, or else to the terminal.

    Attributes:
        cores: how many are reserved for the step. It starts when one is free.
        after: a step that must pass first.
    """

    name: str
    command: Sequence[str]
    kind: Kind = Kind.COMPUTING
    cores: int = 0
    after: Step | None = None
    is_logged: bool = True
    process: subprocess.Popen[bytes] | None = None

    @property
    def log(self) -> Path:
        return LOGS / f"{self.name.replace(' ', '-')}.log"

    def start(self) -> None:
        self.log.parent.mkdir(parents=True, exist_ok=True)
        with self.log.open("wb") as log:
            self.process = subprocess.Popen(
                [*self._prefix(), *self.command],
                stdin=subprocess.DEVNULL,
                stdout=log if self.is_logged else None,
                stderr=None if self._is_pytest else log,  # pytest prints failures there while it runs
                process_group=0,
            )

    def _prefix(self) -> tuple[str, ...]:
        if not shutil.which("setpriv"):  # not Linux
            return ()
        if self.kind is Kind.INSTALLING:  # it can clean up
            return ("setpriv", "--pdeathsig", "TERM")
        if self.kind is Kind.SERVERS:
            return (*ENDS_WITH_PARENT, *FENCE)
        return (*ENDS_WITH_PARENT, UNPRIVILEGED) if is_privileged() else ENDS_WITH_PARENT

    @property
    def _is_pytest(self) -> bool:
        return "pytest" in self.command

    @property
    def is_running(self) -> bool:
        return self.process is not None and self.process.poll() is None

    @property
    def has_passed(self) -> bool:
        if self.process is None or self.process.returncode != 0:
            return False
        return bool(self.closing()) or not (self._is_pytest and self.is_logged)  # a test can call os._exit(0)

    def output(self) -> str:
        return self.log.read_text(errors="replace") if self.process else ""

    def closing(self) -> str | None:
        lines = CLOSING.findall(self.output()) if self._is_pytest else []
        return lines[-1] if lines else None

    def findings(self) -> list[str]:
        """Return the lines that tests/check/verdict.py has printed."""
        return re.findall(r"^(?:not run|flaky|failed): (?:tests/|\./check |every test).*", self.output(), re.MULTILINE)

    def progress(self) -> str:
        percentages = re.findall(r"\[ *(\d+%)\]$", self.output(), re.MULTILINE)
        return " ".join([self.name, *percentages[-1:]])

    def report(self, took_s: float) -> None:
        """Print how the step ended. pytest has printed failed tests already, but not retried ones."""
        output = self.output()
        if not self.is_logged:
            return
        if retries := output.partition(" rerun test summary info ")[2]:
            print(retries.partition("\n")[2].partition(" short test summary info ")[0].rstrip("=\n"))
        if not self.has_passed and not any(line.startswith("failed: ") for line in self.findings()):
            print("\n".join([f"--- {self.name} failed:", *output.splitlines()[-PRINTED_LINES:]]))
        print(f"{self.name}: {'passed' if self.has_passed else 'failed'} after {took_s:.0f} s", flush=True)

    def signal(self, number: int) -> None:
        assert self.process is not None
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, number)


def run(steps: Sequence[Step]) -> None:
    """Start the steps in their order, as soon as they may. A step never starts if its prerequisite has failed."""
    began = printed_at = time.monotonic()
    running: dict[Step, float] = {}
    try:
        while True:
            for step in steps:
                has_core = not step.cores or sum(other.cores for other in running) < CORES
                if step.process is None and has_core and (step.after is None or step.after.has_passed):
                    step.start()
                    running[step] = time.monotonic()
            if not running:
                return
            time.sleep(POLL_S)
            now = time.monotonic()
            for step in [step for step in running if not step.is_running]:
                step.report(now - running.pop(step))
            if running and all(step.is_logged for step in running) and now - printed_at > PROGRESS_EVERY_S:
                printed_at = now
                print(f"    {now - began:4.0f} s  {'; '.join(step.progress() for step in running)}", flush=True)
    finally:
        _stop([step for step in steps if step.is_running])


def _stop(steps: Sequence[Step]) -> None:
    """Ask the steps to clean up, as Ctrl-C does, and kill those that do not end in time."""
    deadline = time.monotonic() + FAREWELL_S
    try:
        for step in steps:
            step.signal(signal.SIGINT)
        while any(step.is_running for step in steps) and time.monotonic() < deadline:
            time.sleep(POLL_S)
    finally:
        for step in steps:
            step.signal(signal.SIGKILL)
