"""The rules of kube-proxy's health check, by which external load balancers choose their nodes. Pure.

`/healthz` fails while the node is being deleted, has the taint `ToBeDeletedByClusterAutoscaler`, or has failed to
update its Service rules for a minute. `/livez` fails only in the last case. A cordon changes neither. The port needs no
authentication.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:  # the DNS server's process does not need the API's types
    from steersman.types import Node

PORT: Final = 10256
ENABLED: Final = "steersman.io/proxy-health-check"  # a setting of kube-system
TO_BE_DELETED: Final = "ToBeDeletedByClusterAutoscaler"  # the key of a taint


@dataclass(frozen=True, slots=True)
class ProxyHealth:
    """The health of the node's Service proxy, and the port on which it is served."""

    port: int
    healthy: bool
    node_eligible: bool


def is_eligible(node: Node) -> bool:
    """Whether load balancers should send new connections to a node. A cordoned node still gets them."""
    return not node.deleting and all(taint.key != TO_BE_DELETED for taint in node.spec.taints)
