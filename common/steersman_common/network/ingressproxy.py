"""Applies NetworkPolicies to the ingress proxies that run on the nodes. Pure.

A proxy is not a pod, but policies are written for ingress controllers that run as pods. A proxy therefore counts as a
pod with ingress-nginx's labels, in each namespace where such a controller usually runs.

A proxy's connections to other nodes have a dedicated source address. They would otherwise share the bridge's address
with the clients of node ports.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from typing import Final

from steersman_common.network.networkpolicies import (
    INGRESS,
    Decision,
    Group,
    Labels,
    ParsedNetworkPolicy,
    Party,
    evaluate,
)
from steersman_common.wellknown import APP_INSTANCE_LABEL, APP_NAME_LABEL, NAMESPACE_NAME_LABEL

BUILT_IN_CONTROLLER: Final = "steersman.io/ingress"  # the controller of the IngressClasses that the proxies serve
USER: Final = 60999  # UID and GID: above the distributions' accounts, and below systemd's dynamic users
NAMESPACE_LABEL: Final = "steersman.io/ingress-proxy"  # "true": the proxies count as pods of this namespace too
CHART_LABELS: Final = {APP_NAME_LABEL: "ingress-nginx", APP_INSTANCE_LABEL: "ingress-nginx"}
POD_LABELS: Final = {
    **CHART_LABELS,
    "app.kubernetes.io/component": "controller",
    "app.kubernetes.io/part-of": "ingress-nginx",
}
# The labels to assume for these namespaces if they do not exist. Helm adds `name`.
NAMESPACES: Final[Mapping[str, Labels]] = {
    "ingress-nginx": {NAMESPACE_NAME_LABEL: "ingress-nginx", "name": "ingress-nginx", **CHART_LABELS},
    "kube-system": {NAMESPACE_NAME_LABEL: "kube-system"},
}


def address(pod_cidr: str) -> str:
    """The source address of a node's proxy: the network address of the node's range, which no pod gets."""
    return pod_cidr.partition("/")[0]


def is_member(group: Group, namespaces: Mapping[str, Labels]) -> bool:
    """Whether a policy's peer selects the proxies. `namespaces` maps every existing namespace to its labels."""
    known = {**NAMESPACES, **namespaces}
    return any(group.holds(name, POD_LABELS, known.__getitem__) for name in _homes(namespaces))


def decide(
    policies: Collection[ParsedNetworkPolicy], source: str, at: tuple[str, int, Party], namespaces: Mapping[str, Labels]
) -> Decision:
    """Whether another node's proxy may connect to a pod. `at` is the protocol, the port and the pod."""
    known = {**NAMESPACES, **namespaces}
    decisions = [
        evaluate(policies, INGRESS, at[2], Party(source, "proxy", name, POD_LABELS), at, lambda key: known.get(key, {}))
        for name in _homes(namespaces)
    ]
    return next((decision for decision in decisions if decision.allowed), decisions[0])


def _homes(namespaces: Mapping[str, Labels]) -> Iterator[str]:
    """Yield the namespaces in which the proxies count as pods."""
    yield from NAMESPACES
    yield from (name for name, labels in namespaces.items() if labels.get(NAMESPACE_LABEL) == "true")
