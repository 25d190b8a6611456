"""Runs a command of `steer` or of a peer, and measures what it costs the client and the servers."""

from __future__ import annotations

import os
import resource
import shlex
import subprocess
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Final, NamedTuple

from bench.harness import CLOCK

TIMEOUT_S: Final = 600
QUIET_WINDOW_S: Final = 0.1
QUIET_SHARE: Final = 0.2  # of a core; idle servers use less
MAX_QUIET_WINDOWS: Final = 100


class RowError(Exception):
    """A command failed, or did not do its work."""


class Cost(NamedTuple):
    wall_s: float
    client_cpu_s: float
    servers_cpu_s: float

    @property
    def cpu_s(self) -> float:
        return self.client_cpu_s + self.servers_cpu_s


@dataclass(frozen=True, slots=True)
class Program:
    """A client with its first arguments and its environment. `servers_cpu_s` reads the CPU clock of its servers."""

    name: str
    command: tuple[str, ...]
    variables: Mapping[str, str] = field(default_factory=dict)
    servers_cpu_s: Callable[[], float] = lambda: 0.0

    def having(self, *arguments: str | Path, **variables: str) -> Program:
        """Return the same program with more arguments and environment variables."""
        return replace(self, command=(*self.command, *map(str, arguments)), variables={**self.variables, **variables})

    def run(self, *arguments: str | Path, status: int = 0) -> str:
        """Run a command, and return its standard output. Raises RowError unless it exits with `status`."""
        command = [*self.command, *map(str, arguments)]
        done = subprocess.run(
            command,
            env={**os.environ, **self.variables},
            stdin=subprocess.DEVNULL,
            capture_output=True,
            check=False,
            timeout=TIMEOUT_S,
        )
        if done.returncode != status:
            last_output = (done.stderr or done.stdout)[-1000:].decode(errors="replace").strip()
            raise RowError(f"`{shlex.join(command)}` exited with {done.returncode}: {last_output}")
        return done.stdout.decode()

    def measure(self, *arguments: str | Path, status: int = 0) -> tuple[Cost, str]:
        """Like `run`, with the cost. The servers' part includes the work that they finish after the command's exit."""
        servers_before = self._wait_for_quiet_servers()
        client_before = _children_cpu_s()
        began = CLOCK.monotonic()
        output = self.run(*arguments, status=status)
        wall_s = CLOCK.monotonic() - began
        client_cpu_s = _children_cpu_s() - client_before
        return Cost(wall_s, client_cpu_s, self._wait_for_quiet_servers() - servers_before), output

    def _wait_for_quiet_servers(self) -> float:
        """Return the servers' CPU clock at the time when they became quiet."""
        reading = self.servers_cpu_s()
        for _ in range(MAX_QUIET_WINDOWS):
            time.sleep(QUIET_WINDOW_S)
            previous, reading = reading, self.servers_cpu_s()
            if reading - previous < QUIET_SHARE * QUIET_WINDOW_S:
                break
        return reading


def _children_cpu_s() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
