"""Maintains the EndpointSlices of each Service with a selector. A slice has at most 100 endpoints.

Every matching pod that has an IP address and has not finished is an endpoint. Its conditions are:

- `serving`: the pod is ready, or it was ready when its node stopped sending heartbeats. If no endpoint is ready, trying
  such a pod is better than refusing the client.
- `terminating`: the pod is being deleted.
- `ready`: the pod is ready and not terminating. Always true with publishNotReadyAddresses.

While a silent node's pod is being replaced, clients get whichever pod can serve them (`steersman_common.pods.handover`):

- A starting replacement is an endpoint only for the ports that it has opened.
- With publishNotReadyAddresses, a superseded pod is no endpoint once another pod is ready. It would stay listed for as
  long as its node is dead.

The same holds for any deleted pod of a Compose project, whose Services have that field only to reach unhealthy containers.

A named target port is resolved for each pod, and pods with the same port numbers share slices.

The controller minimizes writes. An endpoint stays in its slice, and new endpoints first fill slices that change anyway.
A slice whose ports no pod has any more is reused for other ports, and only empty slices are deleted. A Service without
endpoints keeps one slice without ports, which tells consumers that there are none. If a Service
loses its selector or becomes an ExternalName, its slices stay as they are: see `endpoints`.

Source of the rules: KEP-752, KEP-1672.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from msgspec.structs import replace

from steersman import quantity
from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import WARNING, Create, Delete, Failure, Patch, Plan, RecordEvent, Result
from steersman._wallclock import elapsed_s
from steersman.document import Document
from steersman.selectors import from_labels
from steersman.types import EndpointSlice, KubeObject, Node, Service
from steersman.types.apps import Endpoint, EndpointConditions, EndpointHints, EndpointPort, ForNode, ForZone
from steersman.types.core import ObjectReference
from steersman_common.network.targetports import target_port
from steersman_common.network.virtualaddresses import is_virtual
from steersman_common.pods import failover, handover, stopping
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_common.wellknown import (
    CONTROL_PLANE_LABEL,
    HEADLESS_LABEL,
    MASTER_LABEL,
    SERVICE_NAME_LABEL,
    SLICE_MANAGED_BY,
    ZONE_LABEL,
)
from steersman_control.controllers.framework.controller import (
    Controller,
    ControllerContext,
    Enqueue,
    NamespacedName,
    enqueue_changed,
)
from steersman_control.controllers.framework.ownerreferences import controlled_by, controller_reference
from steersman_control.controllers.network import topologyhints
from steersman_control.views.kinds import Pod

NAME = "endpointslice-controller"
SLICE_MAX = 100  # endpoints per slice, as in Kubernetes: a change sends at most this many to every node
MANAGED_BY = "endpointslice-controller.k8s.io"
# Annotation: when the pod or Service changed that caused the last write. Proxies measure their latency from it.
TRIGGER_TIME = "endpoints.kubernetes.io/last-change-trigger-time"
# Nodes with these labels do not count towards a zone's CPUs.
CONTROL_PLANE = (CONTROL_PLANE_LABEL, MASTER_LABEL)
GENERATED_BASE_MAX = 57  # a slice's name ends in "-" and five more characters

Group = tuple[str, tuple[EndpointPort, ...]]  # address type and ports: what all endpoints of a slice share


@dataclass(frozen=True, slots=True)
class View:
    """A Service with its pods and its EndpointSlices.

    Attributes:
        pods: the pods that the Service's selector matches.
        slices: the Service's slices that this controller manages.
        zones: the zone of each node, by node name.
        cpus: the allocatable CPUs of each zone. Set only for Services that use topology aware routing.
    """

    service: Service
    pods: tuple[Pod, ...]
    slices: tuple[EndpointSlice, ...]
    zones: Mapping[str, str] = field(default_factory=dict)
    cpus: Mapping[str, float] = field(default_factory=dict)


def reconcile(view: View, now: dt.datetime) -> Result:
    """Make the slices match the pods."""
    plan = Plan()
    service = view.service
    if not selects_pods(service):
        return plan.result()
    desired = _desired_endpoints(view, now, plan)
    existing: dict[Group, list[EndpointSlice]] = {group: [] for group in desired}
    spare: list[EndpointSlice] = []
    for endpoint_slice in sorted(view.slices, key=lambda s: s.name):
        if not endpoint_slice.deleting:
            existing.get((endpoint_slice.address_type, endpoint_slice.ports), spare).append(endpoint_slice)
    for group, endpoints in desired.items():
        # A group without slices reuses a spare slice of the same address type.
        slices = (
            existing[group]
            or [endpoint_slice for endpoint_slice in spare if endpoint_slice.address_type == group[0]][:1]
        )
        spare = [endpoint_slice for endpoint_slice in spare if endpoint_slice not in slices]
        _distribute(view, group, endpoints, slices, plan)
    for endpoint_slice in spare:
        plan.add(Delete.of(endpoint_slice), f"delete slice {endpoint_slice.name}: no endpoint has its ports")
    return plan.result()


def selects_pods(service: Service) -> bool:
    """Return whether a Service's endpoints follow from its pods."""
    return bool(service.spec.selector) and service.spec.type != "ExternalName"


