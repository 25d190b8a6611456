"""Changes a container's probes, and finds the values that are known to work."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from steersman.types import Pod
from steersman.types.core import Container, Probe
from steersman_common.nodes.inspections import Sockets
from steersman_control.insight.why.clues import graph
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.fixes import Fix, fix_container
from steersman_control.insight.why.observe.pods import listeners

KINDS: Final = ("readiness", "liveness", "startup")
MAX_VERSIONS: Final = 20  # of a pod, which are searched for a success


def probe_of(container: Container, kind: str) -> Probe | None:
    """A container's "readiness", "liveness" or "startup" probe."""
    probes = {"readiness": container.readiness_probe, "liveness": container.liveness_probe}
    return probes.get(kind, container.startup_probe)


def handler_of(probe: Probe) -> str:
    return "httpGet" if probe.http_get else "tcpSocket" if probe.tcp_socket else "grpc" if probe.grpc else "exec"


def port_of(probe: Probe) -> int | str | None:
    """Return a probe's port, or None for an exec probe."""
    handler = probe.http_get or probe.tcp_socket or probe.grpc
    return handler.port if handler is not None else None


def change(text: str, workload: str, pod: Pod, container: Container, failing: Probe, field: str, value: object) -> Fix:
    """Set a field of a probe's action, in each probe of the container that has the same mistake."""
    patch = {}
    for kind in KINDS:
        probe = probe_of(container, kind)
        if probe and port_of(probe) == port_of(failing) and _value(probe, field) == _value(failing, field):
            patch[f"{kind}Probe"] = {handler_of(probe): {field: value}}
    return fix_container(text, workload, pod, container, **patch)


def _value(probe: Probe, field: str) -> object:
    return getattr(probe.http_get or probe.tcp_socket or probe.grpc, field, None)


def ready_instances(view: View, pod: Pod, container: Container) -> Iterator[tuple[Pod, Container]]:
    """Yield the same program where it has been ready: earlier in this pod, or in another pod of its workload."""
    own = graph.key(view, "Pod", pod.namespace, pod.name)
    earlier = [Pod.decode(write.kv.value) for write in view.current_writes(*own)[:MAX_VERSIONS]]
    for other in (*earlier, *view.list(Pod, pod.namespace)):
        if not any(status.ready and status.name == container.name for status in other.status.container_statuses):
            continue
        same = next((entry for entry in other.spec.containers if entry.name == container.name), None)
        if same is None or same.image != container.image:
            continue
        if graph.template_of(view, graph.key(view, "Pod", pod.namespace, other.name)) == graph.template_of(view, own):
            yield other, same


def served_path(view: View, pod: Pod, container: Container, failing: Probe) -> str:
    """Return the only path at which the same program has passed a probe on the same port, or ""."""
    passed = [same.readiness_probe for _, same in ready_instances(view, pod, container)]
    paths = {probe.http_get.path for probe in passed if probe and probe.http_get and port_of(probe) == port_of(failing)}
    return paths.pop() if len(paths) == 1 and _value(failing, "path") not in paths else ""


def ports_elsewhere(view: View, pod: Pod, container: Container) -> set[int]:
    """Return the TCP ports that the same program, with the same settings, has open in a pod that works."""
    for other, same in ready_instances(view, pod, container):
        is_alike = (same.command, same.args, same.env) == (container.command, container.args, container.env)
        if is_alike and other.name != pod.name and len(other.spec.containers) == 1:
            (reply,) = view.nodes.sockets([other], lambda _pod: [])
            if isinstance(reply, Sockets):
                return {port for protocol, port in listeners.open_ports(reply) if protocol == "TCP"}
    return set()
