"""Explains whether NetworkPolicies allow connections to a Service, and which policy blocks them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import NamedTuple

from steersman.answers import Finding
from steersman.selectors import from_labels
from steersman.types import EndpointSlice, Namespace, Pod, Service
from steersman.types.core import ServicePort
from steersman.types.networking import NetworkPolicy
from steersman_common.network import networkpolicies as rules
from steersman_common.network.ipfamilies import family_of
from steersman_common.wellknown import SERVICE_NAME_LABEL
from steersman_control.insight.health.policies import (
    access_to,
    blocking_proxies,
    in_namespace,
    namespace_labels,
    party_of,
)
from steersman_control.insight.health.services import port_of
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.cluster.view import View, cluster_of
from steersman_control.insight.why.explanation import Explanation, Field, Grade, listed, note, wrong
from steersman_control.insight.why.fixes import Fix
from steersman_control.insight.why.observe.network.peers import missing_label
from steersman_control.insight.why.observe.pods.listeners import target_port

UNREACHABLE = "is unreachable"


def blocked(view: View, ports: Sequence[ServicePort], pods: Sequence[Pod]) -> Iterator[Explanation]:
    """Explain the NetworkPolicies that block a Service's ports for some or all clients."""
    if not pods:
        return
    pod = pods[0]
    for port in ports:
        number = target_port(pod, port)
        policies, allowing_rules = access_to(pod, port.protocol, number, cluster_of(view))
        if not policies:
            continue
        names = listed(policy.key.partition("/")[2] for policy in policies)
        if not allowing_rules:
            cause = Cause(
                "network-policy-blocks",
                "NetworkPolicy {policies} blocks all traffic to port {port} of its pods",
                policies=names,
                port=number,
            )
            remedy = "allow the traffic in spec.ingress of a NetworkPolicy, or delete the policy that blocks it"
            if access_to(pod, port.protocol, port.port, cluster_of(view)).allowing:
                cause = Cause(
                    "network-policy-wrong-port",
                    "NetworkPolicy {policies} allows the Service's port {port}, but must allow the pods' port {target_port}",
                    policies=names,
                    port=port.port,
                    target_port=number,
                )
                remedy = f"change port {port.port} to {number} in spec.ingress"
            fields = (field for policy in policies for field in _fields(policy, rules.INGRESS, "ports"))
            yield replace(wrong(UNREACHABLE, cause, remedy, *fields), if_needed=True)
        elif all(rule.peers is not None for rule in allowing_rules):
            cause = Cause(
                "network-policy-limits",
                "NetworkPolicy {policies} limits who may reach port {port} of its pods",
                policies=names,
                port=number,
            )
            limited = note("is reachable only for some clients", cause, "check a specific client with --from pod/NAME")
            yield replace(limited, grade=Grade.PAST, fields=tuple(_fields(policies[0], rules.INGRESS, "from")[:-1]))


def blocks_proxies(view: View, service: Service, port_name: str) -> Iterator[Explanation]:
    """Explain a policy that blocks other nodes' proxies from a Service's port. `port_name` may be a number."""
    port = port_of(service, port_name)
    if port is not None and (blocking := blocking_proxies(service, port, cluster_of(view))):
        name, number = blocking
        cause = Cause(
            "network-policy-blocks-proxies",
            "{object} does not admit the other nodes' proxies to port {port}",
            object=Ref("NetworkPolicy", service.namespace, name),
            port=number,
        )
        yield wrong(
            "is served only at the nodes that run its pods",
            cause,
            "add a rule with the namespaceSelector kubernetes.io/metadata.name: ingress-nginx",
            Field("spec.ingress", "NetworkPolicy", name),
        )


class Verdict(NamedTuple):
    """The NetworkPolicy decision on a connection. `doubt` is set if the caller may not read all relevant objects.

    With `is_refusal`, a denied connection is refused. Otherwise its packets are dropped.
    """

    text: str
    denial: Explanation | None = None
    doubt: str = ""
    is_refusal: bool = False