def is_managed(endpoint_slice: EndpointSlice) -> bool:
    """Return whether this controller wrote a slice."""
    return endpoint_slice.metadata.labels.get(SLICE_MANAGED_BY) == MANAGED_BY


def _desired_endpoints(view: View, now: dt.datetime, plan: Plan) -> dict[Group, dict[str, Endpoint]]:
    """Endpoints by the pod's uid, grouped by address type and ports."""
    service = view.service
    families = service.spec.ip_families or ("IPv4",)
    groups: dict[Group, dict[str, Endpoint]] = {}
    for pod, ports in _backends(view, now, plan):
        for family in families:
            address = _address(pod, family)
            if address:
                endpoint = _endpoint(view, pod, address)
                groups.setdefault((family, ports), {})[pod.uid] = endpoint
    if topologyhints.wants_hints(service.metadata.annotations):
        groups = _with_zone_hints(groups, view.cpus)
    for family in families:
        if not any(group[0] == family for group in groups):
            groups[family, ()] = {}
    return groups


def _backends(view: View, now: dt.datetime, plan: Plan) -> list[tuple[Pod, tuple[EndpointPort, ...]]]:
    """Return the pods that are endpoints, each with its ports."""
    backends = []
    has_ready_pod = False
    for pod in view.pods:
        if pod.finished or stopping.is_stopped(pod):
            continue
        all_ports = _ports(view.service, pod)
        ports = _usable_ports(view.service, pod, all_ports, now, plan)
        if ports is not None:
            backends.append((pod, ports))
            has_ready_pod |= pod.ready and not pod.deleting and ports == all_ports
    if view.service.spec.publish_not_ready_addresses and has_ready_pod:
        return [(pod, ports) for pod, ports in backends if not _is_leaving(pod)]
    return backends


def _is_leaving(pod: Pod) -> bool:
    return failover.is_superseded(pod) or (pod.deleting and COMPOSE_PROJECT in pod.metadata.labels)


def _usable_ports(
    service: Service, pod: Pod, ports: tuple[EndpointPort, ...], now: dt.datetime, plan: Plan
) -> tuple[EndpointPort, ...] | None:
    """Leave out the ports that a starting replacement has not opened. Return None if it cannot serve anything yet."""
    open_ports = handover.open_ports(pod)
    if open_ports is None:
        return ports
    remaining_s = failover.WAIT_S - elapsed_s(pod.metadata.creation_timestamp, now)
    if remaining_s <= 0:  # an agent that was rolled back never removes the condition
        return ports
    plan.again(remaining_s)
    if not ports or is_virtual(service):
        return ports if open_ports else None
    usable = tuple(
        port
        for port in ports
        if port.protocol not in handover.PROTOCOLS or handover.port_key(port.protocol, port.port or 0) in open_ports
    )
    return usable or None


def _with_zone_hints(
    groups: Mapping[Group, dict[str, Endpoint]], cpus: Mapping[str, float]
) -> dict[Group, dict[str, Endpoint]]:
    """Add zone hints to the endpoints, separately for each address family."""
    hinted: dict[Group, dict[str, Endpoint]] = {}
    for family in {group[0] for group in groups}:
        family_groups = {group: endpoints for group, endpoints in groups.items() if group[0] == family}
        ready = {
            uid: endpoint.zone or ""
            for endpoints in family_groups.values()
            for uid, endpoint in endpoints.items()
            if endpoint.conditions.ready
        }
        zones = topologyhints.zones_for(ready, cpus)
        for group, endpoints in family_groups.items():
            hinted[group] = {
                uid: replace(endpoint, hints=_for_zone(zones.get(uid))) for uid, endpoint in endpoints.items()
            }
    return hinted


