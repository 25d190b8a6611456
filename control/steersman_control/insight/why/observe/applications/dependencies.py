"""Checks what a failing program needs: the Services that it names or looks up, its rights, and its values.

`failed-lookups` is a problem if the lookups continue after the pod's start-up, and the name nearly matches a Service,
belongs to a deleted Service, or exists in another namespace. Other failing lookups are a note, unless the pod also
keeps logging them as errors.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Final, NamedTuple

from steersman.answers import LogReference
from steersman.types import Pod, Service
from steersman.types.core import Container
from steersman_common.network.serviceselector import selects
from steersman_common.network.virtualaddresses import known_name
from steersman_common.nodes.inspections import PodLoad
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.clues import errors, graph, mentions
from steersman_control.insight.why.clues.entries import Level, entries
from steersman_control.insight.why.cluster.view import View, per_view
from steersman_control.insight.why.explanation import Explanation, Field, Grade, context, listed, note, wrong
from steersman_control.insight.why.fixes import in_namespace
from steersman_control.insight.why.observe.access import permissions
from steersman_control.insight.why.observe.applications import stale
from steersman_control.insight.why.observe.network import connections, hostnames, ports, services
from steersman_control.insight.why.observe.objects import configuration
from steersman_control.insight.why.observe.pods import pods
from steersman_control.insight.why.observe.pods.listeners import target_port
from steersman_control.insight.why.wording import prose

MAX_SERVICES: Final = 5  # the most addresses of one pod that are checked
MIN_FAILURES: Final = 3  # many programs try an optional name once or twice
# A list of peers often names pods that have not started yet, or that the StatefulSet may get later.
AWAITED_PEERS: Final = ("no-such-replica", "pods-start-in-order", "dns-name-awaits-readiness")
_CONNECTION: Final = re.compile(r"connect|refused|timed? ?out|reach|waiting for|^terminated$", re.IGNORECASE)
_AWAITED: Final = re.compile(r"[Ww]aiting for (?P<host>[a-z][a-z0-9-]{0,62}\.[a-z0-9.-]{0,200}[a-z0-9])")
_WAITED_FOR: Final = re.compile(r"[Ww]aiting for ([a-z]{1,63})\b")
_REPLY: Final = re.compile(r"\b[45]0\d\b|auth|password|login", re.IGNORECASE)  # a server has refused a request
_NUMBER: Final = re.compile(r"\d{1,64}")
ECHO_LENGTH: Final = 32  # characters at the end of a server's error; fewer could be the same by chance


class Source(NamedTuple):
    """The container behind a Service in which an error has arisen, and its own wording of it."""

    service: str
    pod: Pod
    container: Container
    error: str


def confirmed(view: View, pod: Pod, error: str) -> Iterator[Explanation]:
    """Yield the faults that a logged error names, and that the cluster confirms."""
    if (host := errors.unresolved_host(error)) and (fault := hostnames.unresolved(view, pod, host)):
        yield fault
    if (awaited := _AWAITED.search(error)) and (fault := hostnames.unpublished(view, pod, awaited["host"])):
        yield fault
    # Of the Services that exist, only a headless one loses its name together with its pods.
    headless = _headless_names(view, pod.namespace)
    if not headless.isdisjoint(host.split(".")) if host else _CONNECTION.search(prose(error)):
        named = addressed(view, pod, error)
        mentioned = {*named, *dict(graph.services_in(view, pod.namespace, error))}
        addresses = {address: field for address, field in _addresses(view, pod).items() if address[0] in mentioned}
        addresses = addresses or dict.fromkeys(named.items())
        yield from _unreachable(
            view, pod, {_with_port(view, *address, error): addresses[address] for address in addresses}
        )
    if denial := permissions.logged_denial(view, pod, error):
        yield denial
    yield from (wrong("", *reason) for reason in configuration.mistakes(view, pod, error) if error)


def addressed(view: View, pod: Pod, error: str) -> dict[graph.Key, str]:
    """Return the Services whose address is in an error, with their ports.

    A plain word counts only in the place of a host, because a Service can have the name "server" or "connection".
    """
    said = errors.words(error)
    hosts = {*errors.subjects(error), *_WAITED_FOR.findall(error), *(word for word in said if not word.isalpha())}
    names = {host.partition(".")[0] for host in hosts}
    by_address = [known_name(entry) for entry in view.list(Service, pod.namespace) if entry.spec.cluster_ip in said]
    services = graph.services_in(view, pod.namespace, " ".join((*by_address, error)))
    return {key: port for key, port in services if key.name in names or key.name in by_address}


def _with_port(view: View, key: graph.Key, port: str, error: str) -> tuple[graph.Key, str]:
    """Prefer the port that an error shows to the one that the settings suggest."""
    service = view.get(Service, key.namespace, key.name)
    return key, (service and ports.in_text(service, error)) or port


def suspected(view: View, pod: Pod) -> Iterator[Explanation]:
    """Yield the faults of the Services that a pod uses. It may work without them."""
    return _unreachable(view, pod, _addresses(view, pod))


def tried(view: View, pod: Pod, container: Container) -> Iterator[Explanation]:
    """Yield the faults of the Services that a pod has looked up, or that an init container's command names."""
    looked_up = {service for service, _ in _looked_up(view, pod)}
    command = f"initContainers[{container.name}].command", f"initContainers[{container.name}].args"
    addresses = {
        address: field
        for address, field in _addresses(view, pod).items()
        if address[0] in looked_up or (field and field.path.startswith(command))
    }
    return _unreachable(view, pod, addresses)


