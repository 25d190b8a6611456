"""Creates the objects that every cluster starts with.

They are the system namespaces, the API's Service, the DNS address, and the default roles, storage class, ingress
class, priority levels and FlowSchemas.

The leader creates missing objects at the start of each term, and keeps the endpoints of `default/kubernetes` in sync
with the members. These are ordinary objects, written through the API. The API and DNS Services are recreated within
seconds of a deletion, because all pods depend on them. The other objects are recreated in the next term.
"""

from __future__ import annotations

import asyncio
import ipaddress
import logging
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.version import VERSION
from steersman_common.cluster.identity import CREATED_BY_VERSION
from steersman_common.components import switches
from steersman_common.components.ingressclass import CLASS
from steersman_common.components.ingressclass import DEFAULT as DEFAULT_INGRESS_CLASS
from steersman_common.foreign.values import local_path_class
from steersman_common.network import nodebalancer, proxyhealth
from steersman_common.network.ingressproxy import BUILT_IN_CONTROLLER
from steersman_common.network.ipfamilies import family_of
from steersman_common.notfound import or_none
from steersman_common.settings import API_OVER_IPV6, spelled_out
from steersman_common.volumes.local import PROVISIONER
from steersman_common.wellknown import DEFAULT_CLASS_ANNOTATION, SERVICE_NAME_LABEL
from steersman_control.api.authorization import reconcile as roles
from steersman_control.api.cluster.members import Members
from steersman_control.api.flowcontrol import upkeep
from steersman_control.api.pythonpolicies import definition as policies
from steersman_control.api.writes import builtin_definitions
from steersman_control.ingress.gateway.definitions import GROUP, definitions, gateway_class
from steersman_control.raft.interface import RaftStatus
from steersman_control.ranges import dualstack
from steersman_control.registry import REGISTRY, Registry
from steersman_control.registry.custom.definitions import DEFINITIONS
from steersman_control.registry.kinds.scheduling import SYSTEM_CLASSES
from steersman_control.registry.kinds.storage import is_default
from steersman_control.store.encryption import DecryptionError
from steersman_control.store.interface import Cause, Store, Txn

log = logging.getLogger("control.bootstrap")

NAMESPACES: Final = ("default", "kube-system", "kube-public", "kube-node-lease")
ACTOR: Final = builtin_definitions.MANAGER
SERVICE_RANGE: Final = "kubernetes"  # the ServiceCIDR that publishes --service-cidr
CHECK_PERIOD_S: Final = 1.0  # how often the leader checks for unreachable members and deleted objects
# Endpoints cannot hold a loopback address. A kube-apiserver on loopback also publishes one that it does not listen on.
UNREACHABLE: Final = {4: "198.51.100.1", 6: "2001:db8::1"}


def first_address(service_cidr: str) -> str:
    """The ClusterIP of default/kubernetes: the first of the range, as everywhere in Kubernetes."""
    return str(ipaddress.ip_network(service_cidr)[1])


def objects(service_cidr: str, dns_ip: str) -> list[Document]:
    """Return the initial objects, in creation order."""
    documents: list[Document] = [
        {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}} for name in NAMESPACES
    ]
    documents += [
        {
            "apiVersion": "scheduling.k8s.io/v1",
            "kind": "PriorityClass",
            "metadata": {"name": name},
            "value": value,
            "description": description,
        }
        for name, (value, description) in SYSTEM_CLASSES.items()
    ]
    documents.append(
        {
            "apiVersion": "networking.k8s.io/v1",
            "kind": "ServiceCIDR",
            "metadata": {"name": SERVICE_RANGE},
            "spec": {"cidrs": [service_cidr]},
        }
    )
    return [*documents, *services(service_cidr, dns_ip)]


def storage_class(*, default: bool) -> Document:
    """The StorageClass `local`: a claim gets a directory on the node that its pod goes to."""
    return {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": "local", "annotations": {DEFAULT_CLASS_ANNOTATION: "true"} if default else {}},
        "provisioner": PROVISIONER,
        "reclaimPolicy": "Delete",
        "volumeBindingMode": "WaitForFirstConsumer",
        "allowVolumeExpansion": True,
    }


