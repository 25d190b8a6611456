"""Scrape targets for Prometheus' HTTP service discovery, served at /metrics/targets/ROLE on every member.

The pages are in the format of Prometheus' HTTP service discovery, and list the addresses and `__meta_kubernetes_*`
labels that `kubernetes_sd_configs` finds for the same role: one relabelling serves both. Roles, addresses and labels
are those of Prometheus' documentation (Configuration, `kubernetes_sd_config`):

    node            each node, at its kubelet's address
    service         each port of each Service, at its DNS name
    pod             each port of each container; without ports, the pod's address alone
    endpoints       each address and port behind a Service, with the labels of Service and pod; the pods' other ports, too
    endpointslice   the same from EndpointSlices
    ingress         each path of each host

One annotation is left out, in which `kubectl apply` keeps whole manifests: a client that may scrape need not read
those. The functions are pure: documents -> groups. `Targets` keeps each role's page for as long as the objects that it
is made of stay as they are, and lets go of all when nobody has asked for a while. A page of 5,000 pods takes 0.7 s of
processor time in a thread.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, Final

import msgspec

from control.insight.state.collector import CACHE_TTL_S, Stored
from control.insight.state.families import Document, controller
from steersman.changes import LAST_APPLIED

Labels = dict[str, str]
Group = dict[str, Any]  # {"targets": [ADDRESS], "labels": {…}}

CONTENT_TYPE: Final = "application/json"
META: Final = "__meta_kubernetes_"
SERVICE_NAME: Final = "kubernetes.io/service-name"
NODE_ADDRESSES: Final = ("InternalIP", "ExternalIP", "LegacyHostIP", "Hostname")  # the first that a node has is scraped


class Objects:
    """The documents of some kinds, by namespace and name."""

    def __init__(self, documents: Mapping[str, Iterable[Document]]) -> None:
        self._kinds = {kind: {_key(one["metadata"]): one for one in found} for kind, found in documents.items()}

    def every(self, kind: str) -> Iterable[Document]:
        """All of a kind."""
        return self._kinds.get(kind, {}).values()

    def find(self, kind: str, namespace: str, name: str) -> Document | None:
        """One object, if it is there."""
        return self._kinds.get(kind, {}).get((namespace, name))


def groups(role: str, objects: Objects) -> list[Group]:
    """The targets of a role.

    Args:
        role: one of `ROLES`.
        objects: with the kinds that `ROLES` says.
    """
    find = _FINDERS[role]
    return [
        {"targets": [address], "labels": labels}
        for document in objects.every(ROLES[role][0])
        for address, labels in find(document, objects)
    ]


# --- labels ---------------------------------------------------------------------------------------------------------


def _key(metadata: Mapping[str, Any]) -> tuple[str, str]:
    return metadata.get("namespace", ""), metadata["name"]


def _meta(**labels: str | None) -> Labels:
    """Labels under discovery's prefix; None: there is none."""
    return {META + name: value for name, value in labels.items() if value is not None}


def _described(role: str, document: Document) -> Labels:
    """Name, namespace, labels and annotations of an object."""
    metadata = document["metadata"]
    found = _meta(**{f"{role}_name": metadata["name"], "namespace": metadata.get("namespace")})
    for what, entries in (("label", metadata.get("labels")), ("annotation", metadata.get("annotations"))):
        for name, value in (entries or {}).items():
            if name != LAST_APPLIED:
                plain = re.sub(r"[^a-zA-Z0-9_]", "_", name)
                found[f"{META}{role}_{what}_{plain}"] = value
                found[f"{META}{role}_{what}present_{plain}"] = "true"
    return found


def _service(service: Document) -> Labels:
    spec = service["spec"]
    outside = spec.get("type") == "ExternalName"
    balanced = spec.get("type") == "LoadBalancer"
    return _described("service", service) | _meta(
        service_type=spec.get("type", ""),
        service_cluster_ip=None if outside else spec.get("clusterIP", ""),
        service_external_name=spec.get("externalName", "") if outside else None,
        service_loadbalancer_ip=spec.get("loadBalancerIP", "") if balanced else None,
    )


