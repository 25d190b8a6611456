"""Finds the NetworkPolicies that close a pod's port to all clients, or to the Ingress proxies."""

from __future__ import annotations

from collections.abc import Mapping
from functools import partial
from typing import NamedTuple

from steersman.types import Namespace, Node, Pod, Service
from steersman.types.core import ServicePort
from steersman.types.networking import NetworkPolicy
from steersman_common.network import ingressproxy
from steersman_common.network import networkpolicies as rules
from steersman_common.network.targetports import target_port
from steersman_common.wellknown import NAMESPACE_NAME_LABEL
from steersman_control.insight.health.cluster import Cluster
from steersman_control.insight.health.relations import selected_pods


class Access(NamedTuple):
    """The ingress policies that select a pod, and their rules that allow one port."""

    policies: list[rules.ParsedNetworkPolicy]
    allowing: list[rules.Rule]

    @property
    def is_closed(self) -> bool:
        return bool(self.policies) and not self.allowing


def access_to(pod: Pod, protocol: str, port: int, cluster: Cluster) -> Access:
    if pod.spec.host_network:
        return Access([], [])
    labels_of = partial(namespace_labels, cluster=cluster)
    access = Access([], [])
    for policy in in_namespace(pod.namespace, cluster):
        if rules.INGRESS in policy.rules and policy.subjects.holds(pod.namespace, pod.metadata.labels, labels_of):
            access.policies.append(policy)
            access.allowing.extend(
                rule for rule in policy.rules[rules.INGRESS] if rules.opens(rule, protocol, port, party_of(pod))
            )
    return access


def blocking_proxies(service: Service, port: ServicePort, cluster: Cluster) -> tuple[str, int] | None:
    """Return the name of a policy that keeps other nodes' proxies from a Service's pods, and the pods' port."""
    policies = in_namespace(service.namespace, cluster)
    if not policies or not service.spec.selector:
        return None
    pods = selected_pods(service, cluster)
    sources = [ingressproxy.address(node.spec.pod_cidr) for node in cluster.objects.list(Node) if node.spec.pod_cidr]
    if len(sources) < 2 or not pods or pods[0].spec.host_network:
        return None
    namespaces = {namespace.name: namespace.metadata.labels for namespace in cluster.objects.list(Namespace)}
    number = target_port(port, pods[0]) or 0
    decision = ingressproxy.decide(policies, sources[0], (port.protocol, number, party_of(pods[0])), namespaces)
    return None if decision.allowed else (decision.policy.partition("/")[2], number)


def in_namespace(namespace: str, cluster: Cluster) -> list[rules.ParsedNetworkPolicy]:
    return cluster.shared(_parsed, namespace)


def _parsed(namespace: str, cluster: Cluster) -> list[rules.ParsedNetworkPolicy]:
    return [rules.read(policy) for policy in cluster.objects.list(NetworkPolicy, namespace)]


def namespace_labels(namespace: str, cluster: Cluster) -> Mapping[str, str]:
    stored = cluster.objects.get(Namespace, "", namespace)
    return stored.metadata.labels if stored is not None else {NAMESPACE_NAME_LABEL: namespace}


def party_of(pod: Pod) -> rules.Party:
    ports: dict[tuple[str, str], list[int]] = {}
    for container in pod.spec.containers:
        for port in container.ports:
            if port.name:
                ports.setdefault((port.protocol, port.name), []).append(port.container_port)
    return rules.Party(pod.status.pod_ip, pod.name, pod.namespace, pod.metadata.labels, ports)
