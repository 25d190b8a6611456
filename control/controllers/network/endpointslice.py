"""EndpointSlices: the addresses behind each Service with a selector, in slices of at most 100 endpoints.

Which pods: those that the selector matches, that have an address and did not finish. An endpoint is `serving` when its
pod is ready, `terminating` when it is being deleted, `ready` when serving and not terminating (always, with
publishNotReadyAddresses). A pod that was ready when its node fell silent is no longer ready, but stays `serving`: where
none is ready, clients had better try it than be refused. A named target port is looked up in each pod, so pods may
differ in it; pods with the same port numbers share slices. Source of the rules: KEP-752, KEP-1672.

Changes are as few as possible: an endpoint stays in the slice where it is, new ones go where there is room (first into
slices that change anyway), a slice is written only when its content differs, and only empty ones are deleted. One
slice without ports stays for a Service without endpoints, so that its consumers know that there are none. A slice whose
ports no pod has any more is reused for other ports that need a slice.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from msgspec.structs import replace

from control.controllers.framework.controller import (
    Controller,
    ControllerContext,
    Enqueue,
    NamespacedName,
    enqueue_changed,
)
from control.controllers.framework.ownerreferences import controller_reference
from control.controllers.network import topologyhints
from control.views import Pod
from steersman import quantity
from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import WARNING, Create, Delete, Failure, Patch, Plan, RecordEvent, Result
from steersman.selectors import from_labels
from steersman.types import EndpointSlice, Node, Service
from steersman.types.apps import Endpoint, EndpointConditions, EndpointHints, EndpointPort, ForNode, ForZone
from steersman.types.core import ObjectReference, ServicePort
from steersman_common.labels import ZONE_LABEL

NAME = "endpointslice-controller"
SLICE_MAX = 100  # endpoints; Kubernetes' default: a change sends at most this many to every node
SERVICE_LABEL = "kubernetes.io/service-name"
MANAGED_BY_LABEL = "endpointslice.kubernetes.io/managed-by"
MANAGED_BY = "endpointslice-controller.k8s.io"
HEADLESS_LABEL = "service.kubernetes.io/headless"
# Labels of nodes without pods.
CONTROL_PLANE = ("node-role.kubernetes.io/control-plane", "node-role.kubernetes.io/master")
GENERATED_BASE_MAX = 57  # a slice's name ends in "-" and five more characters

Group = tuple[str, tuple[EndpointPort, ...]]  # address type and ports: what all endpoints of a slice share


@dataclass(frozen=True, slots=True)
class View:
    """A Service with its pods and its EndpointSlices.

    Attributes:
    service: whose endpoints.
    pods: of its namespace, those that its selector matches.
    slices: those that this controller wrote for it.
    zones: zone by node name.
    cpus: of the nodes that pods may run on, by zone; only for Services that ask for hints by it.
    """

    service: Service
    pods: tuple[Pod, ...]
    slices: tuple[EndpointSlice, ...]
    zones: Mapping[str, str] = field(default_factory=dict)
    cpus: Mapping[str, float] = field(default_factory=dict)


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001 - every decision has this form
    """Make the slices match the pods."""
    plan = Plan()
    service = view.service
    if service.deleting:
        return plan.result()  # the garbage collector takes the slices
    if not service.spec.selector or service.spec.type == "ExternalName":
        for one in view.slices:
            plan.add(_delete(one), f"delete slice {one.name}: the Service selects no pods")
        return plan.result()
    labels = _labels(service)
    wanted = _wanted(view)
    present: dict[Group, list[EndpointSlice]] = {group: [] for group in wanted}
    spare: list[EndpointSlice] = []
    for one in sorted(view.slices, key=lambda s: s.name):
        if not one.deleting:
            present.get((one.address_type, one.ports), spare).append(one)
    for group, endpoints in wanted.items():
        slices = present[group] or [one for one in spare if one.address_type == group[0]][:1]
        spare = [one for one in spare if one not in slices]
        _place(service, group, endpoints, slices, labels, plan)
    for one in spare:
        plan.add(_delete(one), f"delete slice {one.name}: no endpoint has its ports")
    return plan.result()


def _wanted(view: View) -> dict[Group, dict[str, Endpoint]]:
    """Endpoints by the pod's uid, grouped by address type and ports."""
    service = view.service
    families = service.spec.ip_families or ("IPv4",)
    groups: dict[Group, dict[str, Endpoint]] = {}
    for pod in view.pods:
        if pod.finished:
            continue
        ports = _ports(service, pod)
        for family in families:
            address = _address(pod, family)
            if address:
                endpoint = _endpoint(view, pod, address)
                groups.setdefault((family, ports), {})[pod.uid] = endpoint
    if topologyhints.wants_hints(service.metadata.annotations):
        groups = _hinted(groups, view.cpus)
    for family in families:
        if not any(group[0] == family for group in groups):
            groups[family, ()] = {}
    return groups


