"""Compiles NetworkPolicies to nftables rules. Pure and incremental.

Each direction of a policy is a chain that accepts the allowed connections. Each selected pod of this node has a chain
that jumps to its policies' chains and drops the rest. The maps `ingress` and `egress` find that chain by the pod's
address. The pods that a selector matches form a set of addresses, shared by all rules with that selector. So adding or
removing a pod anywhere in the cluster changes only a few elements.

    map ingress          10.244.1.5 : goto ingress-default/web-…
    chain ingress-default/web-…
        jump allow-ingress-default/from-frontend-…
        drop
    chain allow-ingress-default/from-frontend-…
        ip saddr @pods-default/app=frontend-… meta l4proto 6 th dport { 80 } accept

Only forwarded packets are checked, after a Service's address was translated. Traffic between the host and its own pods
is allowed, except from the pods of an internal Compose network. Open connections are checked again when policies or
labels change (`PolicySnapshot`).
`steersman_common.network.ingressproxy` decides which sets contain the other nodes' Ingress proxies.
Source: the NetworkPolicy API; its meaning is modelled in `steersman_common.network.networkpolicies`.
"""

from __future__ import annotations

import ipaddress
import logging
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from steersman.types import Namespace, Pod
from steersman.types.core import ContainerPort
from steersman_common.network import ingressproxy
from steersman_common.network.ipfamilies import IPV4, Family, canonical, family_of
from steersman_common.network.networkpolicies import (
    DIRECTIONS,
    EGRESS,
    INGRESS,
    LAST_PORT,
    Block,
    Group,
    ParsedNetworkPolicy,
    Party,
    Ports,
    evaluate,
    read,
)
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_net.kernel.conntrack import TO_EXTERNAL, Entry
from steersman_net.kernel.mesh import INBOUND
from steersman_net.kernel.ruleset import NO_RULES, PROTOCOLS, Element, Rule, Rules, unique_name
from steersman_net.view import PolicyView

log = logging.getLogger(__name__)

NUMBERS = {number: protocol for protocol, number in PROTOCOLS.items()}
NamedPort = tuple[str, str]  # protocol, name


