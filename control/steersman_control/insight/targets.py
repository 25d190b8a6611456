"""Scrape targets for Prometheus' HTTP service discovery, served at /metrics/targets/ROLE on every member.

Each page lists the addresses and `__meta_kubernetes_*` labels that `kubernetes_sd_configs` finds for the same role, so
the same relabelling rules work with both. The roles follow Prometheus' documentation of `kubernetes_sd_config`:

    node            each node, at its kubelet's address
    service         each port of each Service, at its DNS name
    pod             each port of each container; without ports, the pod's address alone
    endpoints       each address and port behind a Service, with the labels of Service and pod; the pods' other ports, too
    endpointslice   the same from EndpointSlices
    ingress         each path of each host

A member's target also has the label `__meta_steersman_member_name`. The labels from `annotated` let Prometheus scrape an
endpoint only once.

The last-applied annotation is omitted. It holds a whole manifest, which a scraping client does not need to read.

The functions that build target groups are pure. `Targets` caches each role's page until its objects change, and drops
the cache when no requests arrive for a while. A page of 5,000 pods takes 0.7 s of CPU time in a thread.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import cached_property
from typing import Any, Final

import msgspec

from steersman.document import Document
from steersman_common.changes import LAST_APPLIED
from steersman_common.network.ipfamilies import host_port
from steersman_common.wellknown import SERVICE_NAME_LABEL
from steersman_control.insight.annotated import AnnotatedEndpoints
from steersman_control.insight.state.collector import CACHE_TTL_S
from steersman_control.insight.state.families import controller
from steersman_control.store.interface import KeyValue

Labels = dict[str, str]
Group = dict[str, Any]  # {"targets": [ADDRESS], "labels": {…}}

CONTENT_TYPE: Final = "application/json"
META: Final = "__meta_kubernetes_"
MEMBER_NAME: Final = "__meta_steersman_member_name"
NODE_ADDRESSES: Final = ("InternalIP", "ExternalIP", "LegacyHostIP", "Hostname")  # the first that a node has is scraped


class Objects:
    """The documents of some kinds, by namespace and name."""

    def __init__(self, documents: Mapping[str, Iterable[Document]]) -> None:
        self._kinds = {kind: {_key(obj["metadata"]): obj for obj in objects} for kind, objects in documents.items()}

    def of_kind(self, kind: str) -> Iterable[Document]:
        return self._kinds.get(kind, {}).values()

    def find(self, kind: str, namespace: str, name: str) -> Document | None:
        return self._kinds.get(kind, {}).get((namespace, name))

    def referenced_pod(self, target_ref: Document) -> Document | None:
        if target_ref.get("kind") != "Pod":
            return None
        return self.find("Pod", target_ref.get("namespace", ""), target_ref["name"])

    @cached_property
    def annotated(self) -> AnnotatedEndpoints:
        return AnnotatedEndpoints(*(self._kinds.get(kind, {}) for kind in ("Pod", "Service", "Endpoints")))


def groups(role: str, objects: Objects) -> list[Group]:
    """Return the target groups of a role. `objects` must contain the kinds in `ROLES[role]`."""
    find = _FINDERS[role]
    return [
        {"targets": [address], "labels": labels}
        for document in objects.of_kind(ROLES[role][0])
        for address, labels in find(document, objects)
    ]


# --- labels ---------------------------------------------------------------------------------------------------------


def _key(metadata: Mapping[str, Any]) -> tuple[str, str]:
    return metadata.get("namespace", ""), metadata["name"]


def _meta(**labels: str | None) -> Labels:
    """Add the discovery prefix to label names, and drop labels whose value is None."""
    return {META + name: value for name, value in labels.items() if value is not None}


def _object_labels(role: str, document: Document) -> Labels:
    """Name, namespace, labels and annotations of an object."""
    metadata = document["metadata"]
    labels = _meta(**{f"{role}_name": metadata["name"], "namespace": metadata.get("namespace")})
    for section, entries in (("label", metadata.get("labels")), ("annotation", metadata.get("annotations"))):
        for name, value in (entries or {}).items():
            if name != LAST_APPLIED:
                sanitized = re.sub(r"[^a-zA-Z0-9_]", "_", name)
                labels[f"{META}{role}_{section}_{sanitized}"] = value
                labels[f"{META}{role}_{section}present_{sanitized}"] = "true"
    return labels


def _service_labels(service: Document) -> Labels:
    spec = service["spec"]
    is_external_name = spec.get("type") == "ExternalName"
    is_load_balancer = spec.get("type") == "LoadBalancer"
    return _object_labels("service", service) | _meta(
        service_type=spec.get("type", ""),
        service_cluster_ip=None if is_external_name else spec.get("clusterIP", ""),
        service_external_name=spec.get("externalName", "") if is_external_name else None,
        service_loadbalancer_ip=spec.get("loadBalancerIP", "") if is_load_balancer else None,
    )


def _pod_labels(pod: Document) -> Labels:
    spec, status = pod["spec"], pod.get("status", {})
    ready = next((entry["status"] for entry in status.get("conditions") or () if entry["type"] == "Ready"), "Unknown")
    kind, name = controller(pod)
    return _object_labels("pod", pod) | _meta(
        pod_ip=status.get("podIP", ""),
        pod_ready=ready.lower(),
        pod_phase=status.get("phase", ""),
        pod_node_name=spec.get("nodeName", ""),
        pod_host_ip=status.get("hostIP", ""),
        pod_uid=pod["metadata"].get("uid", ""),
        pod_controller_kind=kind or None,
        pod_controller_name=name or None,
    )


def _containers(pod: Document) -> Iterator[tuple[Document, Labels]]:
    """Each container of a pod with its labels."""
    spec, status = pod["spec"], pod.get("status", {})
    for is_init, field, statuses_field in (
        (False, "containers", "containerStatuses"),
        (True, "initContainers", "initContainerStatuses"),
    ):
        ids = {entry["name"]: entry.get("containerID", "") for entry in status.get(statuses_field) or ()}
        for container in spec.get(field) or ():
            yield (
                container,
                _meta(
                    pod_container_name=container["name"],
                    pod_container_id=ids.get(container["name"], ""),
                    pod_container_image=container.get("image", ""),
                    pod_container_init=_flag(is_init),
                ),
            )


def _container_ports(pod: Document) -> Iterator[tuple[int, Labels]]:
    """Each declared port of a pod's containers."""
    for container, labels in _containers(pod):
        for port in container.get("ports") or ():
            yield (
                port["containerPort"],
                labels
                | _meta(
                    pod_container_port_name=port.get("name", ""),
                    pod_container_port_number=str(port["containerPort"]),
                    pod_container_port_protocol=port.get("protocol", "TCP"),
                ),
            )


