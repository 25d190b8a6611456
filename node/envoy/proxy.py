"""The agent's part for Ingresses, Gateways and the mesh: Envoy runs while there are any.

Its configuration comes from the control plane.

An agent that has received nothing yet leaves a running Envoy alone, which goes on with what it has. What keeps Ingresses
from being served is reported by an event of the node, once.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from pathlib import Path
from typing import TYPE_CHECKING, Final

import aiohttp

from node.assignments import Assignments, Difference
from node.envoy.process import EnvoyProcess, find
from node.isolation import Sleep
from steersman.clock import Clock
from steersman.types.proxy import PORTS, ProxyPorts

if TYPE_CHECKING:
    from node.envoy.mesh import Member

log = logging.getLogger(__name__)

GATHER_S: Final = 0.005  # changes that arrive together are batched
LOOK_S: Final = 5.0  # how often Envoy is checked

RecordEvent = Callable[[str, str], None]  # reason and message of an event about the node


def nobody() -> None:
    """The default when there is no mesh."""


class Proxy:
    """Follows the control plane's configuration; `run` until cancelled.

    Attributes:
        member: returns this node in the mesh, None if there is none.
        serves_mesh: whether Envoy takes the connections of the mesh's clients.
        on_mesh: is called when that changed.
    """

    def __init__(
        self,
        folder: Path,
        node: str,
        assignments: Assignments,
        clock: Clock,
        record_event: RecordEvent,
        sleep: Sleep = asyncio.sleep,
    ) -> None:
        self.process = EnvoyProcess(folder, node)
        self._folder = folder
        self._node = node
        self._assignments = assignments
        self._clock = clock
        self._record_event = record_event
        self._sleep = sleep
        self._outdated = asyncio.Event()
        self._problem = ""
        self.member: Callable[[], Member | None] = nobody
        self.on_mesh: Callable[[], None] = nobody
        self._mark = folder / "serves-mesh"  # for the next agent, which finds Envoy running
        self.serves_mesh = self._mark.exists() and bool(self.process.pid)

    def changed(self, difference: Difference) -> None:
        """Look again if this may matter to the proxy."""
        if difference.proxy or difference.network or difference.secrets or difference.config_maps:
            self._outdated.set()

    def outdated(self) -> None:
        self._outdated.set()

    async def metrics(self) -> bytes:
        """Envoy's own page for Prometheus, without unused series."""
        try:
            return await self.process.ask("/stats/prometheus?usedonly") if self.process.pid else b""
        except (OSError, aiohttp.ClientError):
            return b""

    async def run(self) -> None:
        """Serve while there is something to serve."""
        while True:
            proxy_ports = self._ports()
            if proxy_ports is not None and (proxy_ports.ports or self.member() is not None):
                await self._serve()
            elif proxy_ports is not None:
                await self.process.stop()
            await self._outdated.wait()
            self._outdated.clear()

    def _ports(self) -> ProxyPorts | None:
        ports: ProxyPorts | None = self._assignments.objects[ProxyPorts.KIND].get(PORTS)
        if ports is None and self.member() is not None:
            return ProxyPorts()
        return ProxyPorts() if ports is not None and self._node in ports.excluded else ports

    async def _serve(self) -> None:
        """Until there is nothing to serve."""
        from node.envoy.serving import Serving  # noqa: PLC0415 - Envoy's messages: only those load them who need them

        self._folder.mkdir(mode=0o700, exist_ok=True)
        serving = Serving(
            self._folder, self._assignments, self._clock, self._refused, self.outdated, self.member, self._joined
        )
        await serving.start()
        look = asyncio.create_task(self._look_after(), name="envoy")
        try:
            while (proxy_ports := self._ports()) is None or proxy_ports.ports or self.member() is not None:
                self._outdated.clear()
                serving.publish()
                await self._outdated.wait()
                await self._sleep(GATHER_S)
        finally:
            look.cancel()
            await serving.stop()

    async def _look_after(self) -> None:
        """Start Envoy, and start it again when it ended."""
        while True:
            try:
                if not self.process.pid:
                    self._joined(False)
                    self.process.start(find())
                await self.process.turn_log()
                self._problem = ""
            except OSError as error:
                self._report_problem("ProxyMissing", str(error))
            await self._sleep(LOOK_S)

    def _joined(self, joined: bool) -> None:
        if joined != self.serves_mesh:
            self.serves_mesh = joined
            if joined:
                self._mark.touch()
            else:
                self._mark.unlink(missing_ok=True)
            self.on_mesh()

    def _refused(self, names: str, reason: str) -> None:
        self._report_problem("ProxyRefused", f"Envoy refuses {names}, which stays as it was: {reason}")

    def _report_problem(self, reason: str, message: str) -> None:
        if message != self._problem:
            self._problem = message
            log.warning("%s", message)
            self._record_event(reason, message)