def _hinted(groups: Mapping[Group, dict[str, Endpoint]], cpus: Mapping[str, float]) -> dict[Group, dict[str, Endpoint]]:
    """The endpoints with the zones whose clients they are for, family by family."""
    made: dict[Group, dict[str, Endpoint]] = {}
    for family in {group[0] for group in groups}:
        mine = {group: endpoints for group, endpoints in groups.items() if group[0] == family}
        ready = {
            uid: one.zone or "" for endpoints in mine.values() for uid, one in endpoints.items() if one.conditions.ready
        }
        zones = topologyhints.zones_for(ready, cpus)
        for group, endpoints in mine.items():
            made[group] = {uid: replace(one, hints=_for_zone(zones.get(uid))) for uid, one in endpoints.items()}
    return made


def _for_zone(zone: str | None) -> EndpointHints | None:
    return EndpointHints(for_zones=(ForZone(name=zone),)) if zone else None


def _address(pod: Pod, family: str) -> str:
    addresses = [one.ip for one in pod.status.pod_ips] or ([pod.status.pod_ip] if pod.status.pod_ip else [])
    return next((ip for ip in addresses if (":" in ip) == (family == "IPv6")), "")


def _ports(service: Service, pod: Pod) -> tuple[EndpointPort, ...]:
    """The ports as this pod serves them; a named one that it does not have is left out."""
    if service.headless and not service.spec.ports:
        return ()
    found = []
    for port in service.spec.ports:
        number = target_port(port, pod)
        if number is not None:
            found.append(
                EndpointPort(name=port.name, port=number, protocol=port.protocol, app_protocol=port.app_protocol)
            )
    return tuple(found)


def target_port(port: ServicePort, pod: Pod) -> int | None:
    """The number that a Service's port means in a pod; None when the pod has no port of that name and protocol."""
    target = port.target_port
    if isinstance(target, int):
        return target or port.port
    sidecars = (c for c in pod.spec.init_containers if c.restart_policy == "Always")
    for container in (*pod.spec.containers, *sidecars):
        for candidate in container.ports:
            if candidate.name == target and candidate.protocol == port.protocol:
                return candidate.container_port
    return None


def _endpoint(view: View, pod: Pod, address: str) -> Endpoint:
    serving, terminating = pod.ready or pod.silent, pod.deleting
    ready = view.service.spec.publish_not_ready_addresses or (pod.ready and not terminating)
    named = pod.spec.hostname if pod.spec.hostname and pod.spec.subdomain == view.service.name else None
    return Endpoint(
        addresses=(address,),
        conditions=EndpointConditions(ready=ready, serving=serving, terminating=terminating),
        hostname=named,
        node_name=pod.spec.node_name or None,
        target_ref=ObjectReference(kind="Pod", namespace=pod.namespace, name=pod.name, uid=pod.uid),
        zone=view.zones.get(pod.spec.node_name),
        hints=_hints(view, pod) if ready else None,
    )


