"""Compares the ports that should be open in pods with the sockets that their nodes see."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from functools import partial
from ipaddress import ip_address
from typing import Final, NamedTuple

from steersman.answers import Finding
from steersman.types import Pod, Service
from steersman.types.core import Container, ContainerPort, ServicePort
from steersman_common.network import targetports
from steersman_common.network.ipfamilies import IPV6, family_of
from steersman_common.nodes.inspections import Outcome, Sockets
from steersman_common.pods.compose import COMPOSE_PROJECT, HOSTS_SUFFIX
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.clues import spelling
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Field, Grade, listed, note, several
from steersman_control.insight.why.fixes import Fix, Remedy, advise_check, fix_spec
from steersman_control.transport.questions import Unchecked

MAX_PODS: Final = 10  # the most pods that are checked per Service or workload
MAX_PORTS: Final = 8  # the most ports that are checked per Service or pod

DNS_PORT: Final = 53
BIND_ERROR: Final = re.compile(r"[Aa]ddress (?:already )?in use|EADDRINUSE")
# The first alternatives skip a time of day, a line of a source file, a process ID and an IPv6 address.
_BOUND_PORT: Final = re.compile(
    r"\d\d:\d\d:\d\d|\.(?:go|py|js|c|cc|rs|java):\d+| \d+#\d+|::1\b|(?:port |', |[:#])(\d{1,5})\b"
)
PROTOCOLS: Final = ("TCP", "UDP")  # nodes list the sockets of these protocols only


class Fault(NamedTuple):
    """A problem with a pod's port. Its cause continues a sentence that starts with "pod NAME"."""

    cause: Cause
    remedy: Remedy = ""


def declared_ports(pod: Pod) -> Iterator[ContainerPort]:
    sidecars = (container for container in pod.spec.init_containers if container.restart_policy == "Always")
    for container in (*sidecars, *pod.spec.containers):
        yield from container.ports


def addresses(sockets: Sockets) -> str:
    """The addresses and ports that a program chose, which one of its settings may have."""
    return " ".join(f"{socket.address} {socket.port}" for socket in sockets.listening).replace("0.0.0.0 ", "")


def target_port(pod: Pod, port: ServicePort) -> int:
    """Return the port that the pod's endpoint has, or 0 if the pod has no port with that name and protocol."""
    return targetports.target_port(port, pod) or 0


def fault(sockets: Sockets, protocol: str, number: int, pod_ip: str = "") -> Fault | None:
    """Return why a pod does not accept connections on a port, or None if its sockets show no problem."""
    outcome = sockets.outcomes.get(number) if protocol == "TCP" else None
    on_port = [socket for socket in sockets.listening if socket.port == number]
    addresses = [socket.address for socket in on_port if socket.protocol == protocol]
    if family_of(pod_ip) is IPV6 and addresses and not IPV6.select(addresses):  # `outcome` may be that of IPv4
        cause = Cause(
            "listens-on-ipv4-only",
            "listens on port {port} only for IPv4 ({address})",
            port=number,
            address=addresses[0],
        )
        return Fault(cause, "configure the application to listen on ::")
    if outcome is Outcome.CONNECTED:
        return None
    if on_port and not addresses:
        cause = Cause(
            "wrong-protocol",
            "does not listen on {protocol} port {port}, but on {other_protocol} port {port}",
            protocol=protocol,
            port=number,
            other_protocol=on_port[0].protocol,
        )
        return Fault(cause)
    if not addresses:
        others = sorted({socket.port for socket in sockets.listening if socket.protocol == protocol})
        closed = Cause("port-closed", "does not listen on port {port}", port=number)
        if others:
            closed = closed.wrapped("{cause} (it listens on {ports})", ports=listed(map(str, others)))
        return Fault(closed)
    wildcard = family_of(pod_ip).unspecified
    bind = f"configure the application to listen on {wildcard}"
    if all(ip_address(address).is_loopback for address in addresses):
        cause = Cause(
            "listens-on-localhost",
            "listens on port {port} only on localhost ({address})",
            port=number,
            address=addresses[0],
        )
        return Fault(cause, bind)
    if outcome is None:
        return None
    if outcome is Outcome.REFUSED and wildcard not in addresses:
        cause = Cause(
            "listens-on-other-address",
            "listens on port {port} only on {addresses}, and refuses its own address",
            port=number,
            addresses=listed(addresses),
        )
        return Fault(cause, bind)
    remedy = "check whether the application hangs, and whether the pod has firewall rules of its own"
    cause = Cause(
        "port-hangs",
        "listens on port {port}, but accepts no connections from its own node ({outcome})",
        port=number,
        outcome=outcome,
    )
    return Fault(cause, remedy)