def _flag(value: bool) -> str:
    return "true" if value else "false"


def _host_port(host: str, port: int | None) -> str:
    """Format a host and an optional port as in a URL.

    >>> _host_port("fd00::1", 80), _host_port("10.0.0.1", None)
    ('[fd00::1]:80', '10.0.0.1')
    """
    return host if port is None else host_port(host, port)


# --- roles ----------------------------------------------------------------------------------------------------------

LabelledAddresses = Iterator[tuple[str, Labels]]


def _nodes(node: Document, _: Objects) -> LabelledAddresses:
    status = node.get("status", {})
    addresses: dict[str, str] = {}
    for entry in status.get("addresses") or ():
        addresses.setdefault(entry["type"], entry["address"])
    scraped = next((addresses[kind] for kind in NODE_ADDRESSES if kind in addresses), None)
    if scraped is None:
        return
    port = status.get("daemonEndpoints", {}).get("kubeletEndpoint", {}).get("Port", 0)
    labels = _object_labels("node", node) | _meta(node_provider_id=node.get("spec", {}).get("providerID", ""))
    labels |= {f"{META}node_address_{kind}": address for kind, address in addresses.items()}
    yield _host_port(scraped, port), labels | {"instance": node["metadata"]["name"]}


def _services(service: Document, _: Objects) -> LabelledAddresses:
    namespace, name = _key(service["metadata"])
    labels = _service_labels(service)
    for port in service["spec"].get("ports") or ():
        yield (
            f"{name}.{namespace}.svc:{port['port']}",
            labels
            | _meta(
                service_port_name=port.get("name", ""),
                service_port_number=str(port["port"]),
                service_port_protocol=port.get("protocol", "TCP"),
            ),
        )