class NetworkPolicies:
    """Computes one IP family's rules for NetworkPolicies. Its methods return the changed rules by owner."""

    def __init__(self, family: Family = IPV4) -> None:
        self.family = family
        self.needs_review = False  # whether open connections may have become forbidden since the last check
        self._view = PolicyView()
        self._policies: dict[str, ParsedNetworkPolicy] = {}
        self._sets: dict[str, str] = {}  # definitions, by name
        self._group_sets: dict[Group, str] = {}  # set names
        self._port_sets: dict[NamedPort, str] = {}  # set names
        self._addresses: dict[str, str] = {}  # the addresses of local pods, by UID
        self._parties: dict[str, Party] = {}  # all pods that are known, by key
        self._proxies: dict[Element, str] = {}  # the addresses of the nodes' proxies in the sets
        self._local: set[str] = set()  # keys of the pods on this node
        self.internal: dict[str, str] = {}  # the addresses of this node's pods on internal Compose networks, by key
        self.compose_pods: dict[str, Party] = {}  # the known pods of Compose projects, by key
        self.compose_changes = 0  # increases when they change

    def attach(self, uid: str, address: str) -> dict[str, Rules]:
        """Record the address of a pod on this node."""
        self._addresses[uid] = address
        return self._rules_for(key for key, pod in self._view.pods.items() if pod.uid == uid)

    def detach(self, uid: str) -> dict[str, Rules]:
        """Forget the address of a pod on this node."""
        if self._addresses.pop(uid, None) is None:
            return {}
        return self._rules_for(key for key, pod in self._view.pods.items() if pod.uid == uid)

    def update(self, view: PolicyView) -> dict[str, Rules]:
        """Apply the policies and pods that the control plane sent."""
        if view.number < self._view.number:
            return {}
        before, self._view = self._view, view
        pods = _changed(before.pods, view.pods) | _changed(before.peers, view.peers)
        policies = _changed(before.policies, view.policies)
        relabelled_namespaces = {
            name
            for name in _changed(before.namespaces, view.namespaces)
            if _labels(before.namespaces, name) != _labels(view.namespaces, name)
        }
        old_parties = {key: self._parties[key] for key in pods if key in self._parties}
        changes = self._update_policies(policies)
        affects_all = policies or relabelled_namespaces
        changes |= self._rules_for({*self._parties, *view.pods, *view.peers} if affects_all else pods)
        relabelled = (
            any(party.namespace in relabelled_namespaces for party in self._parties.values())
            if relabelled_namespaces
            else False
        )
        differs = (
            bool(policies)
            or relabelled
            or any(self._parties.get(key) != old_party for key, old_party in old_parties.items())
        )
        if policies or relabelled_namespaces or before.pod_cidrs != view.pod_cidrs:
            elements = self._proxy_elements()
            if elements != self._proxies:
                differs |= not elements.keys() >= self._proxies.keys()
                self._proxies = elements
                changes["proxies"] = Rules(elements=elements)
        self.needs_review |= differs and bool(self._policies)  # a check reads every connection of the host
        return changes

    def local_pods(self) -> Iterable[Pod]:
        """Return this node's pods, as of the newest view."""
        return self._view.pods.values()

    def is_local(self, party: Party) -> bool:
        return party.pod in self._local

    def snapshot(self) -> PolicySnapshot:
        """Return a snapshot from which another thread can work out which connections are forbidden now."""
        by_address = {party.address: party for party in self._parties.values()}
        labels = {name: namespace.metadata.labels for name, namespace in self._view.namespaces.items()}
        proxies = frozenset(map(ingressproxy.address, self.family.select(self._view.pod_cidrs)))
        return PolicySnapshot(tuple(self._policies.values()), by_address, frozenset(self._local), labels, proxies)

    # --- derived state ---

    def _update_policies(self, keys: Collection[str]) -> dict[str, Rules]:
        """Apply changed policies: their rules, and the sets that these need."""
        changes: dict[str, Rules] = {}
        for key in keys:
            policy = self._view.policies.get(key)
            try:
                parsed = read(policy) if policy is not None else None
            except ValueError:
                log.exception("NetworkPolicy %s is invalid, keeping its previous rules", key)
                continue
            if parsed is None:
                self._policies.pop(key, None)
            else:
                self._policies[key] = parsed
            changes[f"policy {key}"] = policy_rules(parsed, self.family) if parsed is not None else NO_RULES
        if keys:
            addresses = f"type {self.family.address_type}"
            sets = {group_set(group): f"{addresses};" for policy in self._policies.values() for group in policy.groups}
            sets |= {
                port_set(*port): f"{addresses} . inet_service;"
                for policy in self._policies.values()
                for port in named_ports(policy)
            }
            for name in sets.keys() ^ self._sets.keys():
                changes[f"set {name}"] = Rules(sets={name: sets[name]}) if name in sets else NO_RULES
            self._sets = sets
            self._group_sets = {
                group: group_set(group) for policy in self._policies.values() for group in policy.groups
            }
            self._port_sets = {
                port: port_set(*port) for policy in self._policies.values() for port in named_ports(policy)
            }
        return changes

    def _proxy_elements(self) -> dict[Element, str]:
        labels = {name: namespace.metadata.labels for name, namespace in self._view.namespaces.items()}
        sets = [name for group, name in self._group_sets.items() if ingressproxy.is_member(group, labels)]
        addresses = list(map(ingressproxy.address, self.family.select(self._view.pod_cidrs))) if sets else []
        return {(name, address): "" for name in sets for address in addresses}

    def _rules_for(self, pods: Iterable[str]) -> dict[str, Rules]:
        changes = {}
        for key in pods:
            self.internal.pop(key, None)
            party = self._party(key)
            self._index_compose_pod(key, party)
            if party is None:
                self._parties.pop(key, None)
                changes[f"pod {key}"] = NO_RULES
            else:
                self._parties[key] = party
                changes[f"pod {key}"] = self._pod_rules(party)
        return changes

    def _index_compose_pod(self, key: str, party: Party | None) -> None:
        before = self.compose_pods.pop(key, None)
        if party is not None and COMPOSE_PROJECT in party.labels:
            self.compose_pods[key] = party
        if self.compose_pods.get(key) != before:
            self.compose_changes += 1

    def _party(self, key: str) -> Party | None:
        """Return a pod's network identity. A local pod has the address that it was attached with."""
        pod, peer = self._view.pods.get(key), self._view.peers.get(key)
        self._local.discard(key)
        if pod is not None:
            address = self._addresses.get(pod.uid)
            if address is None:
                return None
            self._local.add(key)
            containers = (*pod.spec.init_containers, *pod.spec.containers)
            ports = _by_name(port for container in containers for port in container.ports)
            return Party(address, key, pod.namespace, pod.metadata.labels, ports)
        if peer is None or not (address := canonical(self.family.first((peer.address, peer.second_address)))):
            return None
        return Party(address, key, peer.namespace, peer.metadata.labels, _by_name(peer.ports))

    def _pod_rules(self, party: Party) -> Rules:
        """Return a pod's set elements and, for a local pod, the chains that enforce its policies."""
        chains: dict[str, tuple[Rule, ...]] = {}
        elements: dict[Element, str] = {}
        for group, name in self._group_sets.items():
            if group.holds(party.namespace, party.labels, self._labels_of):
                elements[name, party.address] = ""
        for port, name in self._port_sets.items():
            for number in party.ports.get(port, ()):
                elements[name, f"{party.address} . {number}"] = ""
        if party.pod in self._local:
            selecting = [
                policy
                for policy in self._policies.values()
                if policy.subjects.holds(party.namespace, party.labels, self._labels_of)
            ]
            if any(policy.is_internal for policy in selecting):
                self.internal[party.pod] = party.address
                elements["internal", party.address] = ""
            for direction in DIRECTIONS:
                jumps = tuple(
                    f"jump {policy_chain(policy, direction)}" for policy in selecting if direction in policy.rules
                )
                if jumps:
                    chain = unique_name(direction.lower(), party.pod)
                    chains[chain] = (*jumps, "drop")
                    elements[direction.lower(), party.address] = f"goto {chain}"
        return Rules(chains, elements=elements)

    def _labels_of(self, namespace: str) -> Mapping[str, str]:
        return _labels(self._view.namespaces, namespace)


