"""Restricts new `externalIPs`. A Service can name any address there, and then receives the cluster's traffic to it.

The hardened profile refuses them all, as Kubernetes' DenyServiceExternalIPs does. Otherwise an address and port stay
with the namespace that uses them, and a user who is confined to a namespace by Pod Security can add none.
What a Service already has can be kept or removed.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from steersman.errors import ApiError
from steersman.types import Service
from steersman_common.network.holders import held_ports
from steersman_common.network.ipfamilies import canonical
from steersman_common.network.nodebalancer import PROXY_SERVICE, RESERVED_PORTS, port_name, reserved_web_ports
from steersman_common.pods.securitystandards import PRIVILEGED
from steersman_control.admission.chain import DELETE, Request, View
from steersman_control.admission.podsecuritylevels import policy_of

CLUSTER_PORTS: Final = {port_name(number, "TCP") for number in RESERVED_PORTS - {22}}  # SSH may have been moved
MAX_ENDPOINTS: Final = 50_000  # addresses times ports of one Service: every node has a rule for each


def validate(request: Request, view: View) -> ApiError | None:
    if request.operation == DELETE or request.subresource or not request.subject.get("spec", {}).get("externalIPs"):
        return None
    new, old = Service.from_dict(request.subject), Service.from_dict(request.old or {})
    if view.config.deny_external_ips and not set(new.spec.external_ips) <= set(old.spec.external_ips):
        return request.forbidden(
            "Use of external IPs is denied by admission control: the cluster runs with --profile hardened. Remove "
            "spec.externalIPs, and use a Service of type LoadBalancer or NodePort"
        )
    ports, had = _ports(new), _external_ips(old)
    if not _external_ips(new) <= had and _is_confined(request, view):
        return request.forbidden(
            "spec.externalIPs would receive other namespaces' traffic, so in a namespace that enforces Pod Security, "
            "only a user who may create Services in all namespaces can add one. Use a Service of type LoadBalancer or "
            "NodePort, or ask an administrator"
        )
    if len(ports) * len(_external_ips(new)) > max(MAX_ENDPOINTS, len(_ports(old)) * len(had)):
        return request.forbidden(
            f"spec.externalIPs and spec.ports have more than {MAX_ENDPOINTS} combinations: list fewer"
        )
    added_ports = ports - _ports(old)
    wanted = {address: added_ports if address in had else ports for address in _external_ips(new)}
    if not any(wanted.values()):
        return None
    nodes = {
        canonical(entry["address"])
        for node in view.objects("Node", "")
        for entry in node.get("status", {}).get("addresses", ())
    } & wanted.keys()
    for address in sorted(nodes):
        if reserved := wanted[address] & CLUSTER_PORTS:
            return request.forbidden(
                f"spec.externalIPs: the cluster itself uses port {min(reserved)} on {address}. Use another port"
            )
    for document in view.objects("Service", ""):
        other = Service.from_dict(dict(document))
        if other.key != new.key and (endpoint := next(_in_use(other, wanted, nodes), "")):
            if other.namespace != new.namespace:
                return request.forbidden(
                    f"spec.externalIPs: a Service in another namespace already uses {endpoint}. "
                    "Use another address or port"
                )
            request.warnings.append(f"Service {other.name} also uses {endpoint}, and only one of them gets the traffic")
    return None


def _is_confined(request: Request, view: View) -> bool:
    labels = (view.namespace or {}).get("metadata", {}).get("labels") or {}
    levels, _ = policy_of(labels, view.config.pod_security.defaults)
    return levels.enforce.level != PRIVILEGED and not view.is_allowed(request.caller, "create", "services", "", "")


def _in_use(service: Service, wanted: dict[str, set[str]], nodes: set[str]) -> Iterator[str]:
    """Describe a port that a Service uses, for each of the wanted addresses."""
    reserved = set(reserved_web_ports(service))
    used = {}
    for entry in service.status.load_balancer.ingress:
        held = {port_name(port.port, port.protocol) for port in held_ports(service, entry.ip)}
        used[canonical(entry.ip)] = held | reserved
    used |= dict.fromkeys((*service.spec.cluster_ips, *_external_ips(service)), _ports(service))
    on_nodes = {port_name(port.node_port, port.protocol) for port in service.spec.ports}
    if service.key == PROXY_SERVICE:
        on_nodes |= _ports(service) | reserved
    used |= {address: on_nodes.union(used.get(address, ())) for address in nodes}
    for address in sorted(used.keys() & wanted.keys()):
        if common := used[address] & wanted[address]:
            yield f"port {min(common)} on {address}"


def _external_ips(service: Service) -> set[str]:
    return set(map(canonical, service.spec.external_ips))


def _ports(service: Service) -> set[str]:
    return {port_name(port.port, port.protocol) for port in service.spec.ports}
