"""Explains that a Service gets the visitors of an Ingress or a Gateway, because it has their port.

The proxies cannot show this: they still answer on the node itself. So only objects are read. The status of the Ingress or
Gateway shows the conflict to everyone who may read it, and the Service is named only if the caller may read that too.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from steersman.types import Node, Service
from steersman.types.ingress import Ingress
from steersman_common.network.ipfamilies import canonical, family_of
from steersman_common.network.serviceaddresses import Destination, external_destinations, node_aliases, with_aliases
from steersman_common.nodes.inspections import Url
from steersman_control.ingress.gateway.addresses import MANAGED_BY, MANAGER
from steersman_control.ingress.takenports import ports_used_by
from steersman_control.insight.health.ingresses import taken_ports
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, listed, wrong
from steersman_control.insight.why.fixes import fix_spec
from steersman_control.insight.why.observe.network.portusers import exposed_services

UNREACHABLE: Final = "is unreachable"
PARTLY_UNREACHABLE: Final = "is unreachable at some addresses"


def of_ingress(view: View, ingress: Ingress) -> Iterator[Explanation]:
    """Explain each port that an Ingress needs, and that is taken."""
    needed = ports_used_by(ingress)
    taken = taken_ports(ingress)
    for port in needed:
        if addresses := taken.get(port):
            state = _state(ingress, addresses)
            if not taken.keys() >= set(needed):
                state = f"{state} on port {port}"
            yield explain(view, ingress.namespace, port, addresses).behind(state)


def of_ingress_url(view: View, ingress: Ingress, url: Url) -> Iterator[Explanation]:
    """Explain a URL whose port is taken. A host name may resolve to any address of the Ingress."""
    addresses = taken_ports(ingress).get(url.port, [])
    if url.host in addresses:
        yield explain(view, ingress.namespace, url.port, [url.host])
    elif addresses and all(entry.ip != url.host for entry in ingress.status.load_balancer.ingress):
        yield explain(view, ingress.namespace, url.port, addresses).behind(_state(ingress, addresses))


def of_address(view: View, namespace: str, url: Url) -> Iterator[Explanation]:
    """Explain a URL whose host is the address of a Service that does not lead to the proxies."""
    if not canonical(url.host):
        return
    for service in exposed_services(view):
        if not _is_of_gateway(service) and _addresses_of(service, "TCP", url.port, [url.host], {}):
            yield _blame(service, namespace, url.port, [url.host])
            return


def explain(view: View, namespace: str, port: int, addresses: Sequence[str], protocol: str = "TCP") -> Explanation:
    """Explain a port that is known to be taken at some of these addresses, for an object in `namespace`."""
    aliases = {address: {family_of(address).unspecified} for address in addresses}  # if the nodes are hidden
    if view.may_list(Node, ""):
        aliases = node_aliases(node.status.addresses for node in view.list(Node))
    for service in sorted(exposed_services(view), key=_is_of_gateway):  # a Gateway's own Service is the last suspect
        if held := _addresses_of(service, protocol, port, addresses, aliases):
            return _blame(service, namespace, port, held)
    cause = Cause("load-balancer-port-conflict", "another Service has port {port}, and gets the requests", port=port)
    return wrong(UNREACHABLE, cause, "ask an administrator, for whom steer why names that Service")


def _state(ingress: Ingress, addresses: Sequence[str]) -> str:
    return PARTLY_UNREACHABLE if len(addresses) < len(ingress.status.load_balancer.ingress) else UNREACHABLE


def _is_of_gateway(service: Service) -> bool:
    return service.metadata.labels.get(MANAGED_BY) == MANAGER


def _addresses_of(
    service: Service, protocol: str, port: int, addresses: Sequence[str], aliases: Mapping[str, set[str]]
) -> list[str]:
    """Select the addresses at which a Service has a port."""
    destinations = set(external_destinations(service))
    return [
        address
        for address in addresses
        if not destinations.isdisjoint(with_aliases(Destination(address, protocol, port), aliases))
    ]


def _blame(service: Service, namespace: str, port: int, addresses: Sequence[str]) -> Explanation:
    cause = Cause(
        "load-balancer-port-conflict",
        "{object}{place} has port {port} at {addresses}, and gets the requests",
        object=Ref.of(service),
        place="" if service.namespace == namespace else f" in namespace {service.namespace}",
        port=port,
        addresses=listed(addresses),
    )
    alternative = "remove its externalIPs" if service.spec.external_ips else "the type ClusterIP"
    fix = fix_spec(f"give that Service another port, or {alternative}", service)
    return replace(wrong(UNREACHABLE, cause, fix), origin=Ref.of(service))