def _pod(pod: Document) -> Labels:
    spec, status = pod["spec"], pod.get("status", {})
    ready = next((one["status"] for one in status.get("conditions") or () if one["type"] == "Ready"), "Unknown")
    kind, name = controller(pod)
    return _described("pod", pod) | _meta(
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
    for first, field, statuses_field in (
        (False, "containers", "containerStatuses"),
        (True, "initContainers", "initContainerStatuses"),
    ):
        ids = {one["name"]: one.get("containerID", "") for one in status.get(statuses_field) or ()}
        for container in spec.get(field) or ():
            yield (
                container,
                _meta(
                    pod_container_name=container["name"],
                    pod_container_id=ids.get(container["name"], ""),
                    pod_container_image=container.get("image", ""),
                    pod_container_init=_flag(first),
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


def _joined(host: str, port: int | None) -> str:
    """An address as it appears in URLs.

    >>> _joined("fd00::1", 80), _joined("10.0.0.1", None)
    ('[fd00::1]:80', '10.0.0.1')
    """
    return host if port is None else f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


# --- roles ----------------------------------------------------------------------------------------------------------

Found = Iterator[tuple[str, Labels]]


def _nodes(node: Document, _: Objects) -> Found:
    status = node.get("status", {})
    addresses: dict[str, str] = {}
    for one in status.get("addresses") or ():
        addresses.setdefault(one["type"], one["address"])
    scraped = next((addresses[kind] for kind in NODE_ADDRESSES if kind in addresses), None)
    if scraped is None:
        return
    port = status.get("daemonEndpoints", {}).get("kubeletEndpoint", {}).get("Port", 0)
    labels = _described("node", node) | _meta(node_provider_id=node.get("spec", {}).get("providerID", ""))
    labels |= {f"{META}node_address_{kind}": address for kind, address in addresses.items()}
    yield _joined(scraped, port), labels | {"instance": node["metadata"]["name"]}


def _services(service: Document, _: Objects) -> Found:
    namespace, name = _key(service["metadata"])
    labels = _service(service)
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


def _pods(pod: Document, _: Objects) -> Found:
    address = pod.get("status", {}).get("podIP")
    if not address:
        return
    labels = _pod(pod)
    for container, own in _containers(pod):
        if not container.get("ports"):
            yield address, labels | own
    for port, own in _container_ports(pod):
        yield _joined(address, port), labels | own


def _endpoints(endpoints: Document, objects: Objects) -> Found:
    namespace, name = _key(endpoints["metadata"])
    service = objects.find("Service", namespace, name)
    shared = _described("endpoints", endpoints) | (_service(service) if service else {})
    found = []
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
                    found.append((address["ip"], port["port"], target, labels))
    yield from _behind(shared, found, objects)


def _slices(piece: Document, objects: Objects) -> Found:
    namespace, _ = _key(piece["metadata"])
    service = objects.find("Service", namespace, (piece["metadata"].get("labels") or {}).get(SERVICE_NAME, ""))
    shared = _described("endpointslice", piece) | (_service(service) if service else {})
    shared |= _meta(endpointslice_address_type=piece["addressType"])
    found = []
    for endpoint in piece.get("endpoints") or ():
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
        for port in piece.get("ports") or ():
            number = port.get("port")
            own = _meta(
                endpointslice_port=None if number is None else str(number),
                endpointslice_port_name=port.get("name"),
                endpointslice_port_protocol=port.get("protocol"),
                endpointslice_port_app_protocol=port.get("appProtocol"),
            )
            found += [(address, number, target, labels | own) for address in endpoint["addresses"]]
    yield from _behind(shared, found, objects)


def _behind(shared: Labels, found: Sequence[tuple[str, int | None, Document, Labels]], objects: Objects) -> Found:
    """Endpoints (address, port, what they belong to, labels), with the labels of their pods, and then those pods'
    other ports.
    """
    seen: dict[tuple[str, str], set[int | None]] = {}
    for address, port, target, labels in found:
        pod = objects.find("Pod", target.get("namespace", ""), target["name"]) if target.get("kind") == "Pod" else None
        if pod is not None:
            seen.setdefault(_key(pod["metadata"]), set()).add(port)
            labels = labels | _pod(pod) | next((own for number, own in _container_ports(pod) if number == port), {})
        yield _joined(address, port), shared | labels
    for key, ports in seen.items():
        pod = objects.find("Pod", *key)
        assert pod is not None
        address = pod.get("status", {}).get("podIP")
        for port, own in _container_ports(pod) if address else ():
            if port not in ports:
                yield _joined(address, port), shared | _pod(pod) | own


def _ingresses(ingress: Document, _: Objects) -> Found:
    spec = ingress["spec"]
    labels = _described("ingress", ingress) | _meta(ingress_class_name=spec.get("ingressClassName", ""))
    secured = {host for one in spec.get("tls") or () for host in one.get("hosts") or ()}
    for rule in spec.get("rules") or ():
        host = rule.get("host", "")
        scheme = "https" if host in secured else "http"
        for url_path in [path.get("path") or "/" for path in (rule.get("http") or {}).get("paths") or ()] or ["/"]:
            yield host, labels | _meta(ingress_scheme=scheme, ingress_host=host, ingress_path=url_path)


_FINDERS: Final[Mapping[str, Callable[[Document, Objects], Found]]] = {
    "node": _nodes,
    "service": _services,
    "pod": _pods,
    "endpoints": _endpoints,
    "endpointslice": _slices,
    "ingress": _ingresses,
}
ROLES: Final[Mapping[str, tuple[str, ...]]] = {  # by role: the kind whose objects it lists, and those that it looks at
    "node": ("Node",),
    "service": ("Service",),
    "pod": ("Pod",),
    "endpoints": ("Endpoints", "Service", "Pod"),
    "endpointslice": ("EndpointSlice", "Service", "Pod"),
    "ingress": ("Ingress",),
}


# --- pages ----------------------------------------------------------------------------------------------------------


class Targets:
    """Makes pages of what this member has applied; `present`: the objects of a kind (by its name) as this member has
    them.
    """

    def __init__(self, present: Callable[[str], Sequence[Stored]]) -> None:
        self._present = present
        self._kept: dict[str, tuple[object, bytes]] = {}
        self._making = asyncio.Lock()
        self._forgetting: asyncio.TimerHandle | None = None

    async def page(self, role: str) -> bytes:
        """The page of a role as of now."""
        async with self._making:  # jobs that ask for a role together share its page
            if self._forgetting is not None:
                self._forgetting.cancel()
            self._forgetting = asyncio.get_running_loop().call_later(CACHE_TTL_S, self._kept.clear)
            stored = {kind: self._present(kind) for kind in ROLES[role]}
            # Each write raises a kind's newest revision; a deletion alone leaves fewer objects.
            state = [(len(found), max((kv.mod_revision for kv in found), default=0)) for found in stored.values()]
            kept = self._kept.get(role)
            if kept is None or kept[0] != state:
                kept = self._kept[role] = state, await asyncio.to_thread(_page, role, stored)
            return kept[1]


def _page(role: str, stored: Mapping[str, Sequence[Stored]]) -> bytes:
    documents = {kind: [msgspec.json.decode(kv.value) for kv in found] for kind, found in stored.items()}
    return msgspec.json.encode(groups(role, Objects(documents)))
