"""Explains why a Service is unreachable: no matching pods, no ready pods, a wrong port, or a NetworkPolicy."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Sequence
from typing import Any, Final

from msgspec.structs import replace

from steersman.answers import Finding
from steersman.document import Document
from steersman.selectors import from_labels
from steersman.types import EndpointSlice, Pod, Service
from steersman.types.core import ServicePort
from steersman_common.network.ipfamilies import IPV6, Family, families_of
from steersman_common.network.virtualaddresses import is_virtual, without_placeholder
from steersman_common.pods import stopping
from steersman_common.wellknown import SERVICE_NAME_LABEL, SLICE_MANAGED_BY
from steersman_control.controllers.network.endpoints import API
from steersman_control.insight.health import Reason, relations
from steersman_control.insight.health.labelindex import LabelIndex
from steersman_control.insight.health.relations import selected_pods, services_of
from steersman_control.insight.health.services import (
    CLUSTER_DNS,
    address_of,
    of_backend,
    of_service,
    port_of,
    without_ipv6,
)
from steersman_control.insight.health.sleep import waiting_autoscaler
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause, quoted
from steersman_control.insight.why.clues import graph
from steersman_control.insight.why.cluster.view import View, cluster_of, per_view
from steersman_control.insight.why.explanation import (
    Explanation,
    Field,
    Grade,
    context,
    label,
    listed,
    note,
    several,
    symptom,
    waiting,
    wrong,
)
from steersman_control.insight.why.fixes import Fix, advise, advise_check, fix_spec, scale_up
from steersman_control.insight.why.observe.network import connections, loadbalancers, selectors
from steersman_control.insight.why.observe.nodes import podnetwork
from steersman_control.insight.why.observe.objects import missing
from steersman_control.insight.why.observe.pods import listeners, pods
from steersman_control.insight.why.ranking import strongest, with_others
from steersman_control.transport.questions import Unchecked

UNREACHABLE: Final = "is unreachable"
IS_ASLEEP: Final = "is asleep"
WORKLOAD_KINDS: Final = ("Deployment", "StatefulSet", "DaemonSet", "ReplicaSet")
MAX_SERVICES: Final = 3  # the most Services that are checked per pod or workload


def examine(view: View, service: Service, only_port: str = "") -> Iterator[Explanation]:
    """Explain whether a Service is reachable. `only_port` limits the check to one port, by number or name."""
    service = without_placeholder(service)
    spec = service.spec
    if spec.type == "ExternalName":
        yield Explanation(grade=Grade.FINE, state=f"is a DNS alias for {spec.external_name}, which was not checked")
        return
    ports = [port for port in spec.ports if only_port in ("", str(port.port), port.name)]
    if not spec.selector:
        yield _without_selector(view, service, ports)
        yield from loadbalancers.examine(view, service)
        return
    if not view.may_list(Pod, service.namespace):
        cause = Cause("hidden", "you may not list pods in namespace {namespace}", namespace=service.namespace)
        yield Explanation(grade=Grade.PAST, state="was not checked", cause=cause, undecided=True)
        return
    ready = endpoints(view, service)
    if not ready:
        health = of_service(service, cluster_of(view))
        problem = without_endpoints(view, service)
        yield problem if problem.if_needed else problem.within(health)
        running = selected_pods(service, cluster_of(view))
        yield from (fault.within(health) for fault in podnetwork.of_pods(view, running, UNREACHABLE))
        return
    yield from podnetwork.of_pods(view, ready, "may be unreachable", partial=True)
    verdicts = [_of_port(view, service, port, ready) for port in ports[: listeners.MAX_PORTS]]
    faults = [verdict for verdict in verdicts if verdict.grade is not Grade.FINE]
    # A headless Service's ports may be placeholders, and a chart may declare a port for a feature that is turned off.
    is_spare = service.headless or len(faults) < len(verdicts)
    for fault in faults:
        is_harmless = fault.undecided or (is_spare and _is_unused(view, service, fault))
        yield dataclasses.replace(fault, grade=Grade.NOTE) if is_harmless else fault
    if not any(fault.grade is Grade.WRONG for fault in faults):
        yield from connections.blocked(view, ports, ready)
        yield from loadbalancers.examine(view, service)
    if lacking := without_ipv6(service, cluster_of(view)):
        yield without_address(lacking, IPV6, f"{UNREACHABLE} over IPv6")
    elif not (service.headless or faults) and len(families_of(service)) > 1:
        yield from _over_ipv6(view, service, ports, ready)
    unchecked = any(verdict.undecided for verdict in verdicts)
    backends = {} if service.headless or faults else view.nodes.backends(service, ready[0].spec.node_name)
    if unrouted := _unrouted(ports, backends):
        cause = Cause(
            "awaiting-endpoint",
            "node {node} has no endpoint for its port {port} yet",
            node=ready[0].spec.node_name,
            port=unrouted.port,
        )
        remedy = advise("if this persists, check the control plane", "steer cluster status")
        yield waiting(UNREACHABLE, cause, remedy)
        return
    verb = "routes to" if isinstance(backends, dict) and backends else "selects"
    yield Explanation(
        grade=Grade.FINE,
        state=f"{verb} {several(len(ready), 'ready pod')}{', whose ports were not checked' if unchecked else ''}",
        findings=(
            Finding(text=f"pods: {listed(pod.name for pod in ready)}"),
            *([backends.finding("routing")] if isinstance(backends, Unchecked) else ()),
            *(finding for verdict in verdicts for finding in verdict.findings),
        ),
    )


def _over_ipv6(
    view: View, service: Service, ports: Sequence[ServicePort], ready: Sequence[Pod]
) -> Iterator[Explanation]:
    """Explain pods that answer a dual-stack Service only over IPv4."""
    reachable = [with_address(pod, IPV6) for pod in ready if address_of(pod, IPV6)]
    for port in ports[: listeners.MAX_PORTS]:
        if (verdict := _of_port(view, service, port, reachable)).grade is Grade.WRONG:
            yield dataclasses.replace(verdict, grade=Grade.DEGRADED, state=f"{verdict.state} over IPv6")


def _is_unused(view: View, service: Service, fault: Explanation) -> bool:
    """Whether a closed port is harmless. It is not if the pod listens on a port that the Service does not reach."""
    if service.headless or fault.pod is None:
        return True
    targets = sorted({listeners.target_port(fault.pod, port) for port in service.spec.ports} - {0})
    (reply,) = view.nodes.sockets([fault.pod], lambda _pod: targets)
    return isinstance(reply, Unchecked) or (
        not fault.origin and all(port in targets for _, port in listeners.open_ports(reply))
    )


def with_address(pod: Pod, family: Family) -> Pod:
    """Return a pod whose `podIP` is its address of a family, or empty."""
    return replace(pod, status=replace(pod.status, pod_ip=address_of(pod, family)))


def without_address(pod: Pod, family: Family, state: str) -> Explanation:
    """Explain that a pod has no address of a Service's family."""
    cause = Cause("no-address-of-family", "pod {pod} has no {family} address", pod=pod.name, family=family.name)
    return wrong(
        state,
        cause,
        f"give node {pod.spec.node_name} such an address, because the pod uses the host's network"
        if pod.spec.host_network
        else "recreate the pod if it is older than `steer cluster enable-ipv6`, or else check its node",
    )


