"""Finds the steps of the command that runs in this process, and injects a fault at one of them.

A step is a call through the SDK's gRPC transport, the first frame of each type on a stream, the start of a subprocess,
or a change to a file. `install` patches the process for good, so only a forked child may call it.

    step                        kill   kill-during        fail                lost-reply
    writing call of the SDK     yes                       ServiceUnavailable  ServiceUnavailable
    reading call of the SDK                               ServiceUnavailable
    first frame on a stream     yes                       the stream breaks
    subprocess                  yes    after its start    exit status 1       exit status 1
    opening a file for writing  yes    after truncation   EIO
    other change to a file      yes                       EIO
    the command's exit          yes

`kill` sends SIGKILL before the step. With `fail` the step has no effect, and with `lost-reply` it takes effect. Steps
inside a server or a subprocess are not seen, and the loss of unsynced data in a power cut is not simulated.
"""

from __future__ import annotations

import errno
import os
import shlex
import signal
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from enum import StrEnum
from pathlib import Path
from typing import Any, ClassVar, NamedTuple

from steersman.errors import ApiError
from steersman.transport import GrpcDuplex, GrpcTransport

INJECTED = "injected failure"
READING_METHODS = {
    "Get",
    "List",
    "Kinds",
    "Schema",
    "History",
    "Moment",
    "Changes",
    "Problems",
    "Status",
    "Locate",
    "Members",
    "CaStatus",
}
# Audit events, and which of their arguments is the path that changes.
FILE_EVENTS = {f"os.{name}": 0 for name in ("remove", "rmdir", "mkdir", "chmod", "chown", "truncate")}
FILE_EVENTS |= {f"os.{name}": 1 for name in ("rename", "link", "symlink")}


class Fault(StrEnum):
    KILL = "kill"  # SIGKILL before the step
    KILL_DURING = "kill-during"  # SIGKILL when the file is open but not yet written, or the subprocess has started
    FAIL = "fail"  # the step has no effect, and reports an error
    LOST_REPLY = "lost-reply"  # the step takes effect, but reports an error


CALL_FAULTS = (Fault.KILL, Fault.FAIL, Fault.LOST_REPLY)


class Point(NamedTuple):
    """A fault at one step. `detail` does not identify the step, because paths and names differ between runs."""

    fault: Fault
    step: str  # such as "Objects.Patch", "read Objects.Get", "run restic", "open" or "os.rename"
    occurrence: int
    detail: str

    @property
    def id(self) -> str:
        return f"{self.fault} at {self.step} #{self.occurrence}"