def _hints(view: View, pod: Pod) -> EndpointHints | None:
    """Which clients should prefer this endpoint: those in the same zone, or on the same node (KEP-4444, KEP-3015)."""
    distribution, node = view.service.spec.traffic_distribution, pod.spec.node_name
    zone = view.zones.get(node)
    for_zones = (ForZone(name=zone),) if zone and distribution else ()
    for_nodes = (ForNode(name=node),) if node and distribution == "PreferSameNode" else ()
    return EndpointHints(for_zones=for_zones, for_nodes=for_nodes) if for_zones or for_nodes else None


def _place(
    service: Service,
    group: Group,
    endpoints: dict[str, Endpoint],
    slices: list[EndpointSlice],
    labels: dict[str, str],
    plan: Plan,
) -> None:
    """Distribute one group's endpoints over its slices."""
    homeless = dict(endpoints)
    contents: dict[str, list[Endpoint]] = {}
    changed: set[str] = set()
    for one in slices:
        kept = []
        for endpoint in one.endpoints:
            uid = endpoint.target_ref.uid if endpoint.target_ref is not None else ""
            now = homeless.pop(uid, None)
            if now is not None:
                kept.append(now)
        contents[one.name] = kept
        if tuple(kept) != one.endpoints:
            changed.add(one.name)
    by_name = {one.name: one for one in slices}
    # Fill first what is written anyway, then the fullest that takes all of the rest, then new slices.
    new = [homeless[uid] for uid in sorted(homeless, key=lambda uid: _order(homeless[uid]))]
    for name in [name for name in contents if name in changed]:
        new = _fill(contents[name], new)
    if new and len(new) < SLICE_MAX:
        fitting = [name for name in contents if len(contents[name]) + len(new) <= SLICE_MAX]
        if fitting:
            name = max(fitting, key=lambda n: (len(contents[n]), n))
            changed.add(name)
            new = _fill(contents[name], new)
    keep_one = not endpoints
    for name, content in contents.items():
        one = by_name[name]
        if not content and not keep_one:
            plan.add(_delete(one), f"delete slice {name}: it is empty")
            continue
        if not content and keep_one:
            keep_one = False
        patch: dict[str, Any] = {}
        if name in changed:
            patch["endpoints"] = [endpoint.to_dict() | _explicit(endpoint) for endpoint in content]
        if one.ports != group[1]:
            patch["ports"] = _port_documents(group)
        if one.metadata.labels != labels:
            gone = {key: None for key in one.metadata.labels if key not in labels}
            patch["metadata"] = {"labels": {**gone, **labels}}
        if patch:
            plan.add(Patch(EndpointSlice, name, patch, one.namespace, uid=one.uid), f"update slice {name}")
    while new or keep_one:
        keep_one = False
        part, new = new[:SLICE_MAX], new[SLICE_MAX:]
        plan.add(
            _create(service, group, part, labels),
            f"create a slice of {len(part)} endpoints for {service.name}",
        )


def _fill(content: list[Endpoint], new: list[Endpoint]) -> list[Endpoint]:
    room = SLICE_MAX - len(content)
    content.extend(new[:room])
    return new[room:]


def _order(endpoint: Endpoint) -> str:
    return endpoint.target_ref.name if endpoint.target_ref is not None else ""


def _explicit(endpoint: Endpoint) -> dict[str, Any]:
    """Conditions with their False values: absent would mean unknown."""
    known = endpoint.conditions
    return {
        "conditions": {"ready": known.ready, "serving": known.serving, "terminating": known.terminating},
        "addresses": list(endpoint.addresses),
    }


def _labels(service: Service) -> dict[str, str]:
    labels = {key: value for key, value in service.metadata.labels.items() if key != HEADLESS_LABEL}
    labels[SERVICE_LABEL] = service.name
    labels[MANAGED_BY_LABEL] = MANAGED_BY
    if service.headless:
        labels[HEADLESS_LABEL] = ""
    return labels