def _for_zone(zone: str | None) -> EndpointHints | None:
    return EndpointHints(for_zones=(ForZone(name=zone),)) if zone else None


def _address(pod: Pod, family: str) -> str:
    addresses = [entry.ip for entry in pod.status.pod_ips] or ([pod.status.pod_ip] if pod.status.pod_ip else [])
    return next((ip for ip in addresses if (":" in ip) == (family == "IPv6")), "")


def _ports(service: Service, pod: Pod) -> tuple[EndpointPort, ...]:
    """Resolve a Service's ports for a pod. Omit named ports that the pod does not declare."""
    if service.headless and not service.spec.ports:
        return ()
    ports = []
    for port in service.spec.ports:
        number = target_port(port, pod)
        if number is not None:
            ports.append(
                EndpointPort(name=port.name, port=number, protocol=port.protocol, app_protocol=port.app_protocol)
            )
    return tuple(ports)


def _endpoint(view: View, pod: Pod, address: str) -> Endpoint:
    serving, terminating = pod.ready or pod.silent, pod.deleting
    ready = view.service.spec.publish_not_ready_addresses or (pod.ready and not terminating)
    hostname = pod.spec.hostname if pod.spec.hostname and pod.spec.subdomain == view.service.name else None
    return Endpoint(
        addresses=(address,),
        conditions=EndpointConditions(ready=ready, serving=serving, terminating=terminating),
        hostname=hostname,
        node_name=pod.spec.node_name or None,
        target_ref=ObjectReference(kind="Pod", namespace=pod.namespace, name=pod.name, uid=pod.uid),
        zone=view.zones.get(pod.spec.node_name),
        hints=_hints(view, pod) if ready else None,
    )


def _hints(view: View, pod: Pod) -> EndpointHints | None:
    """Return the hints that make clients in the pod's zone, or on its node, prefer it (KEP-4444, KEP-3015)."""
    distribution, node = view.service.spec.traffic_distribution, pod.spec.node_name
    zone = view.zones.get(node)
    for_zones = (ForZone(name=zone),) if zone and distribution else ()
    for_nodes = (ForNode(name=node),) if node and distribution == "PreferSameNode" else ()
    return EndpointHints(for_zones=for_zones, for_nodes=for_nodes) if for_zones or for_nodes else None


def _distribute(
    view: View, group: Group, endpoints: dict[str, Endpoint], slices: list[EndpointSlice], plan: Plan
) -> None:
    """Distribute one group's endpoints over its slices."""
    service, unplaced = view.service, dict(endpoints)
    contents: dict[str, list[Endpoint]] = {}
    changed: set[str] = set()
    for endpoint_slice in slices:
        retained = []
        for endpoint in endpoint_slice.endpoints:
            uid = endpoint.target_ref.uid if endpoint.target_ref is not None else ""
            updated = unplaced.pop(uid, None)
            if updated is not None:
                retained.append(updated)
        contents[endpoint_slice.name] = retained
        if tuple(retained) != endpoint_slice.endpoints:
            changed.add(endpoint_slice.name)
    by_name = {endpoint_slice.name: endpoint_slice for endpoint_slice in slices}
    # Fill the slices that change anyway, then the fullest slice that fits all the rest, then new slices.
    new = [unplaced[uid] for uid in sorted(unplaced, key=lambda uid: _pod_name(unplaced[uid]))]
    for name in [name for name in contents if name in changed]:
        new = _fill(contents[name], new)
    if new and len(new) < SLICE_MAX:
        fitting = [name for name in contents if len(contents[name]) + len(new) <= SLICE_MAX]
        if fitting:
            name = max(fitting, key=lambda n: (len(contents[n]), n))
            changed.add(name)
            new = _fill(contents[name], new)
    needs_placeholder = not endpoints
    for name, content in contents.items():
        endpoint_slice = by_name[name]
        if not content and not needs_placeholder:
            plan.add(Delete.of(endpoint_slice), f"delete slice {name}: it is empty")
            continue
        if not content and needs_placeholder:
            needs_placeholder = False
        patch: dict[str, Any] = {}
        metadata = _metadata_patch(service, endpoint_slice)
        if name in changed:
            patch["endpoints"] = [endpoint.to_dict() | _explicit_fields(endpoint) for endpoint in content]
        if endpoint_slice.ports != group[1]:
            patch["ports"] = _port_documents(group)
        if patch or metadata:
            trigger_time = _trigger_time(view, content, endpoint_slice.endpoints)
            patch["metadata"] = metadata | {"annotations": {TRIGGER_TIME: trigger_time or None}}
            plan.add(
                Patch(EndpointSlice, name, patch, endpoint_slice.namespace, uid=endpoint_slice.uid),
                f"update slice {name}",
            )
    while (new or needs_placeholder) and not service.deleting:
        needs_placeholder = False
        part, new = new[:SLICE_MAX], new[SLICE_MAX:]
        plan.add(
            _create(view, group, part),
            f"create a slice of {len(part)} endpoints for {service.name}",
        )


