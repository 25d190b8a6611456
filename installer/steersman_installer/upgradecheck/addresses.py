"""Checks of the Gateways and Services that answer at the nodes' addresses, although they ask for something else."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Final

from steersman.types import Service
from steersman_common.components.services import is_on_nodes
from steersman_common.foreign.values import metallb_key, other_address_key, requested_addresses
from steersman_common.network import externaladdresses
from steersman_common.network.nodebalancer import GATEWAY_NAME, PROXY_SERVICE
from steersman_common.text.shell import shell_command
from steersman_control.controllers.network import nodebalancer
from steersman_control.ingress.gateway import sharing
from steersman_control.ingress.gateway.addresses import OWN_ADDRESS, SHARED_ADDRESS, Addressing, is_managed, requested
from steersman_control.ingress.gateway.definitions import GROUP
from steersman_control.ingress.gateway.features import WITH_POOL
from steersman_control.ingress.gateway.listeners import PORT_PROTOCOLS
from steersman_control.ingress.gateway.views import Gateway, GatewayClass, ListenerSet
from steersman_installer.upgradecheck.routes import command
from steersman_installer.upgradecheck.state import Affected, Cluster, label

KINDS: Final = ("services", f"gateways.{GROUP}", f"gatewayclasses.{GROUP}", f"listenersets.{GROUP}")
SHARE: Final = f"{SHARED_ADDRESS}=true"

Ports = dict[str, tuple[str, set[tuple[int, str | None]]]]  # by Gateway: its creation time, and its ports and protocols


def shared_addresses(cluster: Cluster) -> Iterator[Affected]:
    """Find the Gateways and Services that would become pending."""
    services = cluster.views("services", Service)
    for service in filter(is_on_nodes, services):
        is_served = service.status.load_balancer.ingress and not requested_addresses(service.metadata.annotations)
        if not is_served or not nodebalancer.other_address(service):
            continue
        if is_managed(service):
            name = f"gateway/{service.metadata.labels[GATEWAY_NAME]}"
            fix = shell_command("steer annotate {} {} --overwrite", name, SHARE, namespace=service.namespace)
        else:
            fix = command(
                "steer annotate {} {}", "service", service, f"{other_address_key(service.metadata.annotations)}-"
            )
        yield Affected(f"{label('service', service)} asks for another address: {fix}", breaks=True)
    gateways = [gateway for gateway in cluster.views("gateways", Gateway) if _own_address(gateway) is not None]
    addressing = _addressing(cluster, services)
    ports = _ports(cluster, [gateway for gateway in gateways if _own_address(gateway) == "False"])
    for gateway in gateways:
        for problem, fix in _problems(gateway, addressing, ports):
            yield Affected(f"{label('gateway', gateway)} {problem}: {fix}", breaks=True)
    owners: list[Gateway | ListenerSet] = [*gateways, *cluster.views("listenersets", ListenerSet)]
    for owner in owners:
        if any(entry.tls is not None and entry.tls.frontend_validation is not None for entry in owner.spec.listeners):
            edit = command("steer edit {}", owner.KIND.lower(), owner)
            yield Affected(
                f"{label(owner.KIND, owner)} has tls.frontendValidation, which is ignored: {edit}", breaks=True
            )


def _problems(gateway: Gateway, addressing: Addressing, ports: Ports) -> Iterator[tuple[str, str]]:
    """Yield what would stop a Gateway, and the command that keeps it where it answers today."""

    def patch(spec: dict[str, object]) -> str:
        return command("steer patch {} --type merge -p {}", "gateway", gateway, json.dumps({"spec": spec}))

    share = command("steer annotate {} {} --overwrite", "gateway", gateway, SHARE)
    if refusal := sharing.refusal(gateway):
        is_address = refusal.reason == "UnsupportedAddress"
        yield (
            "is not accepted",
            patch({"addresses": None} if is_address else {"infrastructure": {"parametersRef": None}}),
        )
    if gateway.key not in ports:
        return
    if sharing.other_address(gateway, addressing):
        annotations = gateway.spec.infrastructure.annotations
        if not sharing.names_foreign_address(gateway, addressing):
            yield "asks for another address", share
        elif requested(gateway):
            yield "names an address that no node has", patch({"addresses": None})
        else:
            key = metallb_key(annotations, "loadBalancerIPs")
            yield "names an address that no node has", patch({"infrastructure": {"annotations": {key: None}}})
    if not addressing.has_pool and not sharing.has_chosen_sharing(gateway):
        created, own_ports = ports[gateway.key]
        earlier = (used for key, (since, used) in ports.items() if key != gateway.key and since <= created)
        if any(own_ports & used for used in earlier):
            yield "shares a port with another Gateway", share


def _own_address(gateway: Gateway) -> str | None:
    """Return the status of the condition `OWN_ADDRESS`, which only our Gateways have."""
    conditions = gateway.status.get("conditions", ())
    return next((str(condition["status"]) for condition in conditions if condition["type"] == OWN_ADDRESS), None)


def _addressing(cluster: Cluster, services: list[Service]) -> Addressing:
    shared = [
        entry.ip
        for service in services
        if service.key == PROXY_SERVICE
        for entry in service.status.load_balancer.ingress
    ]
    features = [
        entry
        for item in cluster.views("gatewayclasses", GatewayClass)
        for entry in item.status.get("supportedFeatures", ())
    ]
    by_node = [node.status.addresses for node in cluster.nodes]
    return Addressing(
        shared=tuple(shared),
        nodes={entry.address for addresses in by_node for entry in addresses},
        has_pool=any(name in features or {"name": name} in features for name in WITH_POOL),
        public={address for addresses in by_node for address in externaladdresses.public_addresses(addresses)},
    )


def _ports(cluster: Cluster, gateways: list[Gateway]) -> Ports:
    sets = cluster.views("listenersets", ListenerSet)
    ports = {}
    for gateway in gateways:
        listeners = list(gateway.spec.listeners)
        for listener_set in sets:
            parent = listener_set.spec.parent_ref
            if f"{parent.namespace or listener_set.namespace}/{parent.name}" == gateway.key:
                listeners += listener_set.spec.listeners
        used = {(entry.port, PORT_PROTOCOLS.get(entry.protocol)) for entry in listeners}
        ports[gateway.key] = gateway.metadata.creation_timestamp, {port for port in used if port[1] in sharing.MERGED}
    return ports