def between(view: View, client: Pod, server: Pod, protocol: str, port: int) -> Verdict:
    """Whether policies let one pod reach a port of another."""
    on_host = client.spec.host_network or server.spec.host_network
    same_node = client.spec.node_name == server.spec.node_name
    if same_node and server.spec.host_network and (refusal := _refusal_by_node(view, client)):
        return refusal
    if client.uid == server.uid or (on_host and same_node):
        return Verdict("none applies within a pod, or between a node and its pods")
    namespaces = dict.fromkeys((client.namespace, server.namespace))
    policies = [policy for namespace in namespaces for policy in in_namespace(namespace, cluster_of(view))]
    doubts = []

    def labels_of(namespace: str) -> Mapping[str, str]:
        if view.get(Namespace, "", namespace) is None:
            doubts.append(f"you may not read the labels of namespace {namespace}")
        return namespace_labels(namespace, cluster_of(view))

    source, destination = (
        rules.Party(pod.status.pod_ip) if pod.spec.host_network else party_of(pod) for pod in (client, server)
    )
    decision = rules.decide(policies, source, destination, protocol, port, labels_of)
    if decision.allowed:
        hidden = (namespace for namespace in namespaces if not view.may_list(NetworkPolicy, namespace))
        doubts += [f"you may not list the NetworkPolicies of namespace {namespace}" for namespace in hidden]
        return Verdict(str(decision), doubt=next(iter(doubts), ""))
    namespace, _, name = decision.policy.partition("/")
    side = "outgoing" if decision.direction == rules.EGRESS else "incoming"
    cause = Cause(
        "network-policy-blocks",
        "{object} {probably}blocks the {side} connections to port {port}",
        object=Ref("NetworkPolicy", namespace, name),
        probably="probably " if doubts else "",
        side=side,
        port=port,
    )
    policy = next(policy for policy in policies if policy.key == decision.policy)
    peer, peers = (server, "to") if decision.direction == rules.EGRESS else (client, "from")
    is_open = any(rules.opens(rule, protocol, port, destination) for rule in policy.rules[decision.direction])
    fields = _fields(policy, decision.direction, peers if is_open else "ports")
    if is_open and peer.namespace == namespace:
        wanted = {key: value for group in policy.groups for key, value in group.pods.equalities().items()}
        fields[-1:] = [Field("spec.hostNetwork", "Pod", peer.name), *Field.labels(peer, wanted)]
    blocks = [
        peer.cidr
        for rule in policy.rules[decision.direction]
        for peer in rule.peers or ()
        if isinstance(peer, rules.Block)
    ]
    if blocks and not (family := family_of(server.status.pod_ip)).select(blocks):
        cause = cause.wrapped("{cause}, and its ipBlocks have no {family} range", family=family.name)
    elif not (doubts or peer.spec.host_network):
        subject = client if decision.direction == rules.EGRESS else server
        cause = _with_missing_label(view, cause, decision, subject, peer, (protocol, port, destination))
    denial = Explanation(
        grade=Grade.WRONG,
        state=UNREACHABLE,
        cause=cause,
        is_symptom=bool(doubts),
        fields=tuple(fields) if namespace == server.namespace else (),
        remedy=Fix(f"add a rule to spec.{decision.direction.lower()}", f"networkpolicy/{name}", namespace=namespace),
        findings=tuple(
            Finding(text=text) for text in (f"pod {client.name} to pod {server.name}: {decision}", *doubts[:1])
        ),
    )
    return Verdict(str(decision), denial)


def internal_network(view: View, pod: Pod) -> Ref | None:
    """Return the NetworkPolicy that keeps a pod on an internal Compose network from its node and from outside names."""
    if pod.spec.host_network:
        return None
    for policy in in_namespace(pod.namespace, cluster_of(view)):
        if policy.is_internal and policy.subjects.pods.matches(pod.metadata.labels):
            return Ref("NetworkPolicy", pod.namespace, policy.key.partition("/")[2])
    return None