def _unrouted(ports: Sequence[ServicePort], backends: dict[str, int] | Unchecked) -> ServicePort | None:
    """The first port for which a node's Service proxy has no endpoint."""
    return next((port for port in ports if isinstance(backends, dict) and backends.get(port.name) == 0), None)


def _of_port(
    view: View, service: Service, port: ServicePort, ready: Sequence[Pod], *, connect: bool = True
) -> Explanation:
    """Check one port of a Service. A pod's fault is attributed to its workload, or to a selector that is too broad."""
    verdict = listeners.of_port(view, service, port, ready, connect=connect)
    faulty = next((pod for pod in ready if Ref.of(pod) == verdict.origin), None)
    if faulty is None:
        return verdict
    workload = pods.workload_of(view, faulty)
    others = [
        pod
        for pod in ready
        if pod.metadata.labels != faulty.metadata.labels and pods.workload_of(view, pod) != workload
    ]
    if others and listeners.of_port(view, service, port, others, connect=connect).grade is Grade.FINE:
        cause = Cause(
            "selector-too-broad",
            "the selector of Service {service} also matches {workload}, which does not serve its port {port}",
            service=service.name,
            workload=workload,
            port=port.port,
        )
        remedy = fix_spec(f"narrow the selector, unless {workload} should serve this port too", service)
        broad = wrong(verdict.state, cause, remedy, Field("spec.selector", "Service", service.name))
        origin = Ref.of(service)
        return dataclasses.replace(broad, origin=origin, pod=faulty, details=(context(verdict.cause),))
    return dataclasses.replace(verdict, origin=pods.workload_ref(view, faulty))


