"""A connection to systemd-logind over the system D-Bus, for delaying a shutdown.

While a process holds a delay lock, logind announces a shutdown with the signal PrepareForShutdown. It then waits until
the lock is released, but at most for InhibitDelayMaxSec. See https://systemd.io/INHIBITOR_LOCKS.
"""

from __future__ import annotations

import asyncio
import math
import os
import signal
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple

from dbus_fast import BusType, Message, MessageType
from dbus_fast.aio import MessageBus
from dbus_fast.errors import DBusFastError

from steersman._files import write_atomically
from steersman_node.host.isolation import in_thread
from steersman_node.pressure.shutdown import InhibitorError

# logind reads drop-ins in the order of their names, and the last value wins. This name sorts after the drop-in of
# Debian's unattended-upgrades. The file is in /run, so it does not outlast a reboot without the agent.
DROP_IN: Final = Path("/run/systemd/logind.conf.d/zz-steersman.conf")
CALL_TIMEOUT_S: Final = 25.0  # D-Bus's customary timeout
RELOAD_CHECKS, RELOAD_PAUSE_S = 25, 0.2  # logind reloads its configuration asynchronously
RECHECK_S: Final = 30.0  # the polling interval, because a restarted logind does not signal a cancellation


class _Interface(NamedTuple):
    destination: str
    path: str
    name: str


_BUS: Final = _Interface("org.freedesktop.DBus", "/org/freedesktop/DBus", "org.freedesktop.DBus")
_SYSTEMD: Final = _Interface(
    "org.freedesktop.systemd1", "/org/freedesktop/systemd1", "org.freedesktop.systemd1.Manager"
)
_LOGIND: Final = _Interface("org.freedesktop.login1", "/org/freedesktop/login1", "org.freedesktop.login1.Manager")
_PROPERTIES: Final = _LOGIND._replace(name="org.freedesktop.DBus.Properties")
_SIGNAL: Final = "PrepareForShutdown"


class Logind:
    """The `Inhibitor` of a host with systemd. All methods raise InhibitorError."""

    def __init__(self, bus: MessageBus, drop_in: Path) -> None:
        self._bus = bus
        self._drop_in = drop_in
        self._lock: int | None = None  # a file descriptor
        self._changed = asyncio.Event()
        self._closed = asyncio.ensure_future(self._wake_on_disconnect())
        bus.add_message_handler(self._on_message)

    @classmethod
    @asynccontextmanager
    async def connect(cls, address: str | None = None, drop_in: Path = DROP_IN) -> AsyncIterator[Logind]:
        """Connect to the system bus, or to the bus at `address`. The lock is released on exit."""
        try:
            async with asyncio.timeout(CALL_TIMEOUT_S):
                bus = await MessageBus(address, BusType.SYSTEM, negotiate_unix_fd=True).connect()
        except (OSError, EOFError, DBusFastError) as error:
            raise InhibitorError(f"cannot connect to the system D-Bus: {str(error) or 'timed out'}") from error
        logind = cls(bus, drop_in)
        try:
            rule = f"type='signal',sender='{_LOGIND.destination}',interface='{_LOGIND.name}',member='{_SIGNAL}'"
            await logind._call(_BUS, "AddMatch", "s", rule)
            yield logind
        finally:
            logind.release()
            bus.disconnect()
            await logind._closed

    async def allow_delay(self, seconds: float) -> float:
        """Raise InhibitDelayMaxSec to `seconds` if it is lower. Returns the value that is then in effect."""
        if (delay_s := await self._max_delay_s()) >= seconds:
            return delay_s
        with suppress(OSError, InhibitorError):  # the caller sees that the value is still too low
            await in_thread(partial(self._drop_in.parent.mkdir, parents=True, exist_ok=True))
            await in_thread(
                write_atomically, self._drop_in, f"[Login]\nInhibitDelayMaxSec={math.ceil(seconds)}\n".encode(), 0o644
            )
            await self._call(_SYSTEMD, "KillUnit", "ssi", "systemd-logind.service", "main", int(signal.SIGHUP))
            for _ in range(RELOAD_CHECKS):
                if (delay_s := await self._max_delay_s()) >= seconds:
                    break
                await asyncio.sleep(RELOAD_PAUSE_S)
        return delay_s

    async def acquire(self) -> None:
        """Take the delay lock, unless it is held already."""
        if self._lock is None:
            reason = "Pods need time to terminate"
            reply = await self._call(_LOGIND, "Inhibit", "ssss", "shutdown", "steer-node", reason, "delay")
            self._lock = reply.unix_fds[reply.body[0]]
            os.set_inheritable(self._lock, False)  # a child process that outlives the agent must not keep the lock

    def release(self) -> None:
        """Let a shutdown proceed."""
        if self._lock is not None:
            os.close(self._lock)
            self._lock = None

    async def is_shutting_down(self) -> bool:
        """Ask logind whether a shutdown has begun. The signal is not trusted, because any local user can send it."""
        self._changed.clear()
        return bool(await self._property("PreparingForShutdown"))

    async def changed(self) -> None:
        """Wait until `is_shutting_down` may have a different answer."""
        with suppress(TimeoutError):
            async with asyncio.timeout(RECHECK_S):
                await self._changed.wait()

    def _on_message(self, message: Message) -> None:
        if message.message_type is MessageType.SIGNAL and message.member == _SIGNAL:
            self._changed.set()

    async def _wake_on_disconnect(self) -> None:
        with suppress(Exception):  # the next call reports it
            await self._bus.wait_for_disconnect()  # type: ignore[no-untyped-call]
        self._changed.set()

    async def _max_delay_s(self) -> float:
        return int(await self._property("InhibitDelayMaxUSec")) / 1e6

    async def _property(self, name: str) -> Any:
        return (await self._call(_PROPERTIES, "Get", "ss", _LOGIND.name, name)).body[0].value

    async def _call(self, interface: _Interface, method: str, signature: str, *arguments: object) -> Message:
        if not self._bus.connected:
            raise InhibitorError("the connection to the system D-Bus was closed")
        request = Message(*interface, method, signature=signature, body=list(arguments))
        try:
            async with asyncio.timeout(CALL_TIMEOUT_S):
                reply = await self._bus.call(request)
        except (OSError, EOFError, DBusFastError) as error:
            raise InhibitorError(f"{interface.destination} did not answer {method}: {error!r}") from error
        if reply.message_type is MessageType.ERROR:
            detail = reply.body[0] if reply.body else reply.error_name
            raise InhibitorError(f"the call {method} to {interface.destination} failed: {detail}")
        return reply
