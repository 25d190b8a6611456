"""Replaces a running Envoy whose program, sandbox or bootstrap configuration is out of date, without failing a request.

Envoy's hot restart is not used: released versions turned it off, and it needs two compatible programs. Instead, the two
processes share their ports with SO_REUSEPORT.

1. A second Envoy starts, and gets the same configuration. It accepts connections only once it has all of it.
2. If it serves everything that the first one does, it becomes the current Envoy. Otherwise the first one stays current.
3. Every Envoy but the current one is drained. It closes its ports, and each HTTP connection after its next response.
   With `tcp_migrate_req`, the kernel moves the connections that it has not accepted yet to the current Envoy.
4. A drained Envoy still gets new routes and endpoints. It is stopped when its last connection ends, or after `LINGER_S`.

Steps 3 and 4 need no record, so the next agent finishes a replacement that was interrupted at any point.

The Node gets the event `ProxyNotReplaced` if step 2 fails, and `ProxyConnectionsClosed` if step 4 closes connections.
The agent turns on `net.ipv4.tcp_migrate_req`.

UDP datagrams can be lost during a replacement. So can new connections before Linux 5.14, which lacks that sysctl. If
step 2 fails, the agent tries again later.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Final, Protocol
from urllib.parse import quote

from steersman.clock import Clock
from steersman_node.envoy.instance import Envoy
from steersman_node.envoy.process import EnvoyProcess
from steersman_node.host.isolation import in_thread

log = logging.getLogger(__name__)

POLL_S: Final = 0.05  # how often a starting Envoy is checked
SETTLE_S: Final = 10.0  # how long the old Envoy may take to apply the configuration; it may be hung
START_S: Final = 120.0  # how long a new Envoy may take to load the configuration
DRAIN_POLL_S: Final = 1.0
LINGER_S: Final = 3600.0  # how long WebSockets, streams and TCP connections may keep an outdated program running
UNRESPONSIVE_S: Final = 30.0  # a hung Envoy is stopped sooner, because it still takes its share of new connections
MIGRATE_REQUESTS: Final = Path("/proc/sys/net/ipv4/tcp_migrate_req")  # since Linux 5.14, and for both IP families
# The listeners' gauges, without those of single workers. `pre_cx` are connections whose first bytes have not arrived.
OPEN_CONNECTIONS: Final = "/stats?filter=" + quote(r"^listener\..*_\d+\.downstream_(pre_)?cx_active$")


class Configurations(Protocol):
    """What the xDS server knows about each Envoy, by its name."""

    def is_settled(self, envoy: str) -> bool: ...
    def rejections(self, envoy: str) -> dict[str, str]: ...
    def listeners(self) -> Collection[str]: ...
    def report_again(self, envoy: str) -> None: ...


class ReplacementError(OSError):
    """The new Envoy cannot take over."""


class Replacer:
    """Replaces the current Envoy, and drains all others.

    Args:
        warn: records an event about the node, given its reason and message.
    """

    def __init__(
        self, process: EnvoyProcess, configurations: Configurations, clock: Clock, warn: Callable[[str, str], None]
    ) -> None:
        self._process = process
        self._configurations = configurations
        self._clock = clock
        self._warn = warn
        self._candidate: Envoy | None = None
        self._draining: dict[Envoy, asyncio.Task[None]] = {}
        self._migration = ExitStack()  # holds the sysctl while any Envoy is drained

    async def replace(self, program: Path, fingerprint: str) -> None:
        """Start another Envoy, and make it the current one. Raises OSError, and then the old one keeps serving."""
        old = self._process.current
        if old is None:
            return
        await self._wait_until_settled(old)
        new = self._candidate = await in_thread(self._process.launch, program, fingerprint, old)
        try:
            await self._wait_until_serving(new, old)
            await in_thread(self._process.make_current, new)
        except OSError:
            self._drain_soon(new)
            raise
        finally:
            self._candidate = None
        self._configurations.report_again(new.name)
        log.info("replaced Envoy: pid %d takes new connections, and pid %d is draining", new.pid, old.pid)
        self._drain_soon(old)

    async def _wait_until_settled(self, old: Envoy) -> None:
        """Wait until rejected routes are left out. Before, a new Envoy would reject their whole table, and return 404."""
        deadline = self._clock.monotonic() + SETTLE_S
        while not self._configurations.is_settled(old.name):
            if self._clock.monotonic() > deadline:
                if rejected := self._configurations.rejections(old.name):
                    raise ReplacementError(f"Envoy rejects {_first(rejected)}")
                return
            await asyncio.sleep(POLL_S)

    async def _wait_until_serving(self, new: Envoy, old: Envoy) -> None:
        """Wait until `new` serves everything that `old` does. Raises ReplacementError."""
        deadline = self._clock.monotonic() + START_S
        configurations = self._configurations
        served = await _active_listeners(old) or set()
        while new.is_running:
            listeners = await _active_listeners(new)
            missing = served.intersection(configurations.listeners()) - (listeners or set())
            # The old Envoy may serve an earlier version of a listener that both reject.
            tolerated = configurations.rejections(old.name).keys() - served
            rejected = {name: why for name, why in configurations.rejections(new.name).items() if name not in tolerated}
            if rejected and configurations.is_settled(old.name):  # otherwise it may be about to reject the same
                raise ReplacementError(f"the new Envoy rejected {_first(rejected)}")
            if listeners is not None and not missing and not rejected and configurations.is_settled(new.name):
                return
            if self._clock.monotonic() > deadline:
                raise ReplacementError(f"the new Envoy did not load its configuration within {START_S:.0f} seconds")
            await asyncio.sleep(POLL_S)
        raise ReplacementError("the new Envoy exited")

    async def drain_others(self) -> None:
        """Drain the Envoys that an interrupted replacement left behind."""
        if self._process.current is not None:
            for envoy in await in_thread(self._process.others) - {self._candidate}:
                self._drain_soon(envoy)

    def close(self) -> None:
        """Leave the Envoys that are draining to the next agent."""
        for task in self._draining.values():
            task.cancel()
        self._migration.close()

    def _drain_soon(self, envoy: Envoy) -> None:
        if not self._draining:
            self._migration.enter_context(_migrating_requests())
        if envoy not in self._draining:
            self._draining[envoy] = asyncio.create_task(self._drain(envoy), name="envoy-drain")

    async def _drain(self, envoy: Envoy) -> None:
        try:
            if cut := await self._wait_until_idle(envoy):
                self._warn(
                    "ProxyConnectionsClosed",
                    f"closed {cut} connections that were still open {LINGER_S / 60:.0f} minutes after Envoy was replaced",
                )
            await envoy.stop()
            log.info("the drained Envoy (pid %d) has stopped", envoy.pid)
        finally:
            del self._draining[envoy]
            if not self._draining:
                self._migration.close()

    async def _wait_until_idle(self, envoy: Envoy) -> int:
        """Drain an Envoy. Return the number of connections that were still open when the time was up."""
        began = answered = self._clock.monotonic()
        is_closed = False
        while envoy.is_running and self._clock.monotonic() - answered < UNRESPONSIVE_S:
            try:
                if not is_closed:
                    is_closed = await _close_listeners(envoy)
                    await asyncio.sleep(DRAIN_POLL_S)  # its workers close them, and may accept a last connection
                connections = _count_connections(await envoy.ask(OPEN_CONNECTIONS))
            except OSError as error:
                log.debug("cannot drain Envoy (pid %d): %s", envoy.pid, error)
            else:
                answered = self._clock.monotonic()
                if not connections or answered - began > LINGER_S:
                    return connections
            await asyncio.sleep(DRAIN_POLL_S)
        return 0


def _first(rejections: Mapping[str, str]) -> str:
    name = min(rejections)
    return f"{name}: {rejections[name]}"


async def _active_listeners(envoy: Envoy) -> set[str] | None:
    """Return the listeners on which an Envoy accepts connections, or None if it has not finished starting."""
    try:
        await envoy.ask("/ready")
        return await envoy.listeners()
    except OSError:
        return None


async def _close_listeners(envoy: Envoy) -> bool:
    """Start draining, and return whether that is certain to last: a starting Envoy may yet listen. Raises OSError."""
    has_started = await _active_listeners(envoy) is not None
    await envoy.ask("/drain_listeners?graceful&skip_exit", method="POST")  # asks HTTP clients to reconnect
    await envoy.ask("/drain_listeners", method="POST")  # closes the ports
    return has_started


def _count_connections(statistics: bytes) -> int:
    gauges = (line.rpartition(": ") for line in statistics.decode().splitlines())
    return sum(int(value) for name, _, value in gauges if ".worker_" not in name)


@contextmanager
def _migrating_requests() -> Iterator[None]:
    """Have the kernel move a closed listener's pending connections to another on its port, instead of resetting them."""
    try:
        before = MIGRATE_REQUESTS.read_text()
        MIGRATE_REQUESTS.write_text("1")
    except OSError as error:
        log.warning("connections that arrive just as the old Envoy closes its ports will be reset: %s", error)
        yield
        return
    try:
        yield
    finally:
        with suppress(OSError):
            MIGRATE_REQUESTS.write_text(before)