def endpoints(view: View, service: Service) -> list[Pod]:
    """The pods that receive a Service's traffic."""
    return relations.endpoints(service, cluster_of(view))


def usable_from(service: Service, client: Pod, servers: Sequence[Pod]) -> Sequence[Pod]:
    """The endpoints to which a client's node sends its connections."""
    is_local = service.spec.internal_traffic_policy == "Local" and not service.headless
    return [pod for pod in servers if not is_local or pod.spec.node_name == client.spec.node_name]


def no_local_endpoint(service: Service, client: Pod) -> Explanation:
    cause = Cause(
        "no-local-endpoint",
        "its internalTrafficPolicy is Local, and node {node} runs none of its ready pods",
        node=client.spec.node_name,
    )
    text = "set internalTrafficPolicy to Cluster, or run a pod there"
    return wrong(UNREACHABLE, cause, fix_spec(text, service, internalTrafficPolicy="Cluster"))


def without_endpoints(view: View, service: Service) -> Explanation:
    """Why a Service with a selector has no endpoints."""
    running = selected_pods(service, cluster_of(view))
    if not running:
        return _no_matching_pods(view, service)
    if all(map(stopping.is_stopped, running)):
        return dataclasses.replace(pods.stopped(), state="has no running pods")
    reason = Cause("no-ready-pods", "none of its {pods} is ready", pods=several(len(running), "pod"))
    problem = pods.worst_of_unready(view, running)
    if problem is None:
        return waiting(UNREACHABLE, reason)
    ports = (listeners.of_port(view, service, port, running, connect=False) for port in service.spec.ports[:1])
    if problem.grade is Grade.WRONG:  # a program that is still starting may open its port later
        problem = with_others(problem, (verdict for verdict in ports if not verdict.is_symptom))
    return problem.behind(UNREACHABLE, Finding(text=str(reason)))


def of_workload(view: View, document: dict[str, Any]) -> Iterator[Explanation]:
    """Whether the ready pods of a workload, or a ready pod, accept connections. Nothing for other kinds."""
    if document["kind"] == "Pod":
        state = "is marked as ready, but is unreachable"
    elif document["kind"] in WORKLOAD_KINDS:
        state = "has pods that are marked as ready, but are unreachable"
    else:
        return
    yield from _of_ready_pods(
        view, [pod for pod in pods.members(view, document) if pod.ready and not pod.deleting], state
    )


def _of_ready_pods(view: View, ready: Sequence[Pod], state: str) -> Iterator[Explanation]:
    """Pods that count as ready, but do not listen where their Services send traffic, or on their declared ports."""
    if not ready:
        return
    selecting = [
        service for service in services_of(ready[0], cluster_of(view)) if not (service.headless or is_virtual(service))
    ]
    for service in selecting[:MAX_SERVICES]:
        ports = [port for port in service.spec.ports[: listeners.MAX_PORTS] if listeners.target_port(ready[0], port)]
        verdicts = [_of_port(view, service, port, ready, connect=False) for port in ports]
        if verdicts and all(verdict.grade is Grade.WRONG for verdict in verdicts):
            yield dataclasses.replace(
                verdicts[0],
                state=f"{state} through Service {service.name}",
                origin=verdicts[0].origin or Ref.of(service),
            )
            return
    yield from listeners.of_declared_ports(view, ready, state)