def _metadata_patch(service: Service, endpoint_slice: EndpointSlice) -> Document:
    """Restore a slice's labels and owner. A Service that was recreated takes over the slices of its predecessor."""
    patch: Document = {}
    labels = _labels(service)
    if endpoint_slice.metadata.labels != labels:
        patch["labels"] = dict.fromkeys(endpoint_slice.metadata.labels) | labels
    if not service.deleting and not controlled_by(endpoint_slice, service):
        patch["ownerReferences"] = [controller_reference(service)]
    return patch


def _trigger_time(view: View, endpoints: Iterable[Endpoint], before: Iterable[Endpoint] = ()) -> str:
    """Return the earliest change of readiness that `before` does not show yet, or "" if there is none."""
    if not view.slices:
        return view.service.metadata.creation_timestamp
    shown = {(_pod_name(endpoint), endpoint.conditions.serving) for endpoint in before}
    changed = {
        _pod_name(endpoint) for endpoint in endpoints if (_pod_name(endpoint), endpoint.conditions.serving) not in shown
    }
    conditions = (pod.condition("Ready") for pod in view.pods if pod.name in changed)
    return min((condition.last_transition_time for condition in conditions if condition is not None), default="")


def _fill(content: list[Endpoint], new: list[Endpoint]) -> list[Endpoint]:
    """Add endpoints from `new` to `content` until it is full. Return those that did not fit."""
    capacity = SLICE_MAX - len(content)
    content.extend(new[:capacity])
    return new[capacity:]


def _pod_name(endpoint: Endpoint) -> str:
    return endpoint.target_ref.name if endpoint.target_ref is not None else ""


def _explicit_fields(endpoint: Endpoint) -> dict[str, Any]:
    """Return the fields to write even if they are False, because an omitted condition means unknown."""
    conditions = endpoint.conditions
    return {
        "conditions": {"ready": conditions.ready, "serving": conditions.serving, "terminating": conditions.terminating},
        "addresses": list(endpoint.addresses),
    }


def _labels(service: Service) -> dict[str, str]:
    labels = {key: value for key, value in service.metadata.labels.items() if key != HEADLESS_LABEL}
    labels[SERVICE_NAME_LABEL] = service.name
    labels[SLICE_MANAGED_BY] = MANAGED_BY
    if service.headless:
        labels[HEADLESS_LABEL] = ""
    return labels


def _create(view: View, group: Group, endpoints: list[Endpoint]) -> Create:
    service = view.service
    service_ref = reference(service)
    documents = [endpoint.to_dict() | _explicit_fields(endpoint) for endpoint in endpoints]
    document = slice_document(service, group, documents, _labels(service))
    if trigger_time := _trigger_time(view, endpoints):
        document["metadata"]["annotations"] = {TRIGGER_TIME: trigger_time}
    failed = RecordEvent(service_ref, WARNING, "FailedToCreateEndpointSlices", "Error creating an EndpointSlice: ")
    return Create(document, service.namespace, failed=failed)


def slice_document(owner: KubeObject, group: Group, endpoints: list[Document], labels: dict[str, str]) -> Document:
    return {
        "apiVersion": EndpointSlice.API_VERSION,
        "kind": EndpointSlice.KIND,
        "metadata": {
            "generateName": f"{owner.name[:GENERATED_BASE_MAX]}-",
            "namespace": owner.namespace,
            "labels": labels,
            "ownerReferences": [controller_reference(owner)],
        },
        "addressType": group[0],
        "endpoints": endpoints,
        "ports": _port_documents(group),
    }


def _port_documents(group: Group) -> list[dict[str, Any]]:
    return [
        {"name": port.name, "port": port.port, "protocol": port.protocol}
        | ({"appProtocol": port.app_protocol} if port.app_protocol else {})
        for port in group[1]
    ]


