"""A Service's rules in the syntax of each proxy mode.

`Builder` decides which chains there are and where they lead; a `Syntax` writes them. nftables' rules go into the same table
as everything else. Those of iptables are in its table `nat` and do just the translation of addresses (`iptables.py`).
"""

from __future__ import annotations

import hashlib
import ipaddress
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final, Protocol

from steersman.types import Service
from steersman.types.core import ServicePort
from steersman_common.network.ipfamilies import FAMILIES, Family, Network, host_port
from steersman_net.kernel.ruleset import NAMES, Element, Rule, Rules, any_range, unique_name

KEEP_SOURCE_MARK = 0x8000  # on packets whose client address the endpoint must see (externalTrafficPolicy: Local)
DROP_MARK = 0x2000  # on packets to drop later, because iptables' table `nat` cannot drop
AFFINITY_SET_PREFIX = "clients"  # how the names of session affinity's sets begin


@dataclass(frozen=True, slots=True)
class Target:
    """An endpoint of a Service."""

    address: str
    port: int
    local: bool
    zones: frozenset[str] = frozenset()  # from the endpoint's topology hints
    nodes: frozenset[str] = frozenset()

    @property
    def pair(self) -> str:
        return f"{self.address} . {self.port}"


AffinityEndpoints = Sequence[tuple[str, str]]  # the set that remembers an endpoint's clients, and the endpoint's chain


class Syntax(Protocol):
    """Writes the parts of a Service's rules for one proxy mode.

    Attributes:
        keep_source: lets the endpoint see the client's own address.
        drop: discards a packet.
    """

    keep_source: Rule
    drop: Rule

    def name(self, prefix: str, *parts: object) -> str:
        """Return the name of a chain, or of a session affinity set."""
        ...

    def from_inside(self, cluster_cidrs: Sequence[str], chain: str) -> tuple[Rule, ...]:
        """Return rules that send traffic from pods and from the host itself to `chain`."""
        ...

    def admit(self, ranges: tuple[str, ...], chain: str) -> tuple[Rule, ...]:
        """Return rules that send clients in `ranges` to `chain` and drop all others."""
        ...

    def route(self, protocol: int, targets: Sequence[Target]) -> tuple[Rule, ...]:
        """Return rules that pick a random endpoint."""
        ...

    def route_by_affinity(self, endpoints: AffinityEndpoints, seconds: int) -> tuple[Rule, ...]:
        """Return rules that pick the client's previous endpoint, or a random endpoint for a new client."""
        ...

    def client_set(self, name: str, seconds: int) -> dict[str, str]:
        """Return the definition of a session affinity set, if this mode needs one."""
        ...

    def remember(self, client_set: str, protocol: int, target: Target) -> tuple[Rule, ...]:
        """Return rules that record the client in `client_set` and send it to `target`."""
        ...


class _Nftables:
    keep_source = f"meta mark set meta mark | {KEEP_SOURCE_MARK:#x}"
    drop = "drop"

    def __init__(self, family: Family) -> None:
        self._ip, self._address_type = family.ip, family.address_type

    def name(self, prefix: str, *parts: object) -> str:
        return unique_name(prefix, *parts)

    def from_inside(self, cluster_cidrs: Sequence[str], chain: str) -> tuple[Rule, ...]:
        return f"{self._ip} saddr {any_range(cluster_cidrs)} goto {chain}", f"fib saddr type local goto {chain}"

    def admit(self, ranges: tuple[str, ...], chain: str) -> tuple[Rule, ...]:
        return f"{self._ip} saddr != {{ {', '.join(ranges)} }} drop" if ranges else "drop", f"goto {chain}"

    def route(self, protocol: int, targets: Sequence[Target]) -> tuple[Rule, ...]:
        if len(targets) == 1:
            return (f"meta l4proto {protocol} dnat {self._ip} to {host_port(targets[0].address, targets[0].port)}",)
        pairs = ", ".join(f"{number} : {target.pair}" for number, target in enumerate(targets))
        return (f"meta l4proto {protocol} dnat {self._ip} to numgen random mod {len(targets)} map {{ {pairs} }}",)

    def route_by_affinity(self, endpoints: AffinityEndpoints, seconds: int) -> tuple[Rule, ...]:  # noqa: ARG002 - the sets have the timeout
        choices = ", ".join(f"{number} : goto {endpoint}" for number, (_, endpoint) in enumerate(endpoints))
        sticky_rules = (f"{self._ip} saddr @{client_set} goto {endpoint}" for client_set, endpoint in endpoints)
        return *sticky_rules, f"numgen random mod {len(endpoints)} vmap {{ {choices} }}"

    def client_set(self, name: str, seconds: int) -> dict[str, str]:
        return {name: f"type {self._address_type}; flags dynamic,timeout; timeout {seconds}s;"}

    def remember(self, client_set: str, protocol: int, target: Target) -> tuple[Rule, ...]:
        return f"update @{client_set} {{ {self._ip} saddr }}", *self.route(protocol, [target])