def of_port(
    view: View,
    service: Service,
    port: ServicePort,
    pods: Sequence[Pod],
    *,
    connect: bool = True,
    unreachable: str = "is unreachable",
) -> Explanation:
    """Explain whether the pods listen on a Service's target port. On success, a finding describes the check."""
    target = port.target_port or port.port
    step = f"port {port.port} -> {target}"
    declared = dict.fromkeys(declared for pod in pods for declared in declared_ports(pod))
    names = listed(f"{entry.name}={entry.container_port}".removeprefix("=") for entry in declared)
    state = unreachable if len(service.spec.ports) == 1 else f"{unreachable} on port {port.port}"
    fields: tuple[Field, ...] = (Field(f"spec.ports[{port.name or port.port}].targetPort", "Service", service.name),)
    backends = [pod for pod in pods if target_port(pod, port)]
    if not backends:
        other = next((entry.protocol for entry in declared if entry.name == target), "")
        protocol = f" with the protocol {port.protocol}, but {other}" if other else ""
        cause = Cause(
            "target-port-not-declared",
            "{object}'s targetPort {target_port} is not a named port of its pods{with_protocol} (they declare {declared})",
            object=Ref.of(service),
            target_port=target,
            with_protocol=protocol,
            declared=names,
        )
        return Explanation(
            grade=Grade.WRONG,
            state=state,
            cause=cause,
            remedy=_retarget(service, port, {(entry.protocol, entry.container_port) for entry in declared}, pods[0]),
            pod=pods[0],
            fields=(*fields, *(Field.of(pods[0], container, "ports") for container in pods[0].spec.containers)),
        )
    asked = backends[:MAX_PODS]
    replies = view.nodes.sockets(asked, partial(_ports_behind, service, port), connect=connect)
    if port.protocol not in PROTOCOLS:
        replies = [Unchecked(f"nodes do not list {port.protocol} sockets")] * len(asked)
    answered = [(pod, reply) for pod, reply in zip(asked, replies, strict=True) if isinstance(reply, Sockets)]
    findings = [
        reply.finding(step) for reply in dict.fromkeys(reply for reply in replies if isinstance(reply, Unchecked))
    ]
    faults = [
        (pod, problem)
        for pod, reply in answered
        if (problem := fault(reply, port.protocol, target_port(pod, port), pod.status.pod_ip))
    ]
    if faults:
        pod, problem = faults[0]
        sockets = next(reply for other, reply in answered if other is pod)
        if isinstance(target, str):  # the number comes from the pod
            fields = (*(Field.of(pod, each, f"ports[{target}].containerPort") for each in pod.spec.containers), *fields)
        in_all = len(faults) == len(answered)
        command = (Field.of(pod, pod.spec.containers[0], path) for path in ("command", "args", "image"))
        selector = Field("spec.selector", "Service", service.name)
        is_down = _may_be_down(pod, target_port(pod, port), sockets)
        cause = problem.cause.wrapped(
            "{object}'s port {port} routes to port {target_port}, and pod {pod} {cause}",
            object=Ref.of(service),
            port=port.port,
            target_port=target,
            pod=pod.name,
        )
        return Explanation(
            grade=Grade.WRONG,
            state=state if in_all else f"fails for {len(faults)} of {several(len(answered), 'checked pod')}",
            cause=cause,
            remedy=problem.remedy
            or (
                _retarget(service, port, {entry for _, reply in answered for entry in open_ports(reply)}, pod)
                if in_all and not is_down
                else advise_check("check its log", "steer logs {}", pod.name, namespace=pod.namespace)
            ),
            findings=(*(Finding(text=f"pod {pod.name} {problem.cause}") for pod, problem in faults[1:]), *findings),
            pod=pod,
            fields=() if problem.remedy else (*command, *fields) if is_down else (*fields, selector),
            error=addresses(sockets),
            is_symptom=problem.cause.code == "port-hangs" or (is_down and not problem.remedy),
            origin=Ref.of(pod) if problem.remedy or not in_all else None,  # otherwise the Service is at fault
        )
    if answered:
        count = f"{len(answered)} of {several(len(backends), 'pod')}"
        findings.insert(0, Finding(text=f"{step}: checked {count}, and each listens"))
    elif declared and isinstance(target, int) and all(entry.container_port != target for entry in declared):
        cause = Cause(
            "target-port-not-declared",
            "{object}'s port {port} routes to port {target_port}, but its pods declare {declared}",
            object=Ref.of(service),
            port=port.port,
            target_port=target,
            declared=names,
        )
        return Explanation(
            grade=Grade.WAITING,
            state="is probably unreachable",
            cause=cause,
            remedy=fix_spec(f"if nothing listens on {target}, correct {_setting(service)}", service),
            findings=tuple(findings),
            undecided=True,
        )
    return Explanation(grade=Grade.FINE, state=state, findings=tuple(findings), undecided=len(answered) < len(asked))