class EndpointSliceController(Controller[NamespacedName, View]):
    """Reconciles a Service when it, one of its slices, or a pod that it selects or selected changes."""

    name = NAME
    subject = "Service"
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._services = context.cache(Service)
        self._pods = context.cache(Pod)
        self._pods.index_labels()
        self._slices = context.cache(EndpointSlice, service=service_of)
        self._nodes = context.cache(Node)

    def watch(self, enqueue: Enqueue) -> None:
        def pod_changed(old: Pod | None, new: Pod | None) -> None:
            pod = new or old
            assert pod is not None
            if old is not None and new is not None and _endpoint_fields(old) == _endpoint_fields(new):
                return
            cause = self._pods.change_revision
            for service in self._services.list(pod.namespace):
                selector = service.spec.selector.items()
                if selector and any(
                    selector <= version.metadata.labels.items() for version in (old, new) if version is not None
                ):
                    enqueue((service.namespace, service.name), cause)

        def slice_changed(old: EndpointSlice | None, new: EndpointSlice | None) -> None:
            for endpoint_slice in filter(None, (old, new)):
                name = endpoint_slice.metadata.labels.get(SERVICE_NAME_LABEL)
                if name and is_managed(endpoint_slice):
                    enqueue((endpoint_slice.namespace, name), self._slices.change_revision)

        def node_changed(old: Node | None, new: Node | None) -> None:
            zones = [version.metadata.labels.get(ZONE_LABEL) if version is not None else None for version in (old, new)]
            zone_changed, cpus_changed = zones[0] != zones[1], _allocatable_cpus(old) != _allocatable_cpus(new)
            if zone_changed or cpus_changed:
                for service in self._services.list():
                    if zone_changed or topologyhints.wants_hints(service.metadata.annotations):
                        enqueue((service.namespace, service.name), self._nodes.change_revision)

        enqueue_changed(self._services, enqueue)
        self._pods.subscribe(pod_changed)
        self._slices.subscribe(slice_changed)
        self._nodes.subscribe(node_changed)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:  # noqa: ARG002
        service = self._services.get(*key)
        if service is None:
            return None
        pods: list[Pod] = []
        if service.spec.selector:
            pods = self._pods.list(service.namespace, from_labels(service.spec.selector))
        nodes = (self._nodes.get("", pod.spec.node_name) for pod in pods)
        zones = {node.name: node.metadata.labels[ZONE_LABEL] for node in nodes if node is not None and _has_zone(node)}
        slices = filter(is_managed, self._slices.by_index("service", service.key))
        return View(service, tuple(pods), tuple(slices), zones, self._cpus(service))

    def _cpus(self, service: Service) -> dict[str, float]:
        by_zone: dict[str, float] = {}
        if topologyhints.wants_hints(service.metadata.annotations):
            for node in self._nodes.list():
                if _has_zone(node) and (cpus := _allocatable_cpus(node)):
                    zone = node.metadata.labels[ZONE_LABEL]
                    by_zone[zone] = by_zone.get(zone, 0.0) + cpus
        return by_zone


def service_of(endpoint_slice: EndpointSlice) -> tuple[str, ...]:
    """Index a slice by its Service, as "namespace/name"."""
    name = endpoint_slice.metadata.labels.get(SERVICE_NAME_LABEL)
    return (f"{endpoint_slice.namespace}/{name}",) if name else ()


def _has_zone(node: Node) -> bool:
    return ZONE_LABEL in node.metadata.labels


def _allocatable_cpus(node: Node | None) -> float:
    """Return a node's allocatable CPUs, or 0 for an unready or control plane node."""
    if node is None or not node.ready or any(label in node.metadata.labels for label in CONTROL_PLANE):
        return 0.0
    return float(quantity.parse(node.status.allocatable.get("cpu", "0")))


def _endpoint_fields(pod: Pod) -> tuple[Any, ...]:
    """Return the pod fields that affect its endpoint, so that other updates can be ignored."""
    return (
        pod.uid,
        pod.metadata.labels,
        pod.status.pod_ips or pod.status.pod_ip,
        pod.ready,
        pod.silent,
        failover.is_superseded(pod),
        handover.open_ports(pod),
        pod.finished,
        stopping.is_stopped(pod),
        pod.deleting,
        pod.spec.node_name,
    )
