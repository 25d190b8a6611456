"""Closes the ports of a pod that a strict Service selects, from the moment that the pod is attached. Pure.

`steersman_net.services.rules.strict_ports` closes the addresses in the Service's EndpointSlices. A pod appears there
only after its containers have started, and not at all while the control plane is unavailable.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from steersman.types import Pod, Service
from steersman.types.core import ServicePort
from steersman_common.network.serviceaddresses import is_proxied
from steersman_net.kernel.ruleset import PROTOCOLS, Element

OWNER: Final = "the strict mesh"


def closed_ports(pod: Pod, address: str, services: Iterable[Service]) -> dict[Element, str]:
    """Return the elements that close a pod's ports. `services` are the strict Services of its namespace."""
    labels = pod.metadata.labels.items()
    elements = {}
    for service in services:
        selector = service.spec.selector
        if not (selector and selector.items() <= labels and is_proxied(service)):
            continue
        for port in service.spec.ports:
            if port.protocol == "TCP" and 0 < (number := _target(port, pod)) < 65536:
                elements["strict", f"{address} . {PROTOCOLS['TCP']} . {number}"] = ""
    return elements


def _target(port: ServicePort, pod: Pod) -> int:
    """Return the pod's port for a Service's port, or 0 if it has none of that name."""
    if not port.target_port or isinstance(port.target_port, int):
        return int(port.target_port or port.port)
    for container in (*pod.spec.containers, *pod.spec.init_containers):
        for declared in container.ports:
            if (declared.name, declared.protocol) == (port.target_port, port.protocol):
                return declared.container_port
    return 0
