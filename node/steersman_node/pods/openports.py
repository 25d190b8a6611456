"""Reports the ports that the replacement of a silent node's pod has opened. See `steersman_common.pods.handover`.

The agent reads the kernel's socket tables, so the application sees no connection from it.
"""

from __future__ import annotations

import logging
from collections.abc import Iterable
from pathlib import Path
from typing import Final

from steersman.types import Pod, Service
from steersman_common.kubelet.state import PodLocal
from steersman_common.network import ingressproxy
from steersman_common.network.serviceselector import selects
from steersman_common.network.targetports import target_port
from steersman_common.network.virtualaddresses import is_virtual
from steersman_common.pods import handover
from steersman_node.host import listeners, mounts
from steersman_node.host.listeners import Listener
from steersman_node.pods.context import PodContext

log = logging.getLogger(__name__)

MIN_PAUSE_S: Final = 0.1
MAX_PAUSE_S: Final = 1.0
PAUSE_SHARE: Final = (
    0.05  # of the time that the pod has run: each look takes milliseconds, and most programs start fast
)
MAX_OTHER_PORTS: Final = 8  # reported beside the expected ones
FIRST_EPHEMERAL_PORT: Final = 32768  # from here on, a UDP socket usually belongs to a client


async def report(context: PodContext) -> None:
    """Keep `open_ports` up to date, and clear it when the pod can take over."""
    host, local = context.host, context.local
    while not _has_started(context.pod, local):
        await host.sleep(MIN_PAUSE_S)
    started_at = host.clock.monotonic()
    while (age_s := host.clock.monotonic() - started_at) < handover.LIMIT_S and not _has_passed_probes(context):
        pod = context.pod
        expected = expected_ports(pod, host.assignments.services.values())
        if pod.spec.host_network and not expected:
            break  # its sockets cannot be told from the host's
        try:
            sockets = await host.in_thread(read_sockets, "" if pod.spec.host_network else local.netns)
        except OSError as error:
            log.warning("cannot list the sockets of pod %s: %s", pod.key, error)
        else:
            ports = _ports_to_report(pod, sockets, expected)
            if expected and expected <= set(ports):
                break
            if ports != local.open_ports:
                local.open_ports = ports
                context.changed(urgent=True)
        await host.sleep(min(max(age_s * PAUSE_SHARE, MIN_PAUSE_S), MAX_PAUSE_S))
    local.open_ports = None
    context.changed(urgent=True)


def _has_started(pod: Pod, local: PodLocal) -> bool:
    states = (local.containers.get(container.name) for container in pod.spec.containers)
    return all(state is not None and state.started is not None for state in states)


def _has_passed_probes(context: PodContext) -> bool:
    """Whether a readiness probe or a health check has tested every container."""
    for container in context.pod.spec.containers:
        state = context.local.containers[container.name]
        if not state.ready or (container.readiness_probe is None and state.healthcheck is None):
            return False
    return True


def expected_ports(pod: Pod, services: Iterable[Service]) -> set[str]:
    """Return the ports to which Services send a pod's traffic, or else those that its containers declare."""
    ports = set()
    for service in services:
        if selects(service, pod) and not is_virtual(service):
            ports |= {(port.protocol, target_port(port, pod)) for port in service.spec.ports}
    if not ports:
        ports = {(port.protocol, port.container_port) for container in pod.spec.containers for port in container.ports}
    return {
        handover.port_key(protocol, number) for protocol, number in ports if number and protocol in handover.PROTOCOLS
    }


def _ports_to_report(pod: Pod, sockets: Iterable[Listener], expected: set[str]) -> tuple[str, ...]:
    """Return the expected ports that other pods can reach, and a few others, for Services that name no port."""
    found, others = set(), set()
    for socket in sockets:
        if socket.address.is_loopback:
            continue
        port = handover.port_key(socket.protocol.upper(), socket.port)
        is_client = socket.protocol == "udp" and socket.port >= FIRST_EPHEMERAL_PORT
        if port in expected:
            found.add(port)
        elif not (is_client or pod.spec.host_network or socket.uid == ingressproxy.USER):
            others.add(port)
    return (*sorted(found), *sorted(others)[:MAX_OTHER_PORTS])


def read_sockets(netns: str) -> list[Listener]:
    """List the listening sockets of a network namespace, or of the host for "". The calling thread stays in there."""
    if netns:
        mounts.enter(netns)
    sockets = []
    for protocol in listeners.WAITING:
        for name in (protocol, f"{protocol}6"):
            table = Path("/proc/thread-self/net", name)
            if table.exists():  # a kernel can lack IPv6
                sockets += listeners.parse(protocol, table.read_text())
    return sockets