def retried(view: View, pod: Pod) -> Iterator[Explanation]:
    """Yield the faults of the Services that a pod keeps looking up, although none of its addresses for them works."""
    (load,) = view.nodes.pod_loads([pod])
    if not isinstance(load, PodLoad) or not view.nodes.may_exec(pod):
        return
    for service, _ in graph.services_in(view, pod.namespace, " ".join(load.retried or ())):
        addresses = {address: field for address, field in _addresses(view, pod).items() if address[0] == service}
        faults = [fault for fault in _unreachable(view, pod, addresses) if fault.grade is Grade.WRONG]
        if faults and len(faults) == len(addresses):
            yield faults[0]


def has_given_up(view: View, pod: Pod, error: str) -> bool:
    """Whether an error is about a failed lookup, and the node has seen that the pod does not keep trying any name."""
    if not errors.unresolved_host(error):
        return False
    (load,) = view.nodes.pod_loads([pod])
    if not isinstance(load, PodLoad) or load.retried is None:
        return False
    return set(load.retried).isdisjoint(load.failed_lookups or ())


def used_services(view: View, pod: Pod) -> Iterator[Service]:
    """Yield the Services that a pod uses to reach other pods."""
    for _, namespace, name in list(dict.fromkeys(service for service, _ in _addresses(view, pod)))[:MAX_SERVICES]:
        service = view.get(Service, namespace, name)
        if service is not None and service.spec.selector and not selects(service, pod):
            yield service


def servers(view: View, pod: Pod) -> Iterator[tuple[Service, Pod]]:
    """Yield the Services of its own namespace that a pod uses, each with one of its pods."""
    for service in used_services(view, pod):
        if service.namespace == pod.namespace:
            yield from ((service, server) for server in services.endpoints(view, service)[:1])


def source_of(view: View, pod: Pod, error: str) -> Source | None:
    """Find the server whose own log has an error that a pod repeats."""
    repeated = _NUMBER.sub("", error)
    for service, server in servers(view, pod):
        for container in server.spec.containers if server.spec.node_name not in view.nodes.silent else ():
            output = view.read_log(server.namespace, LogReference(pod=server.name, container=container.name))
            for entry in reversed(entries(output or ())):
                ending = _NUMBER.sub("", entry.headline)[-ECHO_LENGTH:]
                if entry.level >= Level.WORDED and len(ending) == ECHO_LENGTH and ending in repeated:
                    return Source(service.name, server, container, entry.message)
    return None


def other_end(view: View, pod: Pod, error: str) -> list[Field]:
    """Return the settings outside a pod that bear on a failed request: those of the server, or of the way to it."""
    fields: list[Field] = []
    is_about_connection = bool(_CONNECTION.search(prose(error)))
    for (_, namespace, name), _ in list(_addresses(view, pod))[:MAX_SERVICES]:
        service = view.get(Service, namespace, name)
        if service is None or namespace != pod.namespace or selects(service, pod):
            continue
        if _REPLY.search(error):
            if service.spec.selector:
                for server in services.endpoints(view, service)[:1]:
                    found = mentions.mentioned(view, server, error, server.spec.containers[0].name)[:2]
                    fields += (
                        field if field.kind else Field(f"spec.{field.path}", "Pod", server.name) for field in found
                    )
        elif is_about_connection or errors.unresolved_host(error):
            paths = ["externalName", "clusterIP" if service.headless else "", "ports"]
            fields += (Field(f"spec.{path}", "Service", name) for path in paths)
    return [*connections.egress_limits(view, pod), *fields] if is_about_connection else fields


def _addresses(view: View, pod: Pod) -> dict[tuple[graph.Key, str], Field | None]:
    """Return the Services and ports in a pod's settings, each with its field, and the Services that it has looked up."""
    inputs = graph.limited(mentions.inputs(view, pod))
    settings = {field: str(value) for field, value in inputs if graph.is_program_input(field.path)}
    addresses: dict[tuple[graph.Key, str], Field | None] = {}
    for field, value in settings.items():
        for key, port in graph.services_in(view, pod.namespace, value):
            service = None if port else view.get(Service, key.namespace, key.name)
            number, source = ports.implied(service, field, settings) if service else (port, field)
            addresses[key, "" if source.kind == "Secret" else number] = source  # an answer may show the port
    configured = {service for service, _ in addresses}
    return addresses | {address: None for address in _looked_up(view, pod) if address[0] not in configured}