def ingress_class(*, default: bool) -> Document:
    """The IngressClass whose Ingresses the nodes' proxies serve."""
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "IngressClass",
        "metadata": {"name": CLASS, "annotations": {DEFAULT_INGRESS_CLASS: "true"} if default else {}},
        "spec": {"controller": BUILT_IN_CONTROLLER},
    }


def services(service_cidr: str, dns_ip: str) -> list[Document]:
    """The Services of the API and, unless `dns_ip` is empty, of DNS."""
    api_labels = {"component": "apiserver", "provider": "kubernetes"}
    api_ports = [{"name": "https", "port": 443, "targetPort": 6443, "protocol": "TCP"}]
    dns_labels = {"k8s-app": "kube-dns", "kubernetes.io/name": "CoreDNS"}
    dns_ports = [
        {"name": "dns", "port": 53, "targetPort": 53, "protocol": "UDP"},
        {"name": "dns-tcp", "port": 53, "targetPort": 53, "protocol": "TCP"},
    ]
    api = _service("default", "kubernetes", api_labels, first_address(service_cidr), api_ports)
    if not dns_ip:
        return [api]
    return [api, _service("kube-system", "kube-dns", dns_labels, dns_ip, dns_ports)]


def _service(namespace: str, name: str, labels: dict[str, str], address: str, ports: list[Document]) -> Document:
    """A Service without a selector: its endpoints are not pods."""
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name, "namespace": namespace, "labels": labels},
        "spec": {"clusterIP": address, "ports": ports, "type": "ClusterIP"},
    }


def api_endpoints(rest_addresses: Sequence[str]) -> list[Document]:
    """Return the EndpointSlices of default/kubernetes for the members' REST addresses (host:port).

    There is one slice per port, because all endpoints of a slice share its ports.
    """
    hosts: dict[tuple[int, str], list[str]] = {}
    for address in sorted(set(rest_addresses)):
        host, _, port = address.rpartition(":")
        try:
            hosts.setdefault((int(port), family_of(host).name), []).append(str(ipaddress.ip_address(host.strip("[]"))))
        except ValueError:
            continue  # a host name: an EndpointSlice of addresses cannot hold it
    return [
        {
            "apiVersion": "discovery.k8s.io/v1",
            "kind": "EndpointSlice",
            "metadata": {
                "name": f"kubernetes-{port}{'-ipv6' if family == 'IPv6' else ''}" if number else "kubernetes",
                "namespace": "default",
                "labels": {SERVICE_NAME_LABEL: "kubernetes"},
            },
            "addressType": family,
            "endpoints": [{"addresses": [host], "conditions": {"ready": True}} for host in hosts[port, family]],
            "ports": [{"name": "https", "port": port, "protocol": "TCP"}],
        }
        for number, (port, family) in enumerate(sorted(hosts))
    ]


async def ensure(
    client: AsyncClient, service_cidr: str, dns_ip: str, *, balance_on_nodes: bool = False, disabled: Sequence[str] = ()
) -> None:
    """Create the missing initial objects. Raises ApiError if the store is unavailable, and only logs conflicts.

    `balance_on_nodes` takes effect only in a new cluster, so that an upgrade exposes no Service that was pending.
    The same goes for the other settings that open ports, and for the `disabled` components.
    """
    client = client.acting_as(ACTOR)
    # A cluster that already has a default class keeps it.
    needs_storage_default = not any(map(is_default, await client.list("storageclasses")))
    class_annotations = [
        existing["metadata"].get("annotations") or {} for existing in await client.list("ingressclasses")
    ]
    needs_ingress_default = not any(
        annotations.get(DEFAULT_INGRESS_CLASS) == "true" for annotations in class_annotations
    )
    builtin_classes = [storage_class(default=needs_storage_default), ingress_class(default=needs_ingress_default)]
    await _create_initial(
        client, [*objects(service_cidr, dns_ip), *builtin_classes], balance_on_nodes=balance_on_nodes, disabled=disabled
    )
    settings = (await client.get("namespaces", "kube-system"))["metadata"].get("annotations", {})
    for component in disabled:
        if switches.read(component, settings).choice != switches.DISABLED:
            log.warning("ignoring --disable=%s: %s", component, switches.ONLY_NEW_CLUSTERS)
    for object_name, error in (await _create_missing(client, [local_path_class()])).items():
        log.warning("cannot create %s: %s", object_name, error)
    await roles.ensure(client)
    await upkeep.ensure(client)