@dataclass(frozen=True, slots=True)
class PolicySnapshot:
    """A snapshot of the policies and pods, for checking open connections."""

    policies: tuple[ParsedNetworkPolicy, ...]
    parties: Mapping[str, Party]  # by address
    local: frozenset[str]  # keys of the pods on this node
    labels: Mapping[str, Mapping[str, str]]  # by namespace
    proxies: frozenset[str] = frozenset()  # the proxies' addresses

    def forbidden(self, flows: Iterable[Entry]) -> list[Entry]:
        """Return the open connections that would no longer be allowed."""
        return [flow for flow in flows if not self._allows(flow)]

    def _allows(self, flow: Entry) -> bool:
        _, client, _ = flow.client
        protocol, endpoint, port = flow.endpoint
        # The mesh redirected this connection to the proxy, so check its original destination.
        if port == INBOUND and endpoint not in self.parties:
            protocol, endpoint, port = flow.destination
        source, destination = self.parties.get(client), self.parties.get(endpoint)
        if client == endpoint or protocol not in NUMBERS or (source is None and destination is None):
            return True
        source, destination = source or Party(client), destination or Party(endpoint)
        target = NUMBERS[protocol], port, destination
        if client in self.proxies and destination.pod in self.local:
            return ingressproxy.decide(self.policies, client, target, self.labels).allowed
        addressee = Party(flow.destination[1]) if flow.mark & TO_EXTERNAL else destination
        addressed = (NUMBERS[protocol], flow.destination[2], addressee) if flow.mark & TO_EXTERNAL else target
        return (
            source.pod not in self.local
            or evaluate(self.policies, EGRESS, source, addressee, addressed, self._labels_of).allowed
        ) and (
            destination.pod not in self.local
            or evaluate(self.policies, INGRESS, destination, source, target, self._labels_of).allowed
        )

    def _labels_of(self, namespace: str) -> Mapping[str, str]:
        return self.labels.get(namespace, {})


# --- rules ----------------------------------------------------------------------------------------------------------------