def _pods(pod: Document, objects: Objects) -> LabelledAddresses:
    address = pod.get("status", {}).get("podIP")
    if not address:
        return
    labels = _pod_labels(pod)
    for container, extra_labels in _containers(pod):
        if not container.get("ports"):
            yield address, labels | extra_labels | objects.annotated.of_pod_target(pod)
    for port, extra_labels in _container_ports(pod):
        yield _host_port(address, port), labels | extra_labels | objects.annotated.of_pod_target(pod, port)


def _endpoints(endpoints: Document, objects: Objects) -> LabelledAddresses:
    namespace, name = _key(endpoints["metadata"])
    service = objects.find("Service", namespace, name)
    shared = _object_labels("endpoints", endpoints) | (_service_labels(service) if service else {})
    backends = []
    for subset in endpoints.get("subsets") or ():
        for port in subset.get("ports") or ():
            for field, ready in (("addresses", True), ("notReadyAddresses", False)):
                for address in subset.get(field) or ():
                    target = address.get("targetRef") or {}
                    labels = _meta(
                        endpoint_port_name=port.get("name", ""),
                        endpoint_port_protocol=port.get("protocol", "TCP"),
                        endpoint_ready=_flag(ready),
                        endpoint_address_target_kind=target.get("kind"),
                        endpoint_address_target_name=target.get("name"),
                        endpoint_node_name=address.get("nodeName"),
                        endpoint_hostname=address.get("hostname"),
                    )
                    if service and (pod := objects.referenced_pod(target)):
                        labels |= objects.annotated.of_service_target(service, pod, port["port"])
                    backends.append((address["ip"], port["port"], target, labels))
    yield from _with_pod_labels(shared, backends, objects)


def _slices(endpoint_slice: Document, objects: Objects) -> LabelledAddresses:
    namespace, _ = _key(endpoint_slice["metadata"])
    service = objects.find(
        "Service", namespace, (endpoint_slice["metadata"].get("labels") or {}).get(SERVICE_NAME_LABEL, "")
    )
    shared = _object_labels("endpointslice", endpoint_slice) | (_service_labels(service) if service else {})
    shared |= _meta(endpointslice_address_type=endpoint_slice["addressType"])
    backends = []
    for endpoint in endpoint_slice.get("endpoints") or ():
        target, conditions = endpoint.get("targetRef") or {}, endpoint.get("conditions") or {}
        labels = _meta(
            endpointslice_address_target_kind=target.get("kind"),
            endpointslice_address_target_name=target.get("name"),
            endpointslice_endpoint_hostname=endpoint.get("hostname"),
            endpointslice_endpoint_node_name=endpoint.get("nodeName"),
            endpointslice_endpoint_zone=endpoint.get("zone"),
        )
        for name in ("ready", "serving", "terminating"):
            if name in conditions:
                labels |= _meta(**{f"endpointslice_endpoint_conditions_{name}": _flag(conditions[name])})
        for port in endpoint_slice.get("ports") or ():
            number = port.get("port")
            extra_labels = _meta(
                endpointslice_port=None if number is None else str(number),
                endpointslice_port_name=port.get("name"),
                endpointslice_port_protocol=port.get("protocol"),
                endpointslice_port_app_protocol=port.get("appProtocol"),
            )
            backends += [(address, number, target, labels | extra_labels) for address in endpoint["addresses"]]
    yield from _with_pod_labels(shared, backends, objects)