def _without_selector(view: View, service: Service, ports: Sequence[ServicePort]) -> Explanation:
    """Explain a Service whose endpoints are managed manually, or by the cluster."""
    if (service.namespace, service.name) == CLUSTER_DNS:
        return Explanation(grade=Grade.FINE, state="needs no endpoints, because each node answers DNS queries itself")
    if not view.may_list(EndpointSlice, service.namespace):
        cause = Cause("hidden", "you may not list EndpointSlices in namespace {namespace}", namespace=service.namespace)
        return Explanation(grade=Grade.PAST, state="was not checked", cause=cause, undecided=True)
    slices = view.list(EndpointSlice, service.namespace, from_labels({SERVICE_NAME_LABEL: service.name}))
    count = sum(len(endpoint_slice.endpoints) for endpoint_slice in slices)
    managers = {part.metadata.labels.get(SLICE_MANAGED_BY) for part in slices}
    is_built_in = (service.namespace, service.name) == API or "steersman.io" in managers
    backends = view.nodes.backends(service) if count and not service.headless else {}
    port = _unrouted(ports, backends)
    if is_built_in and (port or not count):
        cause = Cause("no-endpoints", "it has no ready endpoint")
        outage = symptom(UNREACHABLE, cause, advise("check the cluster", "steer cluster status"))
        return dataclasses.replace(outage, if_needed=not count)
    if not count:
        selector = Field("spec.selector", "Service", service.name, if_unset=True)
        remedy = advise(
            "set a selector", "steer set selector service {} KEY=VALUE", service.name, namespace=service.namespace
        )
        cause = Cause("no-endpoints", "it has no selector and no endpoints")
        return dataclasses.replace(wrong(UNREACHABLE, cause, remedy, selector), if_needed=True)
    if port:
        cause = Cause(
            "no-endpoint-for-port",
            'no ready endpoint has the port "{port}"/{protocol}',
            port=port.name,
            protocol=port.protocol,
        )
        return wrong(
            f"refuses connections on port {port.port}",
            cause,
            "use the Service's port name, protocol and IP family in the endpoints, and mark them as ready",
            Field("ports", "EndpointSlice", slices[0].name),
        )
    findings = (backends.finding("routing"),) if isinstance(backends, Unchecked) else ()
    if is_built_in:
        return Explanation(
            grade=Grade.FINE, state=f"is built in, and has {several(count, 'endpoint')}", findings=findings
        )
    state = f"has {several(count, 'manually managed endpoint')}, and no connection was tested"
    return Explanation(grade=Grade.FINE, state=state, findings=findings, undecided=True)


@per_view
def _by_pod_labels(view: View, kind: str, namespace: str) -> LabelIndex[Document]:
    return LabelIndex(
        (workload["spec"].get("template", {}).get("metadata", {}).get("labels") or {}, workload)
        for workload in view.list(kind, namespace)
    )


def _no_matching_pods(view: View, service: Service) -> Explanation:
    """Explain a selector that matches no pod: a workload without pods, a typo, or pods in another namespace."""
    health = of_service(service, cluster_of(view))
    if health.reason is Reason.ASLEEP and health.origin is not None:
        return _asleep(view, health.origin)
    match_labels = service.spec.selector
    text = selectors.labels_text(match_labels)
    for kind in WORKLOAD_KINDS:
        for workload in _by_pod_labels(view, kind, service.namespace).with_all(match_labels):
            name = workload["metadata"]["name"]
            ref = Ref(kind, service.namespace, name)
            target = label(kind, name)
            if workload["spec"].get("replicas") == 0:
                parked = note(
                    UNREACHABLE,
                    Cause(
                        "scaled-to-zero",
                        "{kind} {name}, which creates the pods with the labels {selector}, is scaled to 0",
                        kind=kind,
                        name=name,
                        selector=text,
                    ),
                    scale_up(target, service.namespace),
                    Field("spec.replicas", kind, name),
                )
                return dataclasses.replace(parked, origin=ref)
            remedy = advise_check("find out why", "steer why {}", target, namespace=service.namespace)
            idle = symptom(
                UNREACHABLE,
                Cause(
                    "no-running-pods",
                    "{kind} {name}, which creates the pods with the labels {selector}, has no running pods",
                    kind=kind,
                    name=name,
                    selector=text,
                ).about(ref),
                remedy,
            )
            idle = dataclasses.replace(idle, origin=ref)
            return with_others(idle, _undeclared_ports(view, service, workload))
    if health.reason is Reason.STOPPED:
        return Explanation(grade=Grade.PAST, state="has no pods", cause=quoted("stopped", health.message))
    problem = selectors.unmatched(view, service)
    if labels := selectors.meant(view, service):
        return with_others(problem, examine(view, replace(service, spec=replace(service.spec, selector=labels))))
    return problem