def policy_rules(policy: ParsedNetworkPolicy, family: Family = IPV4) -> Rules:
    """Return the chains that accept what a policy allows, by direction."""
    return Rules(
        {
            policy_chain(policy, direction): tuple(
                " ".join(filter(None, (peer, port, "accept")))
                for rule in rules
                for peer in _peers(rule.peers, "saddr" if direction == INGRESS else "daddr", family)
                for port in _ports(rule.ports, family)
            )
            for direction, rules in policy.rules.items()
        }
    )


def policy_chain(policy: ParsedNetworkPolicy, direction: str) -> str:
    return unique_name(f"allow-{direction.lower()}", policy.key)


def group_set(group: Group) -> str:
    """Return the name of the set that holds a pod group's addresses."""
    return unique_name("pods", group.namespace or group.namespaces, group.pods)


def port_set(protocol: str, name: str) -> str:
    """Return the name of the set that resolves a named port to addresses and port numbers."""
    return unique_name("ports", protocol, name)


def named_ports(policy: ParsedNetworkPolicy) -> set[NamedPort]:
    """Return the named ports that a policy refers to."""
    ports = (port for rules in policy.rules.values() for rule in rules for port in rule.ports or ())
    return {(port.protocol, port.name) for port in ports if port.name}


def _peers(peers: Iterable[Group | Block] | None, end: str, family: Family) -> Iterator[str]:
    """Yield an nftables match for each peer. `end` is saddr or daddr. An empty string matches everything."""
    if peers is None:
        yield ""
        return
    for peer in peers:
        if isinstance(peer, Group):
            yield f"{family.ip} {end} @{group_set(peer)}"
            continue
        cidr = ipaddress.ip_network(peer.cidr)
        excepted: list[Any] = [ipaddress.ip_network(text) for text in family.select(peer.excepted)]
        if family_of(peer.cidr) is family and cidr not in excepted:
            inside = f"{family.ip} {end} {cidr}" if cidr.prefixlen else ""
            outside = ", ".join(str(network) for network in ipaddress.collapse_addresses(excepted))
            yield " ".join(filter(None, (inside, f"{family.ip} {end} != {{ {outside} }}" if outside else "")))


def _ports(ports: Iterable[Ports] | None, family: Family) -> Iterator[str]:
    """Yield an nftables match for each protocol's port numbers, and a match for each named port."""
    if ports is None:
        yield ""
        return
    numbers: dict[int, list[tuple[int, int]]] = {}
    for port in ports:
        protocol = PROTOCOLS.get(port.protocol)
        if protocol is None:
            continue
        if port.name:
            yield f"meta l4proto {protocol} {family.ip} daddr . th dport @{port_set(port.protocol, port.name)}"
        else:
            numbers.setdefault(protocol, []).append((port.first, port.last))
    for protocol, ranges in numbers.items():
        joined = ", ".join(str(first) if first == last else f"{first}-{last}" for first, last in _merge_ranges(ranges))
        yield f"meta l4proto {protocol}" + (f" th dport {{ {joined} }}" if joined != f"0-{LAST_PORT}" else "")


def _merge_ranges(ranges: Iterable[tuple[int, int]]) -> list[tuple[int, int]]:
    """Merge overlapping and adjacent ranges, because an nftables set needs disjoint ones."""
    merged: list[tuple[int, int]] = []
    for first, last in sorted(ranges):
        if merged and first <= merged[-1][1] + 1:
            merged[-1] = merged[-1][0], max(last, merged[-1][1])
        else:
            merged.append((first, last))
    return merged


def _by_name(ports: Iterable[ContainerPort]) -> dict[NamedPort, set[int]]:
    numbers: dict[NamedPort, set[int]] = {}
    for port in ports:
        if port.name:
            numbers.setdefault((port.protocol, port.name), set()).add(port.container_port)
    return numbers


def _labels(namespaces: Mapping[str, Namespace], name: str) -> Mapping[str, str]:
    namespace = namespaces.get(name)
    return namespace.metadata.labels if namespace is not None else {}


def _changed(before: Mapping[str, object], after: Mapping[str, object]) -> set[str]:
    """Return the keys of the objects that were added, removed or replaced."""
    return {key for key in before.keys() | after.keys() if before.get(key) is not after.get(key)}
