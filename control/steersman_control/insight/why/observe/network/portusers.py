"""Finds the Services that have a port outside the cluster, among those that the caller may read."""

from __future__ import annotations

from typing import Final

from steersman.types import Node, Service
from steersman_common.network.ipfamilies import FAMILIES
from steersman_common.network.nodebalancer import PROXY_SERVICE, condition_of
from steersman_common.network.serviceaddresses import external_destinations, node_aliases
from steersman_control.insight.why.cluster.view import View, per_view

EXPOSED_MARKERS: Final = (b'"LoadBalancer"', b'"NodePort"', b'"externalIPs"')  # other Services need not be decoded


@per_view
def exposed_services(view: View) -> list[Service]:
    """Return the Services that may have such a port, except the proxies' own."""
    return [service for service in view.search_readable(Service, EXPOSED_MARKERS) if service.key != PROXY_SERVICE]


def foreign_users_on_nodes(view: View, service: Service) -> list[str]:
    """Return the keys of other namespaces' Services that have one of this Service's ports at the nodes' addresses."""
    wanted = {(port.protocol, port.port) for port in service.spec.ports}
    on_nodes = {family.unspecified for family in FAMILIES}
    on_nodes.update(node_aliases(node.status.addresses for node in view.list(Node)))
    users = []
    for other in exposed_services(view):
        if other.namespace == service.namespace:
            continue
        if condition_of(other) is not None:  # its addresses are the nodes', also for a caller who cannot list nodes
            on_nodes.update(entry.ip for entry in other.status.load_balancer.ingress)
        for address, protocol, port in external_destinations(other):
            if address in on_nodes and (protocol, port) in wanted:
                users.append(other.key)
                break
    return users
