"""Explains a failing readiness, liveness or startup probe."""

from __future__ import annotations

import re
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

MAX_FAILURE_LENGTH: Final = 120  # characters; the reason is at the end
# The parts of a probe that can cause each of the kubelet's failure messages. {} is the probe's action.
SUSPECTS: Final = {
    "^$": ["initialDelaySeconds", "successThreshold", "periodSeconds", "{}"],
    "^connection refused": ["{}.port", "{}.host"],
    "statuscode": ["{}.path", "{}.httpHeaders"],
    "timed out|deadline": ["{}", "timeoutSeconds"],
}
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
    subject = f"the {kind} probe of container {container.name}"
    handler = "exec.command" if probe.exec else _handler(probe)
    field, number = Field.of(pod, container, f"{kind}Probe.{handler}"), _port_number(container, probe)
    sockets = _tcp_sockets(view, pod, container, probe)
    remedy = Fix("check the container's log, or change the probe", workload)
    if not (failure and sockets.listening and (fault := listeners.fault(sockets, "TCP", number, pod.status.pod_ip))):
        outcome = f"fails: {failure.splitlines()[0][-MAX_FAILURE_LENGTH:]}" if failure else "has not succeeded yet"
        is_down = "refused" in failure and not (probe.exec or sockets.listening)
        parts = next((parts for sign, parts in SUSPECTS.items() if re.search(sign, failure)), ["{}"])
        paths = [f"{kind}Probe.{part.format(handler)}" for part in parts]
        if is_down and kind != "readiness":  # the program may need more time
            outcome += f", and allows {allowed_s(probe)} s for the start"
            paths += (f"{kind}Probe.failureThreshold", f"{kind}Probe.periodSeconds")
        paths += ("args", "command", "image") if is_down else ()
        fields = (Field.of(pod, container, path)._replace(if_unset="timeout" in path) for path in paths)
        error = "" if is_down else failure
        error += f" {probe.http_get.path.strip('/')}" if error and probe.http_get else ""
        return symptom("", f"{subject} {outcome}", remedy, *fields, error=error)
    cause, ports = f"{subject} fails, and the pod {fault.text}", [port for _, port in listeners.open_ports(sockets)]
    result = replace(wrong("", cause, fault.remedy or remedy, field), error=listeners.addresses(sockets))
    if fault.remedy:
        return replace(result, is_symptom=fault.remedy == listeners.HANGS)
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
        f"{name}Probe": {_handler(other): {"port": ports[0]}}
        for name in KINDS
        if (other := probe_of(container, name)) and _port(other) == number
    }
    return replace(
        result, remedy=fix_container(f"change the probe's port to {ports[0]}", workload, pod, container, **patch)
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


def _handler(probe: Probe) -> str:
    return "httpGet" if probe.http_get else "tcpSocket" if probe.tcp_socket else "grpc" if probe.grpc else "exec"


def _port(probe: Probe) -> int | str | None:
    """Return a probe's port, or None for an exec probe."""
    handler = probe.http_get or probe.tcp_socket or probe.grpc
    return handler.port if handler is not None else None