async def ensure_for_api(client: AsyncClient, service_cidr: str, rest_address: str) -> None:
    """Like `ensure`, but create only the objects that a kube-apiserver without controllers has."""
    client = client.acting_as(ACTOR)
    host, _, port = rest_address.rpartition(":")
    address = ipaddress.ip_address(host.strip("[]"))
    published = UNREACHABLE[address.version] if address.is_loopback else str(address)
    endpoints = {
        "apiVersion": "v1",
        "kind": "Endpoints",
        "metadata": {"name": "kubernetes", "namespace": "default"},
        "subsets": [{"addresses": [{"ip": published}], "ports": [{"name": "https", "port": int(port)}]}],
    }
    await _create_initial(client, [*objects(service_cidr, ""), endpoints], balance_on_nodes=False)
    await roles.ensure(client)
    await upkeep.ensure(client)


async def _create_initial(
    client: AsyncClient, desired: list[Document], *, balance_on_nodes: bool, disabled: Sequence[str] = ()
) -> None:
    """Create the missing objects of a list that starts with `objects`. Raises ApiError."""
    settings = {API_OVER_IPV6: "true", proxyhealth.ENABLED: "true"}
    settings |= spelled_out(settings)  # Serves 0.9.0: the cluster may go back to it
    if balance_on_nodes:
        settings[nodebalancer.ENABLED] = "true"
    settings |= {switches.CHOICES[component]: switches.DISABLED for component in disabled}
    desired[NAMESPACES.index("kube-system")]["metadata"]["annotations"] = settings | {CREATED_BY_VERSION: VERSION}
    # Namespaces are created first, because other objects are in them.
    for group in (desired[: len(NAMESPACES)], desired[len(NAMESPACES) :]):
        for object_name, error in (await _create_missing(client, group)).items():
            log.warning("cannot create %s: %s", object_name, error)


async def ensure_dual_stack(store: Store, ranges: dualstack.Ipv6Ranges) -> None:
    """Make the cluster dual stack, as this member's flags ask. Raises StoreError."""
    if dualstack.stored(store) is None:
        await store.commit([Txn((ranges.creation(),), Cause(0, ACTOR))])
    if (current := dualstack.stored(store)) not in (None, ranges):
        log.warning("ignoring the IPv6 ranges of this member's flags: the cluster uses %s", current)


async def _create_missing(client: AsyncClient, desired: Sequence[Document]) -> dict[str, str]:
    """Create the objects that do not exist, and return an error message for each failure. Raises ApiError."""
    missing = [document for document in desired if not await _exists(client, document)]
    if not missing:
        return {}
    problems = {}
    results = await client.batch([client.create_request(document) for document in missing])
    for document, result in zip(missing, results, strict=True):
        object_name = f"{document['kind']} {document['metadata']['name']}"
        if result.error is None:
            log.info("created %s", object_name)
        elif result.error.reason == "ServiceUnavailable":
            raise result.error
        elif result.error.reason != "AlreadyExists":
            problems[object_name] = str(result.error)
    return problems


async def keep_services(
    client: AsyncClient, store: Store, service_cidr: str, dns_ip: str, every_s: float = CHECK_PERIOD_S
) -> None:
    """Recreate the API and DNS Services whenever they are deleted, until cancelled."""
    client = client.acting_as(ACTOR)
    desired, reported = services(service_cidr, dns_ip), dict[str, str]()
    is_ipv6_published = False
    while True:
        problems = await _create_missing(client, [service for service in desired if not _is_stored(store, service)])
        for object_name, error in problems.items() - reported.items():
            log.warning("cannot create %s: %s", object_name, error)
        reported = problems
        if not is_ipv6_published and (ipv6 := dualstack.stored(store)):
            try:
                await client.patch(
                    "servicecidrs", SERVICE_RANGE, {"spec": {"cidrs": [service_cidr, ipv6.service_cidr]}}
                )
            except ApiError as error:  # the allocator does not need the ServiceCIDR, and the next leader tries again
                log.warning("cannot add the IPv6 range to the ServiceCIDR %s: %s", SERVICE_RANGE, error)
            is_ipv6_published = True
        await asyncio.sleep(every_s)