def _may_be_down(pod: Pod, number: int, sockets: Sockets) -> bool:
    """Whether a closed port may be the right one, because the open ports may be a sidecar's, or have other purposes."""
    declared = {entry.container_port for entry in declared_ports(pod)}
    are_others = {socket.port for socket in sockets.listening} <= declared - {number}
    return not sockets.listening or (number in declared and (len(pod.spec.containers) > 1 or are_others))


def open_ports(sockets: Sockets) -> set[tuple[str, int]]:
    """The protocols and ports that other pods can reach."""
    return {
        (socket.protocol, socket.port) for socket in sockets.listening if not ip_address(socket.address).is_loopback
    }


def _retarget(service: Service, port: ServicePort, candidates: set[tuple[str, int]], pod: Pod) -> Fix:
    """Offer a patch for a typo in a port's name, or if only one port of the pods is left for this one."""
    others = [other for other in service.spec.ports if other != port]
    taken = {(other.protocol, target_port(pod, other)) for other in others}
    names = [entry.name for entry in declared_ports(pod) if entry.protocol == port.protocol]

    def fix(text: str, **fields: object) -> Fix:
        ports = [entry.to_dict() | (fields if entry == port else {}) for entry in service.spec.ports]
        return fix_spec(text, service, ports=[{"$patch": "replace"}, *ports])

    if isinstance(port.target_port, str) and (name := spelling.meant(port.target_port, names)):
        return fix(f"set targetPort to {name}", targetPort=name)
    if taken <= candidates and len(candidates - taken) == 1:
        ((protocol, number),) = candidates - taken
        if protocol == port.protocol:
            return fix(f"set {_setting(service)} to {number}", targetPort=number)
        if number == port.target_port:
            return fix(f"set the protocol to {protocol}", protocol=protocol)
    if COMPOSE_PROJECT in service.metadata.labels:
        return fix_spec(f"set {_setting(service)} to one that it listens on", service)
    return fix_spec("set targetPort and protocol to a port that the pods listen on", service)


def _setting(service: Service) -> str:
    """Name the target port as the Service's author knows it."""
    if COMPOSE_PROJECT not in service.metadata.labels:
        return "targetPort"
    if service.spec.cluster_ip == "None":
        return "the container's port in `ports` or `expose`"
    return f"the container's port in `{'x-ports' if service.name.endswith(HOSTS_SUFFIX) else 'ports'}`"


