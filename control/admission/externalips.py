"""Restricts new `externalIPs`. A Service can name any address there, and then receives the cluster's traffic to it.

The hardened profile refuses them all, as Kubernetes' DenyServiceExternalIPs does. Otherwise an address and port stay
with the namespace that uses them. What a Service already has can be kept or removed.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from control.admission.chain import DELETE, Request, View
from steersman.errors import ApiError
from steersman.types import Service
from steersman_common.holders import held_ports
from steersman_common.ipfamilies import canonical
from steersman_common.nodebalancer import port_name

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
    if len(ports) * len(_external_ips(new)) > max(MAX_ENDPOINTS, len(_ports(old)) * len(had)):
        return request.forbidden(
            f"spec.externalIPs and spec.ports have more than {MAX_ENDPOINTS} combinations: list fewer"
        )
    added_ports = ports - _ports(old)
    wanted = {address: added_ports if address in had else ports for address in _external_ips(new)}
    for document in view.objects("Service", "") if any(wanted.values()) else ():
        other = Service.from_dict(dict(document))
        if other.key != new.key and (endpoint := next(_in_use(other, wanted), "")):
            if other.namespace != new.namespace:
                return request.forbidden(
                    f"spec.externalIPs: a Service in namespace {other.namespace} already uses {endpoint}. "
                    "Use another address or port"
                )
            request.warnings.append(f"Service {other.name} also uses {endpoint}, and only one of them gets the traffic")
    return None


def _in_use(service: Service, wanted: dict[str, set[str]]) -> Iterator[str]:
    """Describe a port that a Service uses, for each of the wanted addresses."""
    used = {
        canonical(entry.ip): {port_name(port.port, port.protocol) for port in held_ports(service, entry.ip)}
        for entry in service.status.load_balancer.ingress
    }
    used |= dict.fromkeys((*service.spec.cluster_ips, *_external_ips(service)), _ports(service))
    for address in sorted(used.keys() & wanted.keys()):
        if common := used[address] & wanted[address]:
            yield f"port {min(common)} on {address}"


def _external_ips(service: Service) -> set[str]:
    return set(map(canonical, service.spec.external_ips))


def _ports(service: Service) -> set[str]:
    return {port_name(port.port, port.protocol) for port in service.spec.ports}