async def keep_definitions(client: AsyncClient, registry: Registry) -> None:
    """Create the missing Gateway API and PythonPolicy CRDs, and then the built-in GatewayClass, until cancelled.

    The class is deleted with its definition, so it is created again for each new definition.
    """
    client = client.acting_as(ACTOR)
    for object_name, error in (await _create_missing(client, [*definitions(), policies.definition()])).items():
        log.warning("cannot create %s: %s", object_name, error)
    supplied_uid, reported = "", dict[str, str]()  # the definition for which the class was created
    while True:
        changed = registry.changed
        uid, api_version = await _gateway_class_definition(client, registry)
        problems = {}
        if uid and uid != supplied_uid:
            problems = await _create_missing(client, [gateway_class() | {"apiVersion": api_version}])
            supplied_uid = "" if problems else uid
        for object_name, error in problems.items() - reported.items():
            log.warning("cannot create %s: %s", object_name, error)
        reported = problems
        with suppress(TimeoutError):
            async with asyncio.timeout(CHECK_PERIOD_S if problems else None):
                await changed.wait()


async def _gateway_class_definition(client: AsyncClient, registry: Registry) -> tuple[str, str]:
    """Return the UID of the definition of GatewayClass and a served apiVersion. Both are empty if it is not in use."""
    served = registry.by_prefix.get(f"/{GROUP}/gatewayclasses/")
    if served is None:
        return "", ""
    definition: Document | None = await or_none(client.get(DEFINITIONS.plural, served.qualified))
    if definition is None or "deletionTimestamp" in definition["metadata"]:
        return "", ""
    return definition["metadata"]["uid"], served.api_version


async def keep_api_published(
    client: AsyncClient, store: Store, members: Members, status: Callable[[], RaftStatus]
) -> None:
    """Keep the endpoints of default/kubernetes equal to the announced members that are reachable, until cancelled.

    This also deletes the addresses of former members, so that no client connects to them. With an external etcd, a
    member leaves without notice.
    """
    published: Sequence[str] | None = None
    while True:
        changed = members.changed
        reachable = {member.name: member.reachable for member in status().members}
        for name in members.announced.keys() - reachable.keys():
            await members.forget(name, ACTOR)
        rest_addresses = sorted(addresses.rest for name, addresses in members.announced.items() if reachable.get(name))
        slices = api_endpoints(rest_addresses)
        if rest_addresses != published or not all(_is_stored(store, endpoint_slice) for endpoint_slice in slices):
            await publish_api(client, rest_addresses)
            published = rest_addresses
        with suppress(TimeoutError):
            async with asyncio.timeout(CHECK_PERIOD_S):
                await changed.wait()


async def publish_api(client: AsyncClient, rest_addresses: Sequence[str]) -> None:
    """Set the endpoints of default/kubernetes to the members' addresses. Raises ApiError."""
    if not rest_addresses:
        return
    client = client.acting_as(ACTOR)
    desired = {document["metadata"]["name"]: document for document in api_endpoints(rest_addresses)}
    listed = await client.list("endpointslices", "default", labels=f"{SERVICE_NAME_LABEL}=kubernetes")
    existing = {item["metadata"]["name"]: item for item in listed}
    for name, document in desired.items():
        current = existing.get(name)
        if current is None:
            await client.create(document)
        elif any(current.get(key) != document[key] for key in ("endpoints", "ports")):
            document["metadata"]["resourceVersion"] = current["metadata"]["resourceVersion"]
            await client.update(document)
    for name in existing.keys() - desired.keys():
        await client.delete("endpointslices", name, "default")


def _is_stored(store: Store, document: Document) -> bool:
    """Return whether the local store has an object. A read through the API would cost a round of Raft heartbeats."""
    resource, metadata = REGISTRY.find(kind=document["kind"]), document["metadata"]
    try:
        return store.peek(resource.key(metadata["namespace"], metadata["name"])) is not None
    except DecryptionError:
        return True


async def _exists(client: AsyncClient, document: Document) -> bool:
    metadata = document["metadata"]
    kind = f"{document['apiVersion']}/{document['kind']}"
    return await or_none(client.get(kind, metadata["name"], metadata.get("namespace", ""))) is not None
