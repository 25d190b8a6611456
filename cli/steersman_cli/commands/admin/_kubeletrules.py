"""Forecasts the default `kubelet-rules` from a pod's spec. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from steersman.types.core import Container, Pod, SecurityContext
from steersman_common.kubelet.admission import NodeState, matches_selectors
from steersman_common.kubelet.capabilities import granted
from steersman_common.pods.resources import sidecars

UNSEEN = (
    "Containers get the rules when they next start. This list omits images that set HOSTNAME, hostPaths of the wrong "
    "type, programs that write /etc/resolv.conf despite a read-only root, and sshd's checks of mounted directories."
)


def effects(pod: Pod, node_labels: Mapping[str, str] | None) -> Iterator[str]:
    """Yield what the default would change for a pod or its replacement."""
    containers = (*pod.spec.init_containers, *pod.spec.containers)
    for container in containers:
        for effect in _container_effects(container):
            yield f"container {container.name} {effect}"
    for container in (*sidecars(pod), *pod.spec.containers[:-1]):
        if container.lifecycle is not None and container.lifecycle.post_start is not None:
            yield f"later containers would wait for the postStart hook of {container.name}"
    if not matches_selectors(pod, NodeState(pod.spec.node_name, labels=node_labels)):
        yield f"it does not select {pod.spec.node_name}, which would reject a replacement that names it in nodeName"


def _container_effects(container: Container) -> Iterator[str]:
    for mount in container.volume_mounts:
        if "$(" in mount.sub_path_expr:
            yield f"would not start if a variable in {mount.sub_path_expr} is empty"
    probes = (container.startup_probe, container.readiness_probe, container.liveness_probe)
    if any("$$" in word for probe in probes if probe is not None and probe.exec for word in probe.exec.command):
        yield "has a probe in whose command $$ would become $"
    requested = (container.security_context or SecurityContext()).capabilities
    if requested is not None and granted(requested) != granted(requested, kubelet_rules=False):
        yield "adds and drops ALL, and would lose its capabilities"