class Injector:
    """Counts steps, passes each point to `record`, and triggers the point whose ID is `target`.

    The target "kill #3" is the third point with `Fault.KILL`, whatever its step.
    """

    current: ClassVar[Injector]  # the installed one

    def __init__(self, target: str, record: Callable[[Point], None]) -> None:
        self._target = target
        self._record = record
        self._counts = Counter[str]()
        self._lock = threading.RLock()
        self._is_simulating = False

    def step(self, name: str, detail: str, *faults: Fault) -> Fault | None:
        """Return the fault that the caller must inject, if any. Does not return for `Fault.KILL`."""
        if self._is_simulating:
            return None
        with self._lock:
            self._counts[name] += 1
            for fault in faults:
                point = Point(fault, name, self._counts[name], detail)
                self._record(point)
                self._counts[fault] += 1
                if self._target in (point.id, f"{fault} #{self._counts[fault]}"):
                    if fault is Fault.KILL:
                        _kill()
                    return fault
        return None

    @contextmanager
    def simulated(self, name: str, error: Exception, *, reads: bool = False) -> Iterator[None]:
        """Make a call to a test's model of a server one step, whatever the model does."""
        fault = self.step(name, "", *((Fault.FAIL,) if reads else CALL_FAULTS))
        if fault is Fault.FAIL:
            raise error
        self._is_simulating = True
        try:
            yield
        finally:
            self._is_simulating = False
        if fault:
            raise error

    def install(self) -> None:
        Injector.current = self
        self._patch_calls()
        self._patch_streams()
        self._patch_subprocesses()
        sys.addaudithook(self._audit)

    def _patch_calls(self) -> None:
        real_unary = GrpcTransport.unary

        async def unary(transport: GrpcTransport, service: str, method: str, request: Any, **options: Any) -> Any:
            detail = " ".join(str(request).split())[:200]
            if method in READING_METHODS:
                fault = self.step(f"read {service}.{method}", detail, Fault.FAIL)
            else:
                fault = self.step(f"{service}.{method}", detail, *CALL_FAULTS)
            if fault is not Fault.FAIL:
                reply = await real_unary(transport, service, method, request, **options)
            if fault:
                raise ApiError("ServiceUnavailable", INJECTED)
            return reply

        GrpcTransport.unary = unary

    def _patch_streams(self) -> None:
        real_send, real_receive = GrpcDuplex.send, GrpcDuplex.receive

        def frame_step(stream: GrpcDuplex, direction: str, frame: Any) -> None:
            fields = ["end"] if frame is None else [field.name for field, _ in frame.ListFields()]
            name = " ".join([direction, *fields])
            seen = vars(stream).setdefault("seen_steps", set())
            if name not in seen or name == "send volume_end":  # the second one commits an import
                seen.add(name)
                if self.step(name, "", Fault.KILL, Fault.FAIL):
                    stream.cancel()
                    raise ApiError("ServiceUnavailable", INJECTED)

        async def send(stream: GrpcDuplex, frame: Any) -> None:
            frame_step(stream, "send", frame)
            await real_send(stream, frame)

        async def receive(stream: GrpcDuplex) -> Any:
            frame = await real_receive(stream)
            frame_step(stream, "receive", frame)
            return frame

        GrpcDuplex.send, GrpcDuplex.receive = send, receive

    def _patch_subprocesses(self) -> None:
        real_init = subprocess.Popen.__init__

        def init(process: Any, args: Any, *more: Any, **options: Any) -> None:
            words = [str(args)] if isinstance(args, str | Path) else [str(word) for word in args]
            fault = self.step(f"run {Path(words[0]).name}", shlex.join(words), *Fault)
            if fault is Fault.FAIL:
                args = ["/bin/sh", "-c", f"echo {INJECTED} >&2; exit 1"]
                options |= {"executable": None, "shell": False}
            real_init(process, args, *more, **options)
            if fault is Fault.KILL_DURING:
                _kill()
            if fault is Fault.LOST_REPLY:
                process._handle_exitstatus = lambda *_: setattr(process, "returncode", 1)

        subprocess.Popen.__init__ = init

    def _audit(self, event: str, arguments: tuple[Any, ...]) -> None:
        if event == "open":
            path, _, flags = arguments
            if isinstance(path, int) or not flags & (os.O_WRONLY | os.O_RDWR) or str(path).startswith("/dev/"):
                return
            fault = self.step(event, str(path), Fault.KILL, Fault.KILL_DURING, Fault.FAIL)
            if fault is Fault.KILL_DURING:
                try:
                    os.open(path, flags, 0o600 if flags & os.O_EXCL else 0o666)  # the event does not give the mode
                finally:
                    _kill()
        elif event in FILE_EVENTS:
            path = arguments[FILE_EVENTS[event]]
            if _changes_nothing(event, Path(str(path))):
                return
            fault = self.step(event, str(path), Fault.KILL, Fault.FAIL)
        else:
            return
        if fault:
            raise OSError(errno.EIO, INJECTED, str(path))


def _changes_nothing(event: str, path: Path) -> bool:
    """Whether a directory to create exists already, or a file to remove does not."""
    return path.is_absolute() and event == ("os.mkdir" if os.path.lexists(path) else "os.remove")


def _kill() -> None:
    os.kill(os.getpid(), signal.SIGKILL)
