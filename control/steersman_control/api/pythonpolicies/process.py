"""Runs one PythonPolicy in a worker process, with time and memory limits."""

from __future__ import annotations

import json
import os
import select
import subprocess
import threading
from contextlib import suppress
from pathlib import Path
from typing import Any, Final

from steersman.clock import SystemClock
from steersman.frames import LENGTH, framed
from steersman.policyworker import COMMAND

START_S: Final = 5.0  # the timeout for starting Python and loading the policy
# The wall-clock limit as a multiple of the CPU time limit. A process may be blocked, or waiting for a CPU.
WALL_CLOCK_FACTOR: Final = 10
USAGE_POLL_S: Final = 0.05  # the interval between checks of a process's time limits
CHECK_MEMORY_BYTES: Final = 256 << 20
READ_BYTES: Final = 1 << 16
STDERR: Final = 2
TICKS: Final = os.sysconf("SC_CLK_TCK")


class PolicyError(Exception):
    """A policy failed, timed out or exited. The message gives the details."""


class TimeLimitError(PolicyError):
    """A call was not answered in time."""


class LoadError(PolicyError):
    """The policy's file cannot be loaded, so every call fails."""


class SandboxError(LoadError):
    """The host cannot sandbox policies, so it runs none."""


def check_sandbox() -> None:
    """Test the sandbox by loading an empty policy. This call blocks.

    Raises SandboxError. Other failures are ignored, because they say nothing about the sandbox.
    """
    process = PolicyProcess("empty", "", START_S, CHECK_MEMORY_BYTES)
    try:
        process.start()
    except SandboxError:
        raise
    except PolicyError:
        return
    finally:
        process.close()


class PolicyProcess:
    """A policy's worker process, which starts on the first call and restarts after it was killed.

    The methods block, so call them from threads. Calls run one at a time. The time limit counts CPU time, so a busy
    host does not count against the policy.
    """

    def __init__(self, name: str, source: str, timeout_s: float, memory: int, *, trusted: bool = False) -> None:
        self._start = {"name": name, "source": source, "memory": memory, "trusted": trusted}
        self._timeout_s = timeout_s
        self._lock = threading.Lock()
        self._clock = SystemClock()
        self._process: subprocess.Popen[bytes] | None = None

    def ask(self, request: dict[str, Any]) -> Any:
        """Call a function and return its result. Raises PolicyError."""
        with self._lock:
            if self._process is None or self._process.poll() is not None:
                self.start()
            return self._exchange(request, self._timeout_s)

    def start(self) -> None:
        """Start the process and load the policy. `ask` does this when needed. Raises LoadError."""
        self._kill()
        pipe = subprocess.PIPE  # also for what it prints: it may write to no file, and the member's log may be one
        try:
            self._process = subprocess.Popen(COMMAND, stdin=pipe, stdout=pipe, stderr=pipe, cwd="/", env={}, bufsize=0)
            self._exchange(self._start, START_S)
        except SandboxError:
            raise
        except (OSError, PolicyError) as error:
            raise LoadError(f"the policy cannot be loaded: {error}") from None

    def _exchange(self, request: Any, timeout_s: float) -> Any:
        process = self._process
        assert process is not None
        assert process.stdin is not None
        limit = _TimeLimit(process.pid, timeout_s, self._clock)
        unsent = memoryview(framed(json.dumps(request).encode()))
        try:
            while unsent:
                unsent = unsent[process.stdin.write(unsent) or 0 :]
            response = json.loads(self._read(int.from_bytes(self._read(LENGTH, limit), "big"), limit))
        except TimeoutError:
            self._kill()
            raise TimeLimitError(f"the policy did not respond within {timeout_s:g} s") from None
        except (OSError, EOFError, ValueError):
            self._kill()
            raise PolicyError("the policy's process exited") from None
        if "error" in response:
            if request is self._start:
                self._kill()
            raise (SandboxError if response.get("unconfined") else PolicyError)(response["error"])
        return response["result"]

    def _read(self, size: int, limit: _TimeLimit) -> bytes:
        """Read exactly `size` bytes from the process's stdout, and pass its stderr on. Raises TimeoutError, EOFError."""
        assert self._process is not None
        assert self._process.stdout is not None
        assert self._process.stderr is not None
        source, printed = self._process.stdout.fileno(), self._process.stderr.fileno()
        poller = select.poll()
        poller.register(source, select.POLLIN)
        poller.register(printed, select.POLLIN)
        parts: list[bytes] = []
        while size:
            readable = dict(poller.poll(USAGE_POLL_S * 1000))
            if printed in readable and not _pass_on(printed):
                poller.unregister(printed)
            if source not in readable:
                limit.check()
                continue
            part = os.read(source, min(size, READ_BYTES))
            if not part:
                raise EOFError
            parts.append(part)
            size -= len(part)
        return b"".join(parts)

    def _kill(self) -> None:
        process, self._process = self._process, None
        if process is None:
            return
        process.kill()
        for stream in (process.stdin, process.stdout, process.stderr):
            with suppress(OSError):
                if stream is not None:
                    stream.close()
        process.wait()

    def close(self) -> None:
        """Kill the process. A call in progress fails."""
        if self._process is not None:
            with suppress(ProcessLookupError):
                self._process.kill()
        with self._lock:
            self._kill()


def _pass_on(pipe: int) -> bool:
    """Copy what a pipe has to this process's stderr. Returns False at its end."""
    output = os.read(pipe, READ_BYTES)
    with suppress(OSError):  # a full disk must not fail the policy
        os.write(STDERR, output)
    return bool(output)


class _TimeLimit:
    """The CPU and wall-clock time limits of one call."""

    def __init__(self, pid: int, seconds: float, clock: SystemClock) -> None:
        self._pid = pid
        self._clock = clock
        self._processor_s = _processor_s(pid) + seconds
        self._deadline = clock.monotonic() + WALL_CLOCK_FACTOR * seconds

    def check(self) -> None:
        """Enforce the time limit. Raises TimeoutError."""
        if self._clock.monotonic() > self._deadline or _processor_s(self._pid) > self._processor_s:
            raise TimeoutError


def _processor_s(pid: int) -> float:
    """Return a process's CPU time in seconds, or 0 if it has exited."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    except OSError:
        return 0.0
    return (int(fields[11]) + int(fields[12])) / TICKS  # utime and stime
