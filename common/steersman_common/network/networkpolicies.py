"""Evaluates NetworkPolicies: which pods they select, and which policy allows or denies a connection. Pure.

If no policy selects a pod for a direction, all its connections in that direction are allowed. Otherwise a rule of one of
the selecting policies must allow the connection. A connection between two pods must pass both the source's egress
policies and the destination's ingress policies.

The control plane uses this model to decide what to send to nodes, and to explain decisions. Nodes build their firewall
rules from it.
Source: the NetworkPolicy API's own documentation (networking.k8s.io/v1).
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Final

from steersman.selectors import EVERYTHING, NOTHING, Selector, from_label_selector
from steersman.types.networking import IPBlock, NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort
from steersman_common.network import ipfamilies

INGRESS, EGRESS = "Ingress", "Egress"
DIRECTIONS: Final = (EGRESS, INGRESS)  # in the order in which a packet meets them
# Annotation of a policy: its pods can neither connect to their node, which no rule can forbid, nor resolve outside names.
INTERNAL_NETWORK: Final = "steersman.io/internal-network"
LAST_PORT: Final = 65535

Labels = Mapping[str, str]
NamespaceLabels = Callable[[str], Labels]  # returns the labels of the named namespace


@dataclass(frozen=True, slots=True)
class Group:
    """The pods that match a selector, in one `namespace` or in all namespaces that match `namespaces`."""

    pods: Selector
    namespace: str = ""
    namespaces: Selector = EVERYTHING

    def holds(self, namespace: str, labels: Labels, labels_of: NamespaceLabels) -> bool:
        """Whether a pod with this namespace and these labels belongs to the group."""
        if self.namespace:
            return namespace == self.namespace and self.pods.matches(labels)
        return self.pods.matches(labels) and (not self.namespaces or self.namespaces.matches(labels_of(namespace)))


NOBODY: Final = Group(NOTHING)
EVERYBODY: Final = Group(EVERYTHING)


@dataclass(frozen=True, slots=True)
class Block:
    """An ipBlock: a CIDR range without the `excepted` ranges."""

    cidr: str
    excepted: tuple[str, ...] = ()

    def holds(self, address: str) -> bool:
        return _within(address, self.cidr) and not any(_within(address, cidr) for cidr in self.excepted)


@dataclass(frozen=True, slots=True)
class Ports:
    """A port range or a named port of one protocol."""

    protocol: str
    first: int = 0
    last: int = LAST_PORT
    name: str = ""


@dataclass(frozen=True, slots=True)
class Rule:
    """Allows any of `peers` on any of `ports`. None means all peers, or all ports."""

    peers: tuple[Group | Block, ...] | None = None
    ports: tuple[Ports, ...] | None = None


@dataclass(frozen=True, slots=True)
class ParsedNetworkPolicy:
    """A parsed NetworkPolicy. `rules` has an entry for each direction that it covers.

    `is_internal`: it has the annotation INTERNAL_NETWORK.
    """

    key: str
    subjects: Group
    rules: Mapping[str, tuple[Rule, ...]] = field(default_factory=dict)
    is_internal: bool = False

    @property
    def groups(self) -> frozenset[Group]:
        """The groups of pods whose addresses a node needs to enforce the policy."""
        peers = [peer for rules in self.rules.values() for rule in rules for peer in rule.peers or ()]
        for rule in self.rules.get(EGRESS, ()):
            to_any_pod = rule.peers is None or any(isinstance(peer, Block) for peer in rule.peers)
            if to_any_pod and any(port.name for port in rule.ports or ()):
                peers.append(EVERYBODY)  # each destination pod maps the port name to its own number
        return frozenset(peer for peer in peers if isinstance(peer, Group))

    @property
    def names_ports(self) -> bool:
        """Whether the policy uses named ports."""
        return any(port.name for rules in self.rules.values() for rule in rules for port in rule.ports or ())


def read(policy: NetworkPolicy) -> ParsedNetworkPolicy:
    """Parse a NetworkPolicy. Raises ValueError if it is invalid."""
    spec, namespace = policy.spec, policy.namespace
    # Without policyTypes, a policy covers ingress, and also egress if it has egress rules.
    types = spec.policy_types or ((INGRESS, EGRESS) if spec.egress else (INGRESS,))
    rules: dict[str, tuple[Rule, ...]] = {}
    if INGRESS in types:
        rules[INGRESS] = tuple(_rule(rule.from_, rule.ports, namespace) for rule in spec.ingress)
    if EGRESS in types:
        rules[EGRESS] = tuple(_rule(rule.to, rule.ports, namespace) for rule in spec.egress)
    subjects = Group(from_label_selector(spec.pod_selector), namespace)
    is_internal = policy.metadata.annotations.get(INTERNAL_NETWORK) == "true"
    return ParsedNetworkPolicy(policy.key, subjects, rules, is_internal)


def _rule(peers: Iterable[NetworkPolicyPeer], ports: Iterable[NetworkPolicyPort], namespace: str) -> Rule:
    return Rule(
        tuple(_peer(peer, namespace) for peer in peers) or None,
        tuple(_ports(port) for port in ports) or None,
    )


def _peer(peer: NetworkPolicyPeer, namespace: str) -> Group | Block:
    if peer.ip_block is not None:
        return _block(peer.ip_block)
    pods = from_label_selector(peer.pod_selector) if peer.pod_selector is not None else EVERYTHING
    if peer.namespace_selector is None:
        return Group(pods, namespace)
    return Group(pods, namespaces=from_label_selector(peer.namespace_selector))


def _block(block: IPBlock) -> Block:
    ranges = [str(ipfamilies.parse_network(text)) for text in (block.cidr, *block.except_)]
    return Block(ranges[0], tuple(ranges[1:]))


def _ports(port: NetworkPolicyPort) -> Ports:
    if port.port is None:
        return Ports(port.protocol)
    if isinstance(port.port, str):
        return Ports(port.protocol, name=port.port)
    return Ports(port.protocol, port.port, port.end_port or port.port)


# --- which policy decides -----------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Party:
    """One end of a connection. If it is not a pod, only `address` is set. `ports` maps (protocol, name) to numbers."""

    address: str
    pod: str = ""
    namespace: str = ""
    labels: Labels = field(default_factory=dict)
    ports: Mapping[tuple[str, str], Collection[int]] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Decision:
    """Whether a connection is allowed, and by which policy.

    Attributes:
        direction: the direction that decided, or "" if no policy applies.
        policy: "namespace/name" of the policy that allows the connection, or of a policy that isolates the pod.
        rule: the index of the rule that allows the connection.
    """

    allowed: bool
    direction: str = ""
    policy: str = ""
    rule: int | None = None

    def __str__(self) -> str:
        if not self.direction:
            return "no NetworkPolicy applies to this connection"
        if self.allowed:
            return f"NetworkPolicy {self.policy} allows it: spec.{self.direction.lower()}[{self.rule}]"
        return f"no rule allows it, and NetworkPolicy {self.policy} isolates the pod for {self.direction}"


def decide(
    policies: Collection[ParsedNetworkPolicy],
    source: Party,
    destination: Party,
    protocol: str,
    port: int,
    labels_of: NamespaceLabels,
) -> Decision:
    """Decide whether a connection is allowed. The result names the denying policy, or else the last allowing policy."""
    decision = Decision(True)
    for direction in DIRECTIONS:
        subject, other = (source, destination) if direction == EGRESS else (destination, source)
        if not subject.pod:
            continue
        verdict = evaluate(policies, direction, subject, other, (protocol, port, destination), labels_of)
        if not verdict.allowed:
            return verdict
        if verdict.direction:
            decision = verdict
    return decision


def evaluate(
    policies: Collection[ParsedNetworkPolicy],
    direction: str,
    subject: Party,
    other: Party,
    at: tuple[str, int, Party],
    labels_of: NamespaceLabels,
) -> Decision:
    """Evaluate the policies of one end of a connection. `at` is (protocol, port, destination)."""
    isolating_policy = ""
    for policy in policies:
        rules = policy.rules.get(direction)
        if rules is None or not policy.subjects.holds(subject.namespace, subject.labels, labels_of):
            continue
        for number, rule in enumerate(rules):
            if _matches_peer(rule, other, labels_of) and opens(rule, *at):
                return Decision(True, direction, policy.key, number)
        isolating_policy = isolating_policy or policy.key
    return Decision(False, direction, isolating_policy) if isolating_policy else Decision(True)


def _matches_peer(rule: Rule, other: Party, labels_of: NamespaceLabels) -> bool:
    if rule.peers is None:
        return True
    return any(
        peer.holds(other.address)
        if isinstance(peer, Block)
        else bool(other.pod) and peer.holds(other.namespace, other.labels, labels_of)
        for peer in rule.peers
    )


def opens(rule: Rule, protocol: str, port: int, destination: Party) -> bool:
    """Whether a rule covers a port."""
    if rule.ports is None:
        return True
    return any(
        ports.protocol == protocol
        and (
            port in destination.ports.get((protocol, ports.name), ())
            if ports.name
            else ports.first <= port <= ports.last
        )
        for ports in rule.ports
    )


@lru_cache(maxsize=4096)
def _network(text: str) -> ipaddress.IPv4Network | ipaddress.IPv6Network:
    return ipaddress.ip_network(text)


def _within(address: str, cidr: str) -> bool:
    return ipaddress.ip_address(address) in _network(cidr)
