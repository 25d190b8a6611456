"""Interrupts one piece of work that holds the event loop for too long, or takes too much memory.

A section is work on one object or request that does not yield to the event loop. A timer signal arrives after every
`TICK_S` of CPU time that the process uses. Its handler runs on the event loop's thread, and raises an exception into a
section that is over a limit.

Only the CPU time of that thread within one section counts. So a busy machine, a paused process, a slow disk, other
threads and many short sections in a row never cause an interruption.

Native code that does not return cannot be interrupted. For that case a second timer, which every tick resets, lets the
kernel end the process. The next start counts this as a crash (`strikes.py`).
"""

from __future__ import annotations

import logging
import mmap
import signal
import time
import types
from collections.abc import Callable, Coroutine, Generator
from pathlib import Path
from typing import Any, Final, NamedTuple, TypeVar

from steersman.types import KubeObject
from steersman_control.watchdog.strikes import Strikes

log = logging.getLogger(__name__)

TICK_S: Final = 0.25
STALL_S: Final = 10.0  # the CPU time limit per section; the largest accepted objects take about two seconds
GROWTH_LIMIT: Final = 1 << 30  # bytes of resident memory that the process may gain during one section
SPARE_MEMORY: Final = 256 << 20  # a failed allocation is blamed on the work only if this much memory is free afterwards
FROZEN_S: Final = 120.0  # the process is killed after this much CPU time without handling a tick
STRIKE_LIMIT: Final = 2  # an object is set aside (skipped) after this many stalls or crashes in a row
SET_ASIDE: Final = "SetAside"  # the reason of the event

T = TypeVar("T")


class Attempt(NamedTuple):
    """One component's work on one version of an object. A new version is tried again."""

    component: str
    uid: str
    version: int | str

    @staticmethod
    def of(component: str, obj: KubeObject) -> Attempt:
        """Identify work that depends on an object's spec. A status change does not count as a new version."""
        return Attempt(component, obj.metadata.uid, obj.metadata.generation or obj.metadata.resource_version)


class StalledError(Exception):
    """The work was interrupted."""


class SetAsideError(Exception):
    """The work is no longer tried. The message is meant for an event on the object."""

    def __init__(self, component: str) -> None:
        super().__init__(
            f"{component} ignores this object, because processing it stalled or crashed the control plane twice. "
            "Modify the object to retry, or delete it"
        )


class _Interrupt(BaseException):
    """Raised by the signal handler. It is not an Exception, so that the interrupted code does not catch it."""


class Watchdog:
    """Guards sections. It is used from the event loop's thread only."""

    def __init__(self, stall_s: float = STALL_S, growth_limit: int = GROWTH_LIMIT) -> None:
        self._stall_s = stall_s
        self._growth_limit = growth_limit
        self._strikes = Strikes()
        self._sections = 0  # the number of sections that have started
        self._inside = False
        self._first_tick = (0, 0.0, 0)  # the section number, CPU time and resident memory at a section's first tick

    def start(self, data_dir: Path | None) -> None:
        """Load the strikes and start the timers. Call it on the main thread. Without `data_dir`, strikes stay in memory."""
        if data_dir is not None:
            self._strikes.open(data_dir)
        signal.signal(signal.SIGPROF, self._tick)
        signal.siginterrupt(signal.SIGPROF, False)
        signal.setitimer(signal.ITIMER_PROF, TICK_S, TICK_S)

    def stop(self) -> None:
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.signal(signal.SIGPROF, signal.SIG_IGN)
        signal.setitimer(signal.ITIMER_VIRTUAL, 0)
        self._strikes.close()

    def call(self, attempt: Attempt | None, function: Callable[..., T], *args: Any) -> T:
        """Call a function as one section. Work without an `attempt` can be interrupted, but is never set aside.

        Raises:
            StalledError, SetAsideError.
        """
        name = self._admit(attempt)
        try:
            result = self._section(name, function, *args)
        except Exception as error:
            self._settle(name, error)
            raise
        self._settle(name, None)
        return result

    @types.coroutine
    def run(self, attempt: Attempt | None, work: Coroutine[Any, Any, T]) -> Generator[Any, Any, T]:
        """As `call`, for a coroutine. Each stretch between two of its suspensions is a section."""
        try:
            name = self._admit(attempt)
        except SetAsideError:
            work.close()
            raise
        resume: Callable[[Any], Any] = work.send
        value: Any = None
        while True:
            try:
                awaited = self._section(name, resume, value)
            except StopIteration as finished:
                self._settle(name, None)
                result: T = finished.value
                return result
            except Exception as error:
                self._settle(name, error)
                raise
            try:
                resume, value = work.send, (yield awaited)
            except BaseException as thrown:  # a cancellation, which is for the coroutine to handle
                resume, value = work.throw, thrown

    def _admit(self, attempt: Attempt | None) -> str:
        """Return the name under which an attempt's strikes are counted. Raises SetAsideError at the limit."""
        if attempt is None:
            return ""
        name = f"{attempt.component} {attempt.uid} {attempt.version}"
        if self._strikes.counts.get(name, 0) >= STRIKE_LIMIT:
            raise SetAsideError(attempt.component)
        return name

    def _settle(self, name: str, error: Exception | None) -> None:
        """Add a strike if the work stalled. Otherwise, clear its strikes."""
        if name and isinstance(error, StalledError):
            self._strikes.add(name)
        elif name:
            self._strikes.clear(name)

    def _section(self, name: str, function: Callable[..., T], *args: Any) -> T:
        if self._inside:  # the outer section is responsible
            return function(*args)
        self._sections += 1
        if name:
            self._strikes.enter(name.encode())
        try:
            try:
                self._inside = True
                return function(*args)
            finally:
                self._inside = False
        except _Interrupt as interrupt:
            reason = str(interrupt)
            log.exception("interrupted %s: it %s", name or "a request", reason)
        except MemoryError:
            reason = ""
        finally:
            self._inside = False
            if name:
                self._strikes.leave()
        # Here the interrupted frames and their memory have been freed.
        if not reason and not _has_spare_memory():
            raise MemoryError  # the whole member is short of memory, which is not this work's fault
        raise StalledError(f"processing it {reason or 'ran out of memory'} and was interrupted")

    def _tick(self, _signal: int, _frame: types.FrameType | None) -> None:
        signal.setitimer(signal.ITIMER_VIRTUAL, FROZEN_S)
        if not self._inside:
            return
        section, cpu_s, resident = self._first_tick
        if section != self._sections:
            self._first_tick = self._sections, time.thread_time(), _resident_bytes()
        elif time.thread_time() - cpu_s > self._stall_s:
            raise _Interrupt(f"took more than {self._stall_s:g} s of CPU time")
        elif resident and _resident_bytes() - resident > self._growth_limit:
            raise _Interrupt(f"took more than {self._growth_limit >> 20} MiB of memory")


def _has_spare_memory() -> bool:
    try:
        mmap.mmap(-1, SPARE_MEMORY, mmap.MAP_PRIVATE).close()
    except OSError:
        return False
    return True


def _resident_bytes() -> int:
    """The process's resident memory; 0: unknown."""
    try:
        return int(Path("/proc/self/statm").read_bytes().split()[1]) * mmap.PAGESIZE
    except OSError:
        return 0