class _Iptables:
    keep_source = f"-j MARK --or-mark {KEEP_SOURCE_MARK:#x}"
    drop = f"-j MARK --or-mark {DROP_MARK:#x}"

    def name(self, prefix: str, *parts: object) -> str:
        digest = hashlib.sha256("/".join(map(str, (prefix, *parts))).encode()).hexdigest()
        return f"ST-{prefix[:4].upper()}-{digest[:16]}"  # iptables allows at most 28 characters

    def from_inside(self, cluster_cidrs: Sequence[str], chain: str) -> tuple[Rule, ...]:
        return *(f"-s {cidr} -g {chain}" for cidr in cluster_cidrs), f"-m addrtype --src-type LOCAL -g {chain}"

    def admit(self, ranges: tuple[str, ...], chain: str) -> tuple[Rule, ...]:
        return *(f"-s {cidr} -g {chain}" for cidr in ranges), self.drop

    def route(self, protocol: int, targets: Sequence[Target]) -> tuple[Rule, ...]:
        rules = (f"-p {NAMES[protocol]} -j DNAT --to-destination {target.address}:{target.port}" for target in targets)
        return tuple(f"{chance}{rule}" for chance, rule in zip(_chances(len(targets)), rules, strict=True))

    def route_by_affinity(self, endpoints: AffinityEndpoints, seconds: int) -> tuple[Rule, ...]:
        sticky_rules = (
            f"-m recent --name {client_set} --rcheck --seconds {seconds} --reap -g {chain}"
            for client_set, chain in endpoints
        )
        return *sticky_rules, *(
            f"{chance}-g {chain}" for chance, (_, chain) in zip(_chances(len(endpoints)), endpoints, strict=True)
        )

    def client_set(self, name: str, seconds: int) -> dict[str, str]:  # noqa: ARG002 - `-m recent` creates the set
        return {}

    def remember(self, client_set: str, protocol: int, target: Target) -> tuple[Rule, ...]:
        (rule,) = self.route(protocol, [target])
        return (f"-m recent --name {client_set} --set {rule}",)


def _chances(count: int) -> list[str]:
    """Conditions under which consecutive rules are each equally likely to match."""
    return [f"-m statistic --mode random --probability {1 / left:.10f} " for left in range(count, 1, -1)] + [""]


NFTABLES: Final[dict[Family, Syntax]] = {family: _Nftables(family) for family in FAMILIES}
IPTABLES: Final[Syntax] = _Iptables()


