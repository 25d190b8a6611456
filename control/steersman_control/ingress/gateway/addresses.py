"""Decides which Gateways have an address of their own, and assigns the proxy ports behind those addresses.

Such a Gateway has a LoadBalancer Service (`steersman_control.ingress.gatewayservices`), which forwards each of its ports to a
separate port of the nodes' proxies. All other Gateways share the address and the ports of the Ingresses, if `sharing`
allows it.

A Gateway keeps its kind of address, because DNS records point to it. Its condition `OWN_ADDRESS` records the kind.

Separate ports work with any load balancer. Filter chains by destination address would not, because a balancer that
proxies changes that address. Envoy pods for each Gateway would need an image, and cost memory.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass, field
from itertools import chain
from typing import Final

from steersman.types import Service
from steersman.types.proxy import Chain, Port
from steersman_common.network.nodebalancer import GATEWAY_MANAGER
from steersman_common.wellknown import MANAGED_BY_LABEL
from steersman_control.ingress.claims import digest
from steersman_control.ingress.gateway.references import Lookup
from steersman_control.ingress.gateway.views import Gateway
from steersman_control.ingress.takenports import PortUsers

SHARED_ADDRESS: Final = "steersman.io/shared-address"  # a Gateway's annotation: "true" or "false"
OWN_ADDRESS: Final = "steersman.io/OwnAddress"  # a Gateway's condition
MANAGED_BY, MANAGER = MANAGED_BY_LABEL, GATEWAY_MANAGER  # a label of the Gateways' Services
PROXY_PORTS: Final = range(28100, 30000)  # below node ports and ephemeral ports, and unused by common servers
SERVICE_NAME: Final = re.compile(r"[a-z][-a-z0-9]{0,62}")


@dataclass(frozen=True, slots=True)
class Addressing:
    """The addresses and proxy ports that are available to Gateways.

    Attributes:
        shared: the addresses of the Ingresses.
        nodes: all addresses of the nodes, at which the shared ports answer too.
        public: those of them that are meant for clients outside.
        has_pool: whether LoadBalancer Services get addresses of their own.
        proxy_ports: the ports that the previous translation assigned, by `OwnAddress.port_key`.
        problems: why a Gateway's Service could not be written, by the Gateway's key.
        services: the Services that may have taken a listener's port.
    """

    shared: tuple[str, ...] = ()
    nodes: Collection[str] = ()
    has_pool: bool = False
    proxy_ports: Mapping[str, int] = field(default_factory=dict)
    problems: Mapping[str, str] = field(default_factory=dict)
    services: PortUsers = field(default_factory=PortUsers)
    public: Collection[str] = ()


@dataclass(slots=True)
class OwnAddress:
    """A Gateway with an address of its own.

    Attributes:
        listening: the transports and ports of its listeners.
        proxy_ports: the proxy port for each listener, and for ACME challenges.
    """

    gateway: Gateway
    listening: set[tuple[str, int]] = field(default_factory=set)
    proxy_ports: dict[tuple[str, int], int] = field(default_factory=dict)

    def port_key(self, transport: str, number: int) -> str:
        return f"{self.gateway.key}/{transport}/{number}"

    def port(self, transport: str, number: int, chains: tuple[Chain, ...]) -> Port:
        proxy_port = self.proxy_ports[transport, number]
        return Port(number=proxy_port, protocol=transport, chains=chains, gateway=self.gateway.key, gateway_port=number)


def private_table(table: str, gateway: Gateway) -> str:
    """Return the name of a Gateway's own route table for the port of a shared table."""
    return f"{table}.{gateway.namespace}.{gateway.name}"


def requested(gateway: Gateway) -> list[str]:
    """Return the IP addresses in a Gateway's spec."""
    return [address.value for address in gateway.spec.addresses if address.type == "IPAddress" and address.value]


def has_own_address(gateway: Gateway, addressing: Addressing) -> bool:
    """Whether a Gateway gets its own address.

    Its annotation decides first, then its requested addresses, and then its current status. A new Gateway gets its own
    address if the cluster has a pool.
    """

    def any_is_shared(addresses: Iterable[str]) -> bool:
        return any(address in addressing.shared or address in addressing.nodes for address in addresses)

    if (choice := gateway.metadata.annotations.get(SHARED_ADDRESS)) in ("true", "false"):
        return choice == "false"
    if addressing.has_pool and (requested_ips := requested(gateway)):
        return not any_is_shared(requested_ips)
    for condition in gateway.status.get("conditions", ()):
        if condition["type"] == OWN_ADDRESS:
            return bool(condition["status"] == "True")
    served_before_upgrade = any_is_shared(address["value"] for address in gateway.status.get("addresses", ()))
    return addressing.has_pool and not served_before_upgrade


def service_name(gateway: Gateway) -> str:
    """Return the name of a Gateway's Service. A Gateway name that is not valid for a Service is hashed."""
    name = f"{gateway.name}-steersman"
    return name if SERVICE_NAME.fullmatch(name) else f"gateway-{digest(gateway.name)}"


def service_of(gateway: Gateway, lookup: Lookup) -> Service | None:
    """Look up a Gateway's Service by name. The result may be an unrelated Service: see `is_managed`."""
    service: Service | None = lookup("Service", f"{gateway.namespace}/{service_name(gateway)}")
    return service


def is_managed(service: Service) -> bool:
    return service.metadata.labels.get(MANAGED_BY) == MANAGER


def free_proxy_port(key: str, taken: Collection[int]) -> int | None:
    """Return an unused proxy port, or None.

    The search starts at a hash of the key, so a port that was just released rarely goes to another Gateway.
    """
    start = int(digest(key), 16) % len(PROXY_PORTS)
    return next((port for port in chain(PROXY_PORTS[start:], PROXY_PORTS[:start]) if port not in taken), None)
