"""Evaluates NetworkPolicies: which pods they select, and which policy allows or denies a connection. Pure.

A pod that no policy of a direction selects takes, or makes, every connection of that direction. Once one selects it,
only those go through that a rule of any of them allows. A connection between two pods needs both: egress of the one,
ingress of the other.

The control plane asks this model what nodes must know, nodes make their rules of it, and people may ask it why.
Source: the NetworkPolicy API's own documentation (networking.k8s.io/v1).
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from typing import Final

from steersman import deprecation
from steersman.selectors import EVERYTHING, NOTHING, Selector, from_label_selector
from steersman.types.networking import IPBlock, NetworkPolicy, NetworkPolicyPeer, NetworkPolicyPort

INGRESS, EGRESS = "Ingress", "Egress"
DIRECTIONS: Final = (EGRESS, INGRESS)  # in the order in which a packet meets them
LAST_PORT: Final = 65535

Labels = Mapping[str, str]
NamespaceLabels = Callable[[str], Labels]  # of a namespace, by its name


@dataclass(frozen=True, slots=True)
class Group:
    """Pods that one term names: those of one namespace, or of all that `namespaces` selects."""

    pods: Selector
    namespace: str = ""
    namespaces: Selector = EVERYTHING

    def holds(self, namespace: str, labels: Labels, labels_of: NamespaceLabels) -> bool:
        """Whether a pod with these labels, in this namespace, is one of them."""
        if self.namespace:
            return namespace == self.namespace and self.pods.matches(labels)
        return self.pods.matches(labels) and (not self.namespaces or self.namespaces.matches(labels_of(namespace)))


NOBODY: Final = Group(NOTHING)
EVERYBODY: Final = Group(EVERYTHING)


@dataclass(frozen=True, slots=True)
class Block:
    """Addresses of a range, but for some ranges in it."""

    cidr: str
    excepted: tuple[str, ...] = ()

    def holds(self, address: str) -> bool:
        return _within(address, self.cidr) and not any(_within(address, one) for one in self.excepted)


@dataclass(frozen=True, slots=True)
class Ports:
    """Ports of one protocol: a range of numbers, or those that pods call by a name."""

    protocol: str
    first: int = 0
    last: int = LAST_PORT
    name: str = ""


@dataclass(frozen=True, slots=True)
class Rule:
    """Whom to let through: any of the peers, at any of the ports. `peers` None is everybody, `ports` None every port."""

    peers: tuple[Group | Block, ...] | None = None
    ports: tuple[Ports, ...] | None = None


@dataclass(frozen=True, slots=True)
class ParsedNetworkPolicy:
    """A parsed NetworkPolicy. `rules` has an entry for each direction that it covers."""

    key: str
    subjects: Group
    rules: Mapping[str, tuple[Rule, ...]] = field(default_factory=dict)

    @property
    def groups(self) -> frozenset[Group]:
        """The pods whose addresses one must know to apply it."""
        peers = [peer for rules in self.rules.values() for rule in rules for peer in rule.peers or ()]
        for rule in self.rules.get(EGRESS, ()):
            to_any_pod = rule.peers is None or any(isinstance(peer, Block) for peer in rule.peers)
            if to_any_pod and any(port.name for port in rule.ports or ()):
                peers.append(EVERYBODY)  # each pod says itself which number a name stands for
        return frozenset(peer for peer in peers if isinstance(peer, Group))

    @property
    def names_ports(self) -> bool:
        """Whether it has ports that pods call by a name."""
        return any(port.name for rules in self.rules.values() for rule in rules for port in rule.ports or ())


def read(policy: NetworkPolicy) -> ParsedNetworkPolicy:
    """Parse a NetworkPolicy. Raises ValueError if it is invalid."""
    spec, namespace = policy.spec, policy.namespace
    # Without types it is about ingress, and about egress if there are rules for it.
    types = spec.policy_types or ((INGRESS, EGRESS) if spec.egress else (INGRESS,))
    rules: dict[str, tuple[Rule, ...]] = {}
    if INGRESS in types:
        rules[INGRESS] = tuple(_rule(one.from_, one.ports, namespace) for one in spec.ingress)
    if EGRESS in types:
        rules[EGRESS] = tuple(_rule(one.to, one.ports, namespace) for one in spec.egress)
    return ParsedNetworkPolicy(policy.key, Group(from_label_selector(spec.pod_selector), namespace), rules)


def _rule(peers: Iterable[NetworkPolicyPeer], ports: Iterable[NetworkPolicyPort], namespace: str) -> Rule:
    return Rule(
        tuple(_peer(one, namespace) for one in peers) or None,
        tuple(_ports(one) for one in ports) or None,
    )


def _peer(peer: NetworkPolicyPeer, namespace: str) -> Group | Block:
    if peer.ip_block is not None:
        return _block(peer.ip_block)
    pods = from_label_selector(peer.pod_selector) if peer.pod_selector is not None else EVERYTHING
    if peer.namespace_selector is None:
        return Group(pods, namespace)
    return Group(pods, namespaces=from_label_selector(peer.namespace_selector))


def _block(block: IPBlock) -> Block:
    ranges = [str(ipaddress.ip_network(text, strict=False)) for text in (block.cidr, *block.except_)]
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
    """One end of a connection. A non-pod has only an address. `ports` are named ones: (protocol, name) -> numbers."""

    address: str
    pod: str = ""
    namespace: str = ""
    labels: Labels = field(default_factory=dict)
    ports: Mapping[tuple[str, str], Collection[int]] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class Decision:
    """Whether a connection is allowed, and by which policy.

    Attributes:
    allowed: whether the connection is allowed.
    direction: in which it was decided; "" when no policy applies.
    policy: the one whose rule lets it through, or one that selects the pod and does not allow it; "namespace/name".
    rule: the number of that rule, counted from 0.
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
    """Whether a connection is allowed, and by which policy: the one that forbids it, else the last that allows it."""
    decision = Decision(True)
    for direction in DIRECTIONS:
        subject, other = (source, destination) if direction == EGRESS else (destination, source)
        if not subject.pod:
            continue
        found = evaluate(policies, direction, subject, other, (protocol, port, destination), labels_of)
        if not found.allowed:
            return found
        if found.direction:
            decision = found
    return decision


def evaluate(
    policies: Collection[ParsedNetworkPolicy],
    direction: str,
    subject: Party,
    other: Party,
    at: tuple[str, int, Party],
    labels_of: NamespaceLabels,
) -> Decision:
    """What the policies say of one end's part in a connection, `at` being protocol, port and destination."""
    keeper = ""
    for policy in policies:
        rules = policy.rules.get(direction)
        if rules is None or not policy.subjects.holds(subject.namespace, subject.labels, labels_of):
            continue
        for number, rule in enumerate(rules):
            if _matches_peer(rule, other, labels_of) and opens(rule, *at):
                return Decision(True, direction, policy.key, number)
        keeper = keeper or policy.key
    return Decision(False, direction, keeper) if keeper else Decision(True)


judge = deprecation.renamed("judge", evaluate)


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
        one.protocol == protocol
        and (port in destination.ports.get((protocol, one.name), ()) if one.name else one.first <= port <= one.last)
        for one in rule.ports
    )


@lru_cache(maxsize=4096)
def _network(text: str) -> ipaddress.IPv4Network | ipaddress.IPv6Network:
    return ipaddress.ip_network(text)


def _within(address: str, cidr: str) -> bool:
    return ipaddress.ip_address(address) in _network(cidr)