class Builder:
    """Gathers the rules of one Service, port by port.

    Args:
        affinity_s: the session affinity timeout; 0 turns affinity off.
        pods: this node's pod CIDR. Endpoints in it need hairpin rules.
        sources: the ranges that may use the load balancer; None allows all.
    """

    def __init__(
        self,
        service: Service,
        affinity_s: int,
        pods: Network,
        sources: tuple[str, ...] | None,
        syntax: Syntax,
    ) -> None:
        self._service = service
        self._affinity_s = affinity_s
        self._pods = pods
        self._sources = sources
        self._syntax = syntax
        self._chains: dict[str, tuple[Rule, ...]] = {}
        self._sets: dict[str, str] = {}
        self._elements: dict[Element, str] = {}
        self._targets: set[tuple[int, str, int]] = set()

    def rules(self) -> Rules:
        return Rules(self._chains, self._sets, self._elements, frozenset(self._targets))

    def port(self, port: ServicePort, protocol: int, addresses: Iterable[str], targets: list[Target]) -> None:
        if not targets:
            return
        chain = self._chain("service", port, protocol, targets, before=())
        for address in addresses:
            self._elements["services", f"{address} . {protocol} . {port.port}"] = f"goto {chain}"

    def meshed_port(
        self,
        port: ServicePort,
        protocol: int,
        addresses: Iterable[str],
        targets: list[Target],
        proxy: Target,
    ) -> None:
        """Add a port that is routed to this node's mesh proxy. A Service without a selector may exist only for routes."""
        if not targets and self._service.spec.selector:
            return
        local_targets = [target for target in targets if self._is_local(target)]
        chain = self._syntax.name("service", self._service.namespace, self._service.name, protocol, port.port)
        self._chains[chain] = self._syntax.route(protocol, [proxy])
        self._targets.update((protocol, target.address, target.port) for target in (proxy, *local_targets))
        for address in addresses:
            self._elements["services", f"{address} . {protocol} . {port.port}"] = f"goto {chain}"

    def _is_local(self, target: Target) -> bool:
        return ipaddress.ip_address(target.address) in self._pods

    def external_port(
        self,
        port: ServicePort,
        protocol: int,
        addresses: Iterable[str],
        balancers: Iterable[str],
        targets: list[Target],
        local: list[Target] | None,
        cluster_cidrs: Sequence[str],
        node_addresses: Iterable[str] = (),
    ) -> None:
        """Add a port for external clients. With `local`, they reach only those endpoints and keep their source IP.

        `node_addresses` act as load balancers on this port only: their other ports remain the host's.
        """
        for address in balancers:
            self._elements["balancers", address] = ""
        balancers = (*balancers, *node_addresses)
        if not targets:
            for address in (*addresses, *balancers):
                self._elements["refused", f"{address} . {protocol} . {port.port}"] = ""
            return
        if local is None:
            chain = self._chain("external", port, protocol, targets, before=())
        else:
            cluster_chain = self._chain("cluster", port, protocol, targets, before=())
            inside = self._syntax.from_inside(cluster_cidrs, cluster_chain)
            chain = self._chain("external", port, protocol, local, before=(*inside, self._syntax.keep_source))
        for address in addresses:
            self._elements["services", f"{address} . {protocol} . {port.port}"] = f"goto {chain}"
        if port.node_port:
            self._elements["nodeports", f"{protocol} . {port.node_port}"] = f"goto {chain}"
        if balancers:
            chain = self._firewalled(port, protocol, chain)
        for address in balancers:
            self._elements["services", f"{address} . {protocol} . {port.port}"] = f"goto {chain}"

    def inside_port(
        self,
        port: ServicePort,
        protocol: int,
        node_addresses: Sequence[str],
        targets: list[Target],
        cluster_cidrs: Sequence[str],
    ) -> None:
        """Add a port at this node's addresses for the pods and the host. For other clients, it remains the host's."""
        if not node_addresses or not targets:
            return
        cluster_chain = self._chain("cluster", port, protocol, targets, before=())
        chain = self._syntax.name("inside", self._service.namespace, self._service.name, protocol, port.port)
        self._chains[chain] = self._syntax.from_inside(cluster_cidrs, cluster_chain)
        for address in node_addresses:
            self._elements["services", f"{address} . {protocol} . {port.port}"] = f"goto {chain}"

    def _firewalled(self, port: ServicePort, protocol: int, chain: str) -> str:
        """Return the chain that admits only the clients that may use the load balancer."""
        if self._sources is None:
            return chain
        firewall = self._syntax.name("firewall", self._service.namespace, self._service.name, protocol, port.port)
        self._chains[firewall] = self._syntax.admit(self._sources, chain)
        return firewall

    def _chain(
        self, prefix: str, port: ServicePort, protocol: int, targets: list[Target], before: tuple[Rule, ...]
    ) -> str:
        """Add a chain that runs the rules `before` and then picks one of `targets`. Return the chain's name."""
        parts = (self._service.namespace, self._service.name, protocol, port.port)
        syntax = self._syntax
        chain = syntax.name(prefix, *parts)
        if not targets:  # drop silently, so that a load balancer learns that this node has no endpoints
            self._chains[chain] = (*before, syntax.drop)
            return chain
        for target in targets:
            self._targets.add((protocol, target.address, target.port))
            if self._is_local(target):
                self._elements["hairpin", f"{target.address} . {target.address}"] = ""
        if not self._affinity_s:
            self._chains[chain] = (*before, *syntax.route(protocol, targets))
            return chain
        endpoints = []
        for target in targets:  # a port's cluster and external chains share these sets and endpoint chains
            client_set = syntax.name(AFFINITY_SET_PREFIX, *parts, target.address, target.port)
            endpoint = syntax.name("endpoint", *parts, target.address, target.port)
            self._sets |= syntax.client_set(client_set, self._affinity_s)
            self._chains[endpoint] = syntax.remember(client_set, protocol, target)
            endpoints.append((client_set, endpoint))
        self._chains[chain] = (*before, *syntax.route_by_affinity(endpoints, self._affinity_s))
        return chain