def _refusal_by_node(view: View, pod: Pod) -> Verdict | None:
    """Return the denial of all connections from a pod to its own node, if the pod is on an internal Compose network."""
    policy = internal_network(view, pod)
    if policy is None:
        return None
    cause = Cause(
        "network-policy-blocks",
        "{object} puts pod {pod} on an internal network, which cannot reach its node",
        object=policy,
        pod=pod.name,
    )
    denial = wrong(UNREACHABLE, cause, "add the client's Compose service to a network that is not internal")
    return Verdict(str(cause), denial, is_refusal=True)


def _with_missing_label(
    view: View, cause: Cause, decision: rules.Decision, subject: Pod, peer: Pod, at: tuple[str, int, rules.Party]
) -> Cause:
    """Add the label with which a policy of `subject` would admit `peer`. `at` is (protocol, port, destination)."""
    for policy in in_namespace(subject.namespace, cluster_of(view)):
        if not policy.subjects.pods.matches(subject.metadata.labels):
            continue
        opening = (rule for rule in policy.rules.get(decision.direction, ()) if rules.opens(rule, *at))
        if lack := missing_label(opening, peer, namespace_labels(peer.namespace, cluster_of(view))):
            owner, label = lack
            if policy.key == decision.policy:
                return cause.wrapped("{cause}, as {owner} lacks the label {label}", owner=owner, label=label)
            return cause.wrapped(
                "{cause}, and {owner} lacks the label {label} for NetworkPolicy {policy}",
                owner=owner,
                label=label,
                policy=policy.key.partition("/")[2],
            )
    return cause


def _fields(policy: rules.ParsedNetworkPolicy, direction: str, part: str) -> list[Field]:
    """The part of a policy's rules that does not match, and the fields by which the policy applies."""
    name = policy.key.partition("/")[2]
    side = f"spec.{direction.lower()}"
    paths = [f"{side}[{index}].{part}" for index in range(len(policy.rules[direction]))] or [side, "spec.policyTypes"]
    return [Field(path, "NetworkPolicy", name, if_unset=True) for path in (*paths[:2], "spec.podSelector")]


def isolating(view: View, pod: Pod, owners: Sequence[Service], address: str, port: str) -> str:
    """Name the policy that blocks a pod's connections to an address outside the pod network, or return "".

    `owners` are the Services without a selector that have this address. Without a port, all ports must be blocked.
    """
    for service in owners[:1]:
        slices = view.list(EndpointSlice, service.namespace, from_labels({SERVICE_NAME_LABEL: service.name}))
        targets = (endpoint.addresses[0] for part in slices for endpoint in part.endpoints if endpoint.addresses)
        address = next(targets, "")
        port = next((str(entry.port) for part in slices for entry in part.ports), "")
    if not address or pod.spec.host_network or address == pod.status.host_ip:
        return ""
    policies = in_namespace(pod.namespace, cluster_of(view))
    egress = (rule for policy in policies for rule in policy.rules.get(rules.EGRESS, ()))
    numbers = [int(port)] if port.isdecimal() else [1, *(ports.first for rule in egress for ports in rule.ports or ())]
    decisions = [
        rules.decide(
            policies,
            party_of(pod),
            rules.Party(address),
            "TCP",
            number,
            partial(namespace_labels, cluster=cluster_of(view)),
        )
        for number in numbers
    ]
    return "" if any(decision.allowed for decision in decisions) else decisions[0].policy.partition("/")[2]


def egress_limits(view: View, pod: Pod) -> Iterator[Field]:
    """Yield the rules that limit a pod's outgoing connections."""
    for policy in in_namespace(pod.namespace, cluster_of(view)):
        if rules.EGRESS in policy.rules and policy.subjects.pods.matches(pod.metadata.labels):
            yield Field("spec.egress", "NetworkPolicy", policy.key.partition("/")[2], if_unset=True)
