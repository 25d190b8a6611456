"""Chooses one target for each endpoint that the annotations `prometheus.io/*` ask to scrape. Pure.

A pod and several of its Services may all lead to one endpoint. Relabelling sees one target at a time and cannot notice
that, so the control plane adds labels that monitoring/prometheus/prometheus.yml.j2 acts on. `_endpoint` and
`_own_endpoints` must agree with the relabelling in that file.

The pod's own target wins, and carries the name of the Service. Among Services, an ordinary one comes before a headless
one, and then the oldest. A series whose labels change is counted twice while both versions are in a rate's window. So
the choice stays the same while a pod enters and leaves the Endpoints of its Services.

When an annotated pod answers a scrape with a redirect, that is followed only to another path of the same pod.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple

SERVICE_LABEL: Final = "__meta_steersman_scraped_service_name"
DUPLICATE_LABEL: Final = "__meta_steersman_scraped_elsewhere"
DEFAULT_PORT: Final = 80
FINISHED: Final = ("Succeeded", "Failed")

Object = Mapping[str, Any]
ByName = Mapping[tuple[str, str], Object]  # by namespace and name


class _Endpoint(NamedTuple):
    namespace: str
    pod: str
    scheme: str
    port: str
    path: str


class AnnotatedEndpoints:
    """The endpoints of a cluster's annotated pods and Services, and the labels for their targets."""

    def __init__(self, pods: ByName, services: ByName, endpoints: ByName) -> None:
        annotated = {key: service for key, service in services.items() if _is_annotated(service)}
        self._services: dict[_Endpoint, list[Object]] = defaultdict(list)
        for key, service in annotated.items():
            for pod, port in _backends(endpoints.get(key, {}), pods):
                self._services[_endpoint(service, pod, port)].append(service)
        # A Service that does not list a pod may win only if no scrape depends on that.
        for service, pod in _selections(annotated.values(), pods.values()):
            for port in _target_ports(service, pod):
                endpoint = _endpoint(service, pod, port)
                if endpoint in _own_endpoints(pod) or pod["metadata"].get("deletionTimestamp"):
                    self._services[endpoint].append(service)

    def of_pod_target(self, pod: Object, port: int = DEFAULT_PORT) -> dict[str, str]:
        """Return the labels to add to a target of the role `pod`."""
        service = self._chosen_service(_endpoint(pod, pod, port)) if _is_annotated(pod) else None
        return {SERVICE_LABEL: service} if service else {}

    def of_service_target(self, service: Object, pod: Object, port: int) -> dict[str, str]:
        """Return the labels to add to a target of the role `endpoints`."""
        if not _is_annotated(service):
            return {}
        endpoint = _endpoint(service, pod, port)
        if endpoint in _own_endpoints(pod) or self._chosen_service(endpoint) != service["metadata"]["name"]:
            return {DUPLICATE_LABEL: "true"}
        return {}

    def _chosen_service(self, endpoint: _Endpoint) -> str | None:
        services = self._services.get(endpoint)
        return min(services, key=_preference)["metadata"]["name"] if services else None


def _selections(services: Iterable[Object], pods: Iterable[Object]) -> Iterator[tuple[Object, Object]]:
    """Yield each Service with each unfinished pod that its selector matches."""
    by_label: dict[tuple[str, str, str], list[Object]] = defaultdict(list)
    for pod in pods:
        if pod.get("status", {}).get("phase") not in FINISHED:
            for key, value in (pod["metadata"].get("labels") or {}).items():
                by_label[pod["metadata"]["namespace"], key, value].append(pod)
    for service in services:
        selector = service.get("spec", {}).get("selector") or {}
        candidates = [by_label[service["metadata"]["namespace"], key, value] for key, value in selector.items()]
        for pod in min(candidates, key=len, default=[]):
            if selector.items() <= pod["metadata"]["labels"].items():
                yield service, pod


def _preference(service: Object) -> tuple[bool, str, str]:
    metadata = service["metadata"]
    return service["spec"].get("clusterIP") == "None", metadata.get("creationTimestamp", ""), metadata["name"]


def _annotation(document: Object, name: str) -> str:
    value: str = (document["metadata"].get("annotations") or {}).get(f"prometheus.io/{name}", "")
    return value


def _is_annotated(document: Object) -> bool:
    return _annotation(document, "scrape") == "true"


def _endpoint(annotated: Object, pod: Object, default_port: int) -> _Endpoint:
    """Return the endpoint of a pod to which the annotations of a Service, or its own, lead."""
    port = _annotation(annotated, "port")
    return _Endpoint(
        namespace=pod["metadata"]["namespace"],
        pod=pod["metadata"]["name"],
        scheme="https" if _annotation(annotated, "scheme") == "https" else "http",
        port=port if port.isascii() and port.isdigit() else str(default_port),
        path=(_annotation(annotated, "path") or "metrics").removeprefix("/"),
    )


def _declared_ports(pod: Object) -> Iterator[Object]:
    for container in (*pod["spec"]["containers"], *(pod["spec"].get("initContainers") or ())):
        yield from container.get("ports") or ()


def _own_endpoints(pod: Object) -> set[_Endpoint]:
    """Return the endpoints that are scraped because of the pod's own annotations."""
    if not _is_annotated(pod):
        return set()
    ports = [port["containerPort"] for port in _declared_ports(pod) if port.get("protocol", "TCP") == "TCP"]
    if _annotation(pod, "port").isdigit() or not all(container.get("ports") for container in pod["spec"]["containers"]):
        ports.append(DEFAULT_PORT)
    return {_endpoint(pod, pod, port) for port in ports}


def _backends(endpoints: Object, pods: ByName) -> Iterator[tuple[Object, int]]:
    """Yield the pods and ports that an Endpoints object lists, whether or not they are ready.

    Pods of other namespaces are left out. Whoever may write Endpoints could otherwise hide or rename their targets.
    """
    for subset in endpoints.get("subsets") or ():
        for address in (*(subset.get("addresses") or ()), *(subset.get("notReadyAddresses") or ())):
            target = address.get("targetRef") or {}
            pod = pods.get((target.get("namespace", ""), target.get("name", "")))
            is_own = target.get("namespace") == endpoints["metadata"]["namespace"]
            if pod is not None and target.get("kind") == "Pod" and is_own:
                yield from ((pod, port["port"]) for port in subset.get("ports") or ())


def _target_ports(service: Object, pod: Object) -> Iterator[int]:
    for service_port in service["spec"].get("ports") or ():
        target = service_port.get("targetPort") or service_port["port"]
        if isinstance(target, int):
            yield target
        else:
            yield from (port["containerPort"] for port in _declared_ports(pod) if port.get("name") == target)