def _asleep(view: View, workload: Ref) -> Explanation:
    autoscaler = waiting_autoscaler(workload, cluster_of(view))
    cause = Cause(
        "scaled-to-zero",
        "autoscaler {autoscaler} has scaled {kind} {name} to 0 until there is load",
        autoscaler=autoscaler,
        kind=workload.kind,
        name=workload.name,
    )
    advice = "wait, because its autoscaler starts it when there is load, or set minReplicas to 1"
    fix = Fix(advice, label("hpa", autoscaler), namespace=workload.namespace)
    return dataclasses.replace(note(IS_ASLEEP, cause, fix), origin=workload)


def is_asleep(view: View, namespace: str, name: str) -> bool:
    """Whether a Service has no pods, because an autoscaler has scaled its workload to zero."""
    return of_backend(namespace, name, "", cluster_of(view)).reason is Reason.ASLEEP


def _undeclared_ports(view: View, service: Service, workload: dict[str, Any]) -> Iterator[Explanation]:
    """Explain a Service that would reach no port of a workload's pods, even if they existed."""
    template = workload["spec"]["template"]
    pod = Pod.from_dict({"metadata": {"namespace": service.namespace}, "spec": template["spec"]})
    if not service.headless and not any(listeners.target_port(pod, port) for port in service.spec.ports):
        for port in service.spec.ports[:1]:
            yield listeners.of_port(view, service, port, [pod], connect=False)


def backend_problem(view: View, namespace: str, name: str, port: str = "") -> Explanation | None:
    """Return the first problem of a Service that is used as a backend, or None if none is known."""
    service = view.get(Service, namespace, name)
    if service is None:
        if not view.is_missing(Service, namespace, name):
            return None
        absent = wrong(UNREACHABLE, missing.absence(view, "Service", namespace, name), "create it, or correct the name")
        meant = missing.meant(view, graph.key(view, "Service", namespace, name))
        behind = backend_problem(view, namespace, meant, port) if meant else None
        return with_others(absent, filter(None, [behind]))
    if port and port_of(service, port) is None and service.spec.type != "ExternalName":
        numbers = [str(entry.port) for entry in service.spec.ports]
        cause = Cause(
            "service-lacks-port",
            "{object} has no port {port} (it has {ports})",
            object=Ref.of(service),
            port=port,
            ports=listed(numbers),
        )
        lacking = wrong(
            UNREACHABLE,
            cause,
            f"use port {listed(numbers, conjunction='or')} instead, or add port {port} to Service {name}",
            Field("spec.ports", "Service", name),
        )
        return with_others(lacking, filter(None, [backend_problem(view, namespace, name)]))
    if service.spec.type == "LoadBalancer":  # this traffic bypasses the load balancer
        service = replace(service, spec=replace(service.spec, type="ClusterIP"))
    service = replace(service, spec=replace(service.spec, ip_families=service.spec.ip_families[:1]))  # as proxies do
    faults = (fault for fault in examine(view, service, port) if fault.grade < Grade.PAST)
    return strongest(dataclasses.replace(fault, if_needed=False).about(Ref.of(service)) for fault in faults)