def _with_pod_labels(
    shared: Labels, backends: Sequence[tuple[str, int | None, Document, Labels]], objects: Objects
) -> LabelledAddresses:
    """Yield each backend with its pod's labels, and then the pods' remaining ports.

    A backend is a tuple of address, port, targetRef and labels.
    """
    seen: dict[tuple[str, str], set[int | None]] = {}
    for address, port, target, labels in backends:
        pod = objects.referenced_pod(target)
        if pod is not None:
            seen.setdefault(_key(pod["metadata"]), set()).add(port)
            labels = (
                labels
                | _pod_labels(pod)
                | next((extra_labels for number, extra_labels in _container_ports(pod) if number == port), {})
            )
        yield _host_port(address, port), shared | labels
    for key, ports in seen.items():
        pod = objects.find("Pod", *key)
        assert pod is not None
        address = pod.get("status", {}).get("podIP")
        if not address:
            continue
        for port, extra_labels in _container_ports(pod):
            if port not in ports:
                yield _host_port(address, port), shared | _pod_labels(pod) | extra_labels


def _ingresses(ingress: Document, _: Objects) -> LabelledAddresses:
    spec = ingress["spec"]
    labels = _object_labels("ingress", ingress) | _meta(ingress_class_name=spec.get("ingressClassName", ""))
    tls_hosts = {host for tls in spec.get("tls") or () for host in tls.get("hosts") or ()}
    for rule in spec.get("rules") or ():
        host = rule.get("host", "")
        scheme = "https" if host in tls_hosts else "http"
        for url_path in [path.get("path") or "/" for path in (rule.get("http") or {}).get("paths") or ()] or ["/"]:
            yield host, labels | _meta(ingress_scheme=scheme, ingress_host=host, ingress_path=url_path)


_FINDERS: Final[Mapping[str, Callable[[Document, Objects], LabelledAddresses]]] = {
    "node": _nodes,
    "service": _services,
    "pod": _pods,
    "endpoints": _endpoints,
    "endpointslice": _slices,
    "ingress": _ingresses,
}
ROLES: Final[Mapping[str, tuple[str, ...]]] = {  # the kind that a role lists, then the other kinds that it reads
    "node": ("Node",),
    "service": ("Service",),
    "pod": ("Pod", "Service", "Endpoints"),
    "endpoints": ("Endpoints", "Service", "Pod"),
    "endpointslice": ("EndpointSlice", "Service", "Pod"),
    "ingress": ("Ingress",),
}


# --- pages ----------------------------------------------------------------------------------------------------------


class Targets:
    """Renders and caches the pages. `list_kind` returns the objects of a kind from this member's local state.

    `members` returns the members' names by their REST address.
    """

    def __init__(
        self, list_kind: Callable[[str], Sequence[KeyValue]], members: Callable[[], Mapping[str, str]] = dict
    ) -> None:
        self._list_kind = list_kind
        self._members = members
        self._cache: dict[str, tuple[object, bytes]] = {}
        self._render_lock = asyncio.Lock()
        self._expiry_timer: asyncio.TimerHandle | None = None

    async def page(self, role: str) -> bytes:
        """Return the current page of a role."""
        async with self._render_lock:  # concurrent requests for a role share one rendering
            if self._expiry_timer is not None:
                self._expiry_timer.cancel()
            self._expiry_timer = asyncio.get_running_loop().call_later(CACHE_TTL_S, self._cache.clear)
            stored = {kind: self._list_kind(kind) for kind in ROLES[role]}
            # This detects every change: a write raises a kind's newest revision, and a deletion lowers its count.
            versions = [(len(kvs), max((kv.mod_revision for kv in kvs), default=0)) for kvs in stored.values()]
            members = self._members()
            fingerprint = versions, members
            cached = self._cache.get(role)
            if cached is None or cached[0] != fingerprint:
                cached = self._cache[role] = fingerprint, await asyncio.to_thread(_page, role, stored, members)
            return cached[1]


def _page(role: str, stored: Mapping[str, Sequence[KeyValue]], members: Mapping[str, str]) -> bytes:
    documents = {kind: [msgspec.json.decode(kv.value) for kv in kvs] for kind, kvs in stored.items()}
    target_groups = groups(role, Objects(documents))
    for group in target_groups:
        if (name := members.get(group["targets"][0])) is not None:
            group["labels"] = group["labels"] | {MEMBER_NAME: name}
    return msgspec.json.encode(target_groups)
