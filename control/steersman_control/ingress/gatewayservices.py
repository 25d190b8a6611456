"""Keeps a LoadBalancer Service, with the nodes' proxies as its endpoints, for each Gateway that has its own address.

The Service and its EndpointSlice are in the Gateway's namespace and are owned by the Gateway, so they are deleted with it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from typing import Any, Final

from steersman import ApiError, AsyncClient
from steersman.types.proxy import Port
from steersman_common.network import mesh
from steersman_common.network.nodebalancer import GATEWAY_NAME
from steersman_control.ingress import proxyservice
from steersman_control.ingress.gateway import addresses
from steersman_control.ingress.gateway.addresses import OwnAddress
from steersman_control.ingress.gateway.references import Lookup
from steersman_control.ingress.gateway.views import API_VERSION, Gateway
from steersman_control.ingress.proxyservice import ServicePort

MAX_LABEL_VALUE: Final = 63


def service_ports(own: OwnAddress, open_ports: Collection[tuple[str, int]]) -> list[ServicePort]:
    """Return the listeners' ports, and the port for ACME challenges if the proxies have it open."""
    return [
        ServicePort(transport, number, target)
        for (transport, number), target in sorted(own.proxy_ports.items())
        if (transport, number) in own.listening or (transport, target) in open_ports
    ]


def desired_objects(
    gateway: Gateway, ports: list[ServicePort], nodes: proxyservice.NodeAddresses
) -> tuple[dict[str, Any], ...]:
    """Return the Service and its EndpointSlice."""
    infrastructure = gateway.spec.infrastructure
    owner = {"apiVersion": API_VERSION, "kind": Gateway.KIND, "name": gateway.name, "uid": gateway.uid}
    metadata = {
        "name": addresses.service_name(gateway),
        "namespace": gateway.namespace,
        "ownerReferences": [{**owner, "controller": True}],
    }
    labels = {
        **infrastructure.labels,
        GATEWAY_NAME: gateway.name[:MAX_LABEL_VALUE].rstrip("-."),
        addresses.MANAGED_BY: addresses.MANAGER,
        mesh.LABEL: mesh.DISABLED,
    }
    service, *slices = proxyservice.documents(metadata, ports, nodes)
    service["metadata"] = {**metadata, "labels": labels, "annotations": infrastructure.annotations}
    for address in addresses.requested(gateway)[:1]:
        service["spec"]["loadBalancerIP"] = address
    return service, *slices


class GatewayServices:
    """Writes a Service when its Gateway, its ports or the nodes change, and when somebody else has changed it.

    Attributes:
        problems: why a Gateway's Service could not be written, by the Gateway's key. Each `keep` tries those again.
    """

    def __init__(self, client: AsyncClient, lookup: Lookup) -> None:
        self.problems: dict[str, str] = {}
        self._client = client
        self._lookup = lookup
        self._written: dict[str, tuple[object, ...]] = {}

    async def keep(
        self,
        gateways: Iterable[Gateway],
        own_addresses: Mapping[str, OwnAddress],
        ports: Iterable[Port],
        nodes: proxyservice.NodeAddresses,
    ) -> None:
        """Reconcile the Gateways' Services. Delete the Service of each Gateway that is not in `own_addresses`."""
        open_ports = {(port.protocol, port.number) for port in ports}
        written, problems = {}, {}
        for gateway in gateways:
            service, own_address = addresses.service_of(gateway, self._lookup), own_addresses.get(gateway.key)
            is_foreign = service is not None and not addresses.is_managed(service)
            try:
                if own_address is None:
                    if service is not None and not is_foreign:
                        await proxyservice.delete(self._client, service.namespace, service.name)
                elif is_foreign:
                    problems[gateway.key] = "another Service has that name: rename that Service or the Gateway"
                elif not gateway.deleting and (own_ports := service_ports(own_address, open_ports)):
                    state = gateway.uid, gateway.spec, own_ports, nodes, service and service.spec
                    if state != self._written.get(gateway.key) or service is None:
                        await self._apply(desired_objects(gateway, own_ports, nodes))
                    written[gateway.key] = state
            except ApiError as error:
                problems[gateway.key] = error.message
        self._written, self.problems = dict(written), problems

    async def _apply(self, documents: Iterable[dict[str, Any]]) -> None:
        for document in documents:
            [result] = await self._client.apply([document], server_side=True, force=True)
            if result.error is not None:
                raise result.error
