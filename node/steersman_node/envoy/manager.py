"""Runs Envoy on this node while an Ingress, a Gateway or a Service in the mesh exists.

Its configuration comes from the control plane.

An agent that has received nothing yet leaves a running Envoy alone, which keeps its configuration. A problem that
prevents serving Ingresses is reported once, as an event of the Node.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import Awaitable, Callable, Set
from contextlib import suppress
from functools import partial
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Final

import msgspec
from msgspec.structs import replace

from steersman.clock import Clock
from steersman.types.proxy import PORTS, ProxyHost, ProxyPorts, Route
from steersman_net.view import OpenPort
from steersman_node.envoy.owners import WarnOwner, ignore_warning, references
from steersman_node.envoy.process import EnvoyProcess
from steersman_node.envoy.program import bundled_envoy
from steersman_node.envoy.replacement import Replacer
from steersman_node.envoy.statistics import Statistics
from steersman_node.envoy.waiting import WaitingRequests
from steersman_node.host.isolation import Sleep, in_thread
from steersman_node.host.writer import BackgroundWriter
from steersman_node.state.assignments import Assignments, Difference

if TYPE_CHECKING:
    from steersman_node.envoy.mesh import Member

log = logging.getLogger(__name__)

BATCH_WINDOW_S: Final = 0.005  # changes that arrive together are batched
LISTENER_POLL_S: Final = 0.2  # the polling interval while waiting for Envoy to listen on a new port
REPEAT_WARNING_S: Final = 1800.0  # events expire after an hour
CHECK_PERIOD_S: Final = 5.0  # how often Envoy is checked

RecordEvent = Callable[[str, str], None]  # reason and message of an event about the node


def _do_nothing() -> None:
    """The default when there is no mesh."""


class EnvoyManager:
    """Starts, configures and stops Envoy as the control plane's configuration requires.

    Args:
        member: returns this node's mesh settings, or None if it is not in the mesh.
        on_mesh: called when `serves_mesh` changes.
        on_ports: called when `open_ports` changes.
        wake: called whenever a visitor's request starts to wait for its pod.

    Attributes:
        serves_mesh: whether Envoy takes the connections of the mesh's clients.
        open_ports: the ports of Ingresses and Gateways on which Envoy listens; the host's firewall is opened for them.
        start_error: why Envoy could not be started, or "".
        rejection: returns why Envoy rejected a route, or "".
    """

    def __init__(
        self,
        folder: Path,
        node: str,
        assignments: Assignments,
        clock: Clock,
        record_event: RecordEvent,
        sleep: Sleep = asyncio.sleep,
        pod_namespaces: Path | None = None,
        warn_owner: WarnOwner = ignore_warning,
        program: Path | None = None,
        *,
        member: Callable[[], Member | None] = _do_nothing,
        on_mesh: Callable[[], None] = _do_nothing,
        on_ports: Callable[[], None] = _do_nothing,
        wake: Callable[[], None] = _do_nothing,
    ) -> None:
        self.wake = wake
        self._waiting = WaitingRequests()
        self._program = program  # None: the bundled Envoy
        self.process = EnvoyProcess(folder, node, pod_namespaces)
        self.statistics = Statistics(self.process)
        self._folder = folder
        self._node = node
        self._assignments = assignments
        self._clock = clock
        self._record_event = record_event
        self._warn_owner = warn_owner
        self._sleep = sleep
        self._outdated = asyncio.Event()
        self._problem = ""
        self.start_error = ""
        self._warned_at: dict[str, float] = {}  # by the UID of an Ingress or route
        self.rejection: Callable[[Route], str] = lambda _route: ""
        self.member = member
        self._on_mesh = on_mesh
        self._writer = BackgroundWriter()
        self._mesh_marker = folder / "serves-mesh"  # preserves `serves_mesh` across agent restarts
        self.serves_mesh = self._mesh_marker.exists() and bool(self.process.pid)
        self._on_ports = on_ports
        self._ports_file = folder / "open-ports.json"  # preserves `open_ports` across agent restarts
        self._published = asyncio.Event()
        self.open_ports: frozenset[OpenPort] = frozenset()
        with suppress(OSError, msgspec.DecodeError):
            if self.process.pid:
                self.open_ports = msgspec.json.decode(self._ports_file.read_bytes(), type=frozenset[OpenPort])

    def changed(self, difference: Difference) -> None:
        """Schedule a configuration update if the change can affect the proxy."""
        if difference.proxy or difference.pods or difference.network or difference.secrets or difference.config_maps:
            self._outdated.set()

    def outdated(self) -> None:
        self._outdated.set()

    def waiting_requests(self) -> dict[str, int]:
        """Return how many requests of visitors wait for a pod, by the name of their route. Other routes are left out."""
        return self._waiting.by_route()

    def awaited_services(self) -> Set[str]:
        """Return the Services ("namespace/name") for which requests of visitors wait."""
        return self._waiting.services()

    async def metrics(self) -> bytes:
        """Return Envoy's Prometheus metrics, or nothing while the node needs no Envoy."""
        proxy_ports = self.ports()
        is_needed = proxy_ports is not None and (proxy_ports.ports or self.member() is not None)
        if not is_needed and not self.process.pid:
            return b""
        page = await self.statistics.read(self._assignments.objects[ProxyHost.KIND].values())
        return self._waiting.metrics(page) + page

    async def _start_counting(self) -> None:
        """Take a first reading of an adopted Envoy, so that the next scrape does not show its routes as idle."""
        if self.process.pid:
            await self.metrics()

    async def run(self) -> None:
        """Run Envoy whenever the node has proxy ports or is in the mesh."""
        while True:
            proxy_ports = self.ports()
            if proxy_ports is not None and (proxy_ports.ports or self.member() is not None):
                await self._serve()
            elif proxy_ports is not None:
                self._set_open_ports(frozenset())
                await self.process.stop()
            await self._outdated.wait()
            self._outdated.clear()

    def ports(self) -> ProxyPorts | None:
        """The ports that this node serves. None until the control plane has sent them."""
        ports: ProxyPorts | None = self._assignments.objects[ProxyPorts.KIND].get(PORTS)
        if ports is None and self.member() is not None:
            return ProxyPorts()
        return replace(ports, ports=()) if ports is not None and self.is_excluded else ports

    @property
    def is_excluded(self) -> bool:
        """Whether this node must serve no Ingress or Gateway."""
        ports: ProxyPorts | None = self._assignments.objects[ProxyPorts.KIND].get(PORTS)
        return ports is not None and self._node in ports.excluded

    async def _serve(self) -> None:
        """Configure and supervise Envoy until it is no longer needed."""
        await in_thread(
            import_module, "steersman_node.envoy.serving"
        )  # only nodes with Envoy load its protobuf messages
        from steersman_node.envoy.serving import ConfigurationServer  # noqa: PLC0415

        await in_thread(partial(self._folder.mkdir, mode=0o700, exist_ok=True))
        serving = await in_thread(
            ConfigurationServer,
            self._folder,
            self._assignments,
            self.ports,
            self._clock,
            self._report_problem,
            self.outdated,
            self.member,
            self._set_serves_mesh,
            self._warn_owner,
            self.process.is_current,
            self._waiting,
            self.wake,
            self.process.allocated_memory,
        )
        replacer = Replacer(self.process, serving.server, self._clock, self._warn)
        self.rejection = serving.rejection
        tasks: list[asyncio.Task[None]] = []
        try:
            await serving.start()
            tasks.append(asyncio.create_task(self._start_counting(), name="envoy-statistics"))
            tasks.append(asyncio.create_task(self._supervise(), name="envoy"))
            tasks.append(asyncio.create_task(self._follow_listeners(), name="envoy-ports"))
            tasks.append(
                asyncio.create_task(self._keep_up_to_date(replacer, serving.publish), name="envoy-replacement")
            )
            while (proxy_ports := self.ports()) is None or proxy_ports.ports or self.member() is not None:
                self._outdated.clear()
                await serving.publish()
                self._published.set()
                await self._outdated.wait()
                await self._sleep(BATCH_WINDOW_S)
        finally:
            for task in tasks:
                task.cancel()
            replacer.close()
            await serving.stop()

    async def _supervise(self) -> None:
        """Start Envoy, and restart it when it exits."""
        reported_pid = 0
        started = False
        while True:
            try:
                if self.process.pid:
                    self._problem = self.start_error = ""
                else:
                    self._set_serves_mesh(False)
                    self._set_open_ports(frozenset())
                    self._published.set()
                    await in_thread(self.process.start, *await in_thread(self._find_program))
                    if started and self._program:
                        self._report_problem(
                            "ProxyMissing",
                            f"{self._program} (--envoy-path) exited: see {self._folder / 'envoy.log'}",
                        )
                    started = True
                await self.process.rotate_log()
                envoy = self.process.current
                # One without a fingerprint is about to be replaced.
                if envoy is not None and envoy.fingerprint and envoy.runs_as_root and envoy.pid != reported_pid:
                    reported_pid = envoy.pid
                    self._report_problem(
                        "ProxyRunsAsRoot",
                        f"Envoy runs as root, and {self._folder / 'envoy.log'} says why. After you fix that, reboot the "
                        f"node or run `kill {reported_pid}` there, which interrupts this node's connections",
                    )
            except OSError as error:
                self._report_problem("ProxyMissing", str(error))
                if not self.process.pid:
                    self.start_error = str(error)
                    self._warn_owners()
            await self._sleep(CHECK_PERIOD_S)

    def _find_program(self) -> tuple[Path, str]:
        """Return the program to run, and the fingerprint that its process would have. Raises OSError."""
        if self._program and not os.access(self._program, os.X_OK):
            raise FileNotFoundError(f"{self._program} (--envoy-path) is missing or not executable")
        program = self._program or bundled_envoy()
        return program, self.process.fingerprint(program)

    async def _keep_up_to_date(self, replacer: Replacer, publish: Callable[[], Awaitable[None]]) -> None:
        """Replace an adopted Envoy that differs from the one that this agent would start, and drain the leftovers."""
        adopted, retry_at = self.process.current, self._clock.monotonic()
        while True:
            await replacer.drain_others()
            # Until the first sync, the adopted Envoy may have certificates that the agent could not send to another.
            is_due = self._assignments.synced and self._clock.monotonic() >= retry_at
            if adopted is not None and adopted == self.process.current and is_due:
                try:
                    program, fingerprint = await in_thread(self._find_program)
                    if fingerprint != adopted.fingerprint:
                        await publish()  # the first snapshot after the sync may not be built yet
                        await replacer.replace(program, fingerprint)
                    adopted = None
                except OSError as error:
                    retry_at = self._clock.monotonic() + REPEAT_WARNING_S
                    self._warn(
                        "ProxyNotReplaced",
                        f"the previous Envoy keeps serving, without this version's fixes: {error}. See "
                        f"{self._folder / 'envoy.log'}. The agent tries again in {REPEAT_WARNING_S / 60:.0f} minutes, "
                        "and when it restarts",
                    )
            await self._sleep(CHECK_PERIOD_S)

    def _warn_owners(self) -> None:
        """Record the start error on each Ingress and route, because their authors may not see the Node's events."""
        now = self._clock.monotonic()
        self._warned_at = {uid: at for uid, at in self._warned_at.items() if now - at < REPEAT_WARNING_S}
        hosts = self._assignments.objects[ProxyHost.KIND].values()
        for owner in references(route for host in hosts for route in host.routes if route.uid not in self._warned_at):
            self._warned_at[owner["uid"]] = now
            self._warn_owner(owner, "ProxyMissing", f"{self._node}: {self.start_error}")

    async def _follow_listeners(self) -> None:
        """Keep `open_ports` current. A port is added only once Envoy listens on it, because another program may use it."""
        while True:
            await self._published.wait()
            pause_s = LISTENER_POLL_S
            while (proxy_ports := self.ports()) is not None:
                self._published.clear()
                desired = frozenset(OpenPort(port.protocol, port.number) for port in proxy_ports.ports)
                if desired <= self.open_ports:
                    self._set_open_ports(desired)
                    break
                with suppress(OSError):
                    listeners = await self.process.listeners()
                    self._set_open_ports(
                        frozenset(port for port in desired if f"{port.protocol.lower()}-{port.number}" in listeners)
                    )
                await asyncio.sleep(pause_s)
                pause_s = LISTENER_POLL_S if self._published.is_set() else min(2 * pause_s, CHECK_PERIOD_S)
            else:
                self._published.clear()

    def _set_open_ports(self, ports: frozenset[OpenPort]) -> None:
        if ports != self.open_ports:
            self.open_ports = ports
            # If this fails, the next agent asks Envoy again.
            self._writer.submit(self._ports_file, partial(self._ports_file.write_bytes, msgspec.json.encode(ports)))
            self._on_ports()

    def _set_serves_mesh(self, joined: bool) -> None:
        if joined != self.serves_mesh:
            self.serves_mesh = joined
            self._writer.submit(self._mesh_marker, self._mesh_marker.touch if joined else self._mesh_marker.unlink)
            self._on_mesh()

    def _report_problem(self, reason: str, message: str) -> None:
        if message != self._problem:
            self._problem = message
            self._warn(reason, message)

    def _warn(self, reason: str, message: str) -> None:
        log.warning("%s", message)
        self._record_event(reason, message)