def _create(service: Service, group: Group, endpoints: Iterable[Endpoint], labels: dict[str, str]) -> Create:
    about = reference(service)
    document = {
        "apiVersion": EndpointSlice.API_VERSION,
        "kind": EndpointSlice.KIND,
        "metadata": {
            "generateName": f"{service.name[:GENERATED_BASE_MAX]}-",
            "namespace": service.namespace,
            "labels": labels,
            "ownerReferences": [controller_reference(service)],
        },
        "addressType": group[0],
        "endpoints": [endpoint.to_dict() | _explicit(endpoint) for endpoint in endpoints],
        "ports": _port_documents(group),
    }
    failed = RecordEvent(about, WARNING, "FailedToCreateEndpointSlices", "Error creating an EndpointSlice: ")
    return Create(document, service.namespace, failed=failed)


def _port_documents(group: Group) -> list[dict[str, Any]]:
    return [
        {"name": port.name, "port": port.port, "protocol": port.protocol}
        | ({"appProtocol": port.app_protocol} if port.app_protocol else {})
        for port in group[1]
    ]


def _delete(one: EndpointSlice) -> Delete:
    return Delete(EndpointSlice, one.name, one.namespace, uid=one.uid)


class EndpointSliceController(Controller[NamespacedName, View]):
    """Looks at a Service when it, a pod that it selects or selected, or one of its slices changes."""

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
            if old is not None and new is not None and _facts(old) == _facts(new):
                return
            cause = self._pods.change_revision
            for service in self._services.list(pod.namespace):
                selector = service.spec.selector.items()
                if selector and any(selector <= one.metadata.labels.items() for one in (old, new) if one is not None):
                    enqueue((service.namespace, service.name), cause)

        def slice_changed(old: EndpointSlice | None, new: EndpointSlice | None) -> None:
            one = new or old
            assert one is not None
            name = one.metadata.labels.get(SERVICE_LABEL)
            if name and one.metadata.labels.get(MANAGED_BY_LABEL) == MANAGED_BY:
                enqueue((one.namespace, name), self._slices.change_revision)

        def node_changed(old: Node | None, new: Node | None) -> None:
            zones = [one.metadata.labels.get(ZONE_LABEL) if one is not None else None for one in (old, new)]
            moved, weighs = zones[0] != zones[1], _weight(old) != _weight(new)
            for service in self._services.list() if moved or weighs else ():
                if moved or topologyhints.wants_hints(service.metadata.annotations):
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
        zones = {node.name: node.metadata.labels[ZONE_LABEL] for node in nodes if node is not None and _zoned(node)}
        slices = (
            one
            for one in self._slices.by_index("service", f"{service.namespace}/{service.name}")
            if one.metadata.labels.get(MANAGED_BY_LABEL) == MANAGED_BY
        )
        return View(service, tuple(pods), tuple(slices), zones, self._cpus(service))

    def _cpus(self, service: Service) -> dict[str, float]:
        found: dict[str, float] = {}
        if topologyhints.wants_hints(service.metadata.annotations):
            for node in self._nodes.list():
                if _zoned(node) and (cpus := _weight(node)):
                    zone = node.metadata.labels[ZONE_LABEL]
                    found[zone] = found.get(zone, 0.0) + cpus
        return found


def service_of(one: EndpointSlice) -> tuple[str, ...]:
    """The index "service": by the Service that a slice belongs to, "namespace/name"."""
    name = one.metadata.labels.get(SERVICE_LABEL)
    return (f"{one.namespace}/{name}",) if name else ()


def _zoned(node: Node) -> bool:
    return ZONE_LABEL in node.metadata.labels


def _weight(node: Node | None) -> float:
    """The CPUs of a node that pods may run on."""
    if node is None or not node.ready or any(label in node.metadata.labels for label in CONTROL_PLANE):
        return 0.0
    return float(quantity.parse(node.status.allocatable.get("cpu", "0")))


def _facts(pod: Pod) -> tuple[Any, ...]:
    """The parts of a pod that appear in its endpoint: most changes of a pod affect none of them."""
    return (
        pod.uid,
        pod.metadata.labels,
        pod.status.pod_ips or pod.status.pod_ip,
        pod.ready,
        pod.finished,
        pod.deleting,
        pod.spec.node_name,
    )