def _looked_up(view: View, pod: Pod) -> Iterator[tuple[graph.Key, str]]:
    if view.nodes.may_exec(pod) and isinstance(load := view.nodes.pod_loads([pod])[0], PodLoad):
        yield from graph.services_in(view, pod.namespace, " ".join((*load.services, *(load.failed_lookups or ()))))


def _unreachable(view: View, pod: Pod, addresses: dict[tuple[graph.Key, str], Field | None]) -> Iterator[Explanation]:
    for ((_, namespace, name), port), field in list(addresses.items())[:MAX_SERVICES]:
        service = view.get(Service, namespace, name)
        if service is not None and selects(service, pod):
            continue  # its fault is a consequence
        problem = services.backend_problem(view, namespace, name, "" if service and service.headless else port)
        if service is not None and service.spec.selector:
            problem = problem or _denial(view, pod, service, port) or _restarting(view, service)
        if problem is not None and field is None and (outdated := stale.in_lookup(view, pod, name)):
            yield outdated
        elif problem is not None:
            is_address = service is None or Field("spec.ports", "Service", name) in problem.fields
            fields = (*problem.fields, field) if field and is_address else problem.fields
            ref = Ref("Service", namespace, name)
            yield replace(
                problem,
                cause=problem.cause
                if problem.cause.names(ref)
                else problem.cause.wrapped("{object} is unreachable: {cause}", object=ref),
                remedy=in_namespace(problem.remedy, namespace),
                origin=(problem.origin or ref) if namespace == pod.namespace else None,
                fields=fields if namespace == pod.namespace else (),
            )


def _restarting(view: View, service: Service) -> Explanation | None:
    """Explain a server that is ready only between its crashes."""
    problem = pods.worst_of_ready(view, services.endpoints(view, service), "")
    return problem if problem and problem.grade is Grade.WRONG else None


def _denial(view: View, client: Pod, service: Service, number: str) -> Explanation | None:
    """Explain a traffic policy or a NetworkPolicy that blocks this port or, without a number, every port."""
    servers = services.endpoints(view, service) if client.status.pod_ip else []
    if servers and not services.usable_from(service, client, servers):
        return services.no_local_endpoint(service, client)
    denials = [
        connections.between(view, client, server, port.protocol, target_port(server, port)).denial
        for server in servers[:1]
        for port in service.spec.ports
        if number in ("", str(port.port))
    ]
    return denials[0] if denials and all(denials) else None


def failed_lookups(view: View, pod: Pod, load: PodLoad) -> Explanation | None:
    """Explain repeated failures. They are harm if they continue, and the name is meant for a Service.

    A host name may come from a Secret, so only callers who may exec see it.
    """
    state = "has failing DNS lookups"
    minimum = MIN_FAILURES if pod.ready else 1
    hosts = [host for host, count in (load.failed_lookups or {}).items() if count >= minimum]
    if not hosts:
        return None
    continuing = [host for host in hosts if host in (load.retried or ())]
    mistaken = next((host for host in continuing if _is_mistaken(view, pod, host)), "")
    grade = Grade.DEGRADED if mistaken else Grade.NOTE
    if not view.nodes.may_exec(pod):
        cause = Cause("failed-lookups", "DNS lookups of pod {pod} keep failing", pod=pod.name)
        return replace(note(state, cause, "to see the names, ask as a user who may create pods/exec"), grade=grade)
    host = mistaken or hosts[0]
    fault = stale.in_lookup(view, pod, host) or hostnames.unresolved(view, pod, host)
    failing = Cause("failed-lookups", "lookups of {hosts} keep failing", hosts=listed(hosts))
    if fault is None:
        fault = wrong("", failing, "correct the host name, or check the node's DNS servers")
    if mistaken and pod.ready and len(pod.spec.containers) == 1:  # a lookup does not show its container
        fault = replace(fault, log=LogReference(pod=pod.name, container=pod.spec.containers[0].name))
    return replace(fault, grade=grade, state=state, error=f"'{host}'", details=(context(failing),))


def _is_mistaken(view: View, pod: Pod, host: str) -> bool:
    """Whether the cluster shows why a name that is meant for a Service does not resolve."""
    fault = hostnames.unresolved(view, pod, host)
    return fault is not None and fault.cause.code not in AWAITED_PEERS and hostnames.means_service(view, pod, host)


@per_view
def _headless_names(view: View, namespace: str) -> set[str]:
    return {service.name for service in view.list(Service, namespace) if service.headless}
