"""Decides whether this node serves kube-proxy's health check on port 10256, and what it answers.

The DNS process listens (`steersman_net.services.healthcheck`), so load balancers keep using the node while its agent restarts.
The host's programs and the pods' host ports take precedence. While one of them has the port, the node records a warning
and does not open the port in the host's firewall.
"""

from __future__ import annotations

import socket
from collections.abc import Callable
from typing import Final

from steersman_common.kubelet.admission import ports_of
from steersman_common.kubelet.events import EventRecorder
from steersman_common.network import proxyhealth
from steersman_common.network.proxyhealth import ProxyHealth
from steersman_common.settings import is_enabled
from steersman_node.host.isolation import Sleep
from steersman_node.state.assignments import Assignments

CHECK_EVERY_S: Final = 5.0
MAX_FAILED_SYNCS: Final = 60  # about a minute of retries, which is also kube-proxy's limit


class ProxyHealthCheck:
    """Calls `changed` when the port becomes free or taken.

    Attributes:
        is_revoked: the Node was deleted, so no update will tell the agent that.
    """

    def __init__(
        self,
        node_name: str,
        assignments: Assignments,
        events: EventRecorder,
        changed: Callable[[], None],
        sleep: Sleep,
        port: int = proxyhealth.PORT,
    ) -> None:
        self.is_revoked = False
        self._node_name = node_name
        self._assignments = assignments
        self._events = events
        self._changed = changed
        self._sleep = sleep
        self._port = port
        self._problem: str | None = None  # why the port cannot be used; None before the first check

    def state(self, failed_syncs: int) -> ProxyHealth | None:
        """Return what to answer after this many consecutive failures to write the rules, or None to close the port."""
        if not self._is_enabled():
            self._problem = None
            return None
        if self._problem is None:
            self._check_port()
        if self._problem:
            return None
        node = self._assignments.objects["Node"].get(self._node_name)
        is_eligible = node is not None and proxyhealth.is_eligible(node) and not self.is_revoked
        return ProxyHealth(self._port, healthy=failed_syncs < MAX_FAILED_SYNCS, node_eligible=is_eligible)

    async def run(self) -> None:
        """Notice programs and pods that take or release the port, until cancelled."""
        while True:
            await self._sleep(CHECK_EVERY_S)
            if self._is_enabled():
                before = self._problem
                self._check_port()
                if self._problem != before:
                    self._changed()

    def _is_enabled(self) -> bool:
        return is_enabled(self._assignments.objects["Namespace"].get("kube-system"), proxyhealth.ENABLED)

    def _check_port(self) -> None:
        problem = self._problem = self._pod_conflict() or _bind_problem(self._port)
        if problem:
            message = f"The health check for load balancers is not served on port {self._port}: {problem}"
            self._events.lasting("PortUnavailable", message, lambda: self._problem == problem)

    def _pod_conflict(self) -> str:
        for pod in self._assignments.pods.values():
            if not pod.finished and any(port[:2] == ("TCP", self._port) for port in ports_of(pod)):
                return f"pod {pod.key} has this host port"
        return ""


def _bind_problem(port: int) -> str:
    """Return why the DNS process cannot have the port, or "". Its own listener shares the port, so it is no obstacle."""
    is_dual = socket.has_dualstack_ipv6()
    try:
        with socket.socket(socket.AF_INET6 if is_dual else socket.AF_INET) as probe:
            if is_dual:
                probe.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
            probe.bind(("", port))  # it does not listen, so it takes no connection from the DNS process
    except OSError as error:
        return f"{error.strerror}. Stop the program that uses the port (`sudo ss -ltnp sport = :{port}` shows it)"
    return ""