def _ports_behind(service: Service, port: ServicePort, pod: Pod) -> list[int]:
    """Return the target ports of `port` and of the Service's first ports, so that one query covers them all."""
    return sorted({target_port(pod, each) for each in (*service.spec.ports[:MAX_PORTS], port)} - {0})


def of_declared_ports(view: View, pods: Sequence[Pod], state: str) -> Iterator[Explanation]:
    """Explain a ready pod that listens on none of its declared ports. A single unused port is not a fault."""
    declaring = [pod for pod in pods if _checkable(pod)][:MAX_PODS]
    replies = view.nodes.sockets(declaring, lambda pod: [port.container_port for port in _checkable(pod)])
    for pod, reply in zip(declaring, replies, strict=True):
        if isinstance(reply, Unchecked):
            continue
        faults = [fault(reply, port.protocol, port.container_port, pod.status.pod_ip) for port in _checkable(pod)]
        if all(faults) and (problem := faults[0]) is not None:
            remedy = problem.remedy or "check its log and its containerPort, and add a readiness probe"
            yield note(state, problem.cause.wrapped("pod {pod} {cause}", pod=pod.name), remedy)
            return


def _checkable(pod: Pod) -> list[ContainerPort]:
    return [port for port in declared_ports(pod) if port.protocol in PROTOCOLS][:MAX_PORTS]


def taken_port(view: View, pod: Pod, container: Container, undeclared: Sequence[int] = ()) -> Fault | None:
    """Find a port of a container that another container or program uses. The fault's cause is a complete clause."""
    ports = [("TCP", port) for port in undeclared] or [(port.protocol, port.container_port) for port in container.ports]
    declared = ports[:MAX_PORTS]
    is_shared = pod.spec.host_network or len(pod.spec.containers + pod.spec.init_containers) > 1
    if not (declared and is_shared) or pod.finished:
        return None
    (reply,) = view.nodes.sockets([pod], lambda _pod: [number for _, number in declared], owners=True)
    if isinstance(reply, Sockets):
        for socket in reply.listening:
            if (socket.protocol, socket.port) not in declared:
                continue
            if socket.container not in ("", container.name):
                cause = Cause(
                    "port-in-use",
                    "its port {port} is in use by container {container} of the same pod",
                    port=socket.port,
                    container=socket.container,
                )
                return Fault(cause, "give one of the containers another port, because they share the pod's network")
            if socket.is_cluster and socket.port == DNS_PORT:
                continue  # see `dns_port_conflict`
            if (socket.foreign or socket.is_cluster) and pod.spec.host_network:
                holder = "a server of the cluster" if socket.is_cluster else socket.program or "another program"
                text = Cause(
                    "port-in-use",
                    "its port {port} is in use on node {node} by {holder}",
                    port=socket.port,
                    node=pod.spec.node_name,
                    holder=holder,
                )
                return Fault(text, "choose another port, or remove hostNetwork")
    return None


def dns_port_conflict(view: View, pod: Pod, container: Container, log: Sequence[str]) -> Fault | None:
    """Find a conflict with the cluster's DNS server. That has only one address, so the log must show a failed bind."""
    is_declared = any(port.container_port == DNS_PORT for port in container.ports)
    named_ports = [set(_BOUND_PORT.findall(line)) - {""} for line in log if BIND_ERROR.search(line)]
    if not pod.spec.host_network or not any(str(DNS_PORT) in ports if ports else is_declared for ports in named_ports):
        return None
    (reply,) = view.nodes.sockets([pod], lambda _pod: [DNS_PORT], owners=True)
    if isinstance(reply, Sockets):
        for socket in reply.listening:
            if socket.is_cluster:
                cause = Cause(
                    "port-in-use",
                    "its port {port} is in use on node {node} by the cluster's DNS server, at {address}",
                    port=DNS_PORT,
                    node=pod.spec.node_name,
                    address=socket.address,
                )
                return Fault(
                    cause,
                    f"let the container listen only on the node's address {pod.status.host_ip}, or replace hostNetwork "
                    f"with hostPort: {DNS_PORT}",
                )
    return None
