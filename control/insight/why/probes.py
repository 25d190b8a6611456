"""Explains a failing readiness, liveness or startup probe."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from control.insight.why import listeners
from control.insight.why.explanation import Explanation, Field, symptom, wrong
from control.insight.why.fixes import Fix, fix_container
from control.insight.why.view import View
from steersman.types import Event, Pod, Service
from steersman.types.core import Container, Probe
from steersman_common.inspections import Sockets

KINDS: Final = ("readiness", "liveness", "startup")


def probe_of(container: Container, kind: str) -> Probe | None:
    """A container's "readiness", "liveness" or "startup" probe."""
    probes = {"readiness": container.readiness_probe, "liveness": container.liveness_probe}
    return probes.get(kind, container.startup_probe)


def last_failure(events: Sequence[Event], kind: str) -> str:
    """What a probe of this kind last reported, or ""."""
    for event in reversed(events):
        if event.reason == "Unhealthy" and event.message.lower().startswith(f"{kind} probe"):
            _, failed, output = event.message.partition("failed:")
            return (output.strip() or "it exits with an error, and prints nothing") if failed else event.message
    return ""


def explain(view: View, pod: Pod, container: Container, kind: str, failure: str, workload: str) -> Explanation:
    """Explain a probe's failure. Only the pod's sockets can show whether the probe or the program is at fault."""
    probe = probe_of(container, kind) or Probe()
    failure = failure if probe.exec else failure.rpartition("connect: ")[2]  # the start repeats the probe's settings
    subject = f"the {kind} probe of container {container.name} ({_action(probe)})"
    field, number = Field.of(pod, container, f"{kind}Probe"), _port_number(container, probe)
    sockets = _tcp_sockets(view, pod, container, probe)
    remedy = Fix("check the container's log, or change the probe", workload)
    if not (failure and sockets.listening and (fault := listeners.fault(sockets, "TCP", number, pod.status.pod_ip))):
        outcome = f"fails: {failure.splitlines()[0]}" if failure else "has not succeeded yet"
        outcome += f", and allows {allowed_s(probe)} s for the start" if kind != "readiness" else ""
        return symptom(
            "", f"{subject} {outcome}", remedy, field, error=failure if probe.exec or sockets.listening else ""
        )
    cause, ports = f"{subject} fails, and the pod {fault.text}", [port for _, port in listeners.open_ports(sockets)]
    result = replace(wrong("", cause, fault.remedy or remedy, field), error=listeners.addresses(sockets))
    if fault.remedy:
        return result
    if isinstance(name := _port(probe), str):
        result = replace(result, fields=(field, Field.of(pod, container, f"ports[{name}].containerPort")))
    expected = {port.container_port for port in container.ports} | {
        listeners.target_port(pod, port)
        for service in view.list(Service, pod.namespace)
        if listeners.selects(service, pod)
        for port in service.spec.ports
    }
    # The port may open later, or the open port may be a sidecar's.
    if number in expected or len(ports) != 1 or (len(pod.spec.containers) > 1 and ports[0] not in expected):
        return replace(result, is_symptom=True)
    patch = {
        f"{name}Probe": {
            "httpGet" if other.http_get else "tcpSocket" if other.tcp_socket else "grpc": {"port": ports[0]}
        }
        for name in KINDS
        if (other := probe_of(container, name)) and _port(other) == number
    }
    return wrong(
        "", cause, fix_container(f"change the probe's port to {ports[0]}", workload, pod, container, **patch), field
    )


def _tcp_sockets(view: View, pod: Pod, container: Container, probe: Probe) -> Sockets:
    """The pod's TCP sockets. Empty if they are unknown, or if the probe connects to another host."""
    handler, number = probe.http_get or probe.tcp_socket, _port_number(container, probe)
    if not number or pod.finished or (handler is not None and handler.host):
        return Sockets()
    (reply,) = view.nodes.sockets([pod], lambda _pod: [number])
    if not isinstance(reply, Sockets):
        return Sockets()
    return Sockets(tuple(socket for socket in reply.listening if socket.protocol == "TCP"), reply.outcomes)


def _port_number(container: Container, probe: Probe) -> int:
    """Resolve a probe's port to a number, or return 0 if it has none."""
    port = _port(probe)
    if isinstance(port, int):
        return port
    return next((declared.container_port for declared in container.ports if declared.name == port), 0)


def allowed_s(probe: Probe) -> int:
    """How long a probe may fail after the start before that has an effect."""
    return probe.initial_delay_seconds + probe.period_seconds * probe.failure_threshold


def _action(probe: Probe) -> str:
    """Describe a probe's action: "GET /healthz on port 80"."""
    if probe.http_get is not None:
        return f"GET {probe.http_get.path} on port {probe.http_get.port}"
    if probe.tcp_socket is not None:
        return f"TCP connection to port {probe.tcp_socket.port}"
    if probe.grpc is not None:
        return f"gRPC health check on port {probe.grpc.port}"
    return f"`{' '.join(probe.exec.command)}`" if probe.exec is not None else ""


def _port(probe: Probe) -> int | str | None:
    """Return a probe's port, or None for an exec probe."""
    handler = probe.http_get or probe.tcp_socket or probe.grpc
    return handler.port if handler is not None else None
