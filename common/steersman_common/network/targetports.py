"""Finds the port of a pod to which a Service sends traffic."""

from __future__ import annotations

from steersman.types.core import Pod, ServicePort


def target_port(port: ServicePort, pod: Pod) -> int | None:
    """Resolve a targetPort to a number. Return None if the pod has no port with that name and protocol."""
    target = port.target_port
    if isinstance(target, int):
        return target or port.port
    sidecars = (c for c in pod.spec.init_containers if c.restart_policy == "Always")
    for container in (*pod.spec.containers, *sidecars):
        for candidate in container.ports:
            if candidate.name == target and candidate.protocol == port.protocol:
                return candidate.container_port
    return None
