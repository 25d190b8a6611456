"""Which labels a node may set on itself. The same rule applies to REST requests and to agents' sessions."""

from __future__ import annotations

from typing import Final

from steersman_common.wellknown import (
    ARCH_LABEL,
    BETA_ARCH_LABEL,
    BETA_INSTANCE_TYPE_LABEL,
    BETA_OS_LABEL,
    BETA_REGION_LABEL,
    BETA_ZONE_LABEL,
    HOSTNAME,
    NODE_RESTRICTION,
    OS_LABEL,
    REGION_LABEL,
    ZONE_LABEL,
)

# A node with this label serves no load balancer, Ingress or Gateway, and does not receive their TLS keys.
EXCLUDED: Final = "node.kubernetes.io/exclude-from-external-load-balancers"

_OWN_LABELS: Final = frozenset(
    (
        HOSTNAME,
        OS_LABEL,
        ARCH_LABEL,
        BETA_OS_LABEL,
        BETA_ARCH_LABEL,
        BETA_INSTANCE_TYPE_LABEL,
        "node.kubernetes.io/instance-type",
        ZONE_LABEL,
        REGION_LABEL,
        BETA_ZONE_LABEL,
        BETA_REGION_LABEL,
    )
)
_OWN_LABEL_NAMESPACES: Final = ("kubelet.kubernetes.io", "node.kubernetes.io")


def may_label(key: str) -> bool:
    """Whether an agent may set a label of this key on its Node: any custom key, and Kubernetes' keys that describe the host."""
    namespace = key.partition("/")[0] if "/" in key else ""
    if _within(namespace, NODE_RESTRICTION):
        return False
    if not _within(namespace, "kubernetes.io") and not _within(namespace, "k8s.io"):
        return True
    return key in _OWN_LABELS or any(_within(namespace, allowed) for allowed in _OWN_LABEL_NAMESPACES)


def may_unlabel(key: str) -> bool:
    """Whether an agent may remove a label of this key from its Node."""
    return may_label(key) and key != EXCLUDED


def _within(namespace: str, parent: str) -> bool:
    return namespace == parent or namespace.endswith(f".{parent}")
