"""Plans the routing rules that keep a VPN's routing table from capturing the cluster's ranges. Pure.

Our routes are in the main table. Tailscale's exit nodes and other VPNs put a default route into a table that an earlier
rule selects. So one rule for each range goes directly in front of the first such rule:

    5269:  from all to 10.244.0.0/16 lookup main suppress_prefixlength 15 proto 83
    5270:  from all lookup 52

No fixed priority would do: the kernel puts a rule without a priority, as wg-quick adds them, in front of all others.
`suppress_prefixlength` ignores the main table's wider routes, so a packet for which we have no route never bypasses the
VPN. A table whose routes cover only a part of a range needs no rule, and its subnets stay reachable.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, Final

from steersman_common.network.ipfamilies import Family, parse_network
from steersman_net.plan import Items, RoutingRule
from steersman_net.view import HostNetwork

MAIN_TABLE: Final = 254
LOCAL_TABLE: Final = 255
MAIN_PRIORITY: Final = 32766  # of the kernel's rule for the main table
# No table (as in a VRF's rule), and the tables default, main and local.
BUILT_IN_TABLES: Final = (0, 253, MAIN_TABLE, LOCAL_TABLE)
SHORTEST_PREFIX: Final = 8  # a rule for a narrower destination is an administrator's choice, and no default route


@dataclass(frozen=True, slots=True)
class ForeignRule:
    """A routing rule that is not ours.

    Attributes:
        destinations: those of the routes in its table, unless that is a built-in one.
        prefix_length: that of the destination that it selects.
    """

    family: Family
    priority: int
    destinations: Sequence[str]
    prefix_length: int = 0

    def captures(self, network: Any) -> bool:
        """Whether packets for the whole network are routed before the main table is consulted."""
        is_early = 0 < self.priority < MAIN_PRIORITY and self.prefix_length < SHORTEST_PREFIX
        return is_early and any(network.subnet_of(parse_network(route)) for route in self.destinations)


def rules(host: HostNetwork, pod_cidr: str, foreign_rules: Sequence[ForeignRule]) -> Items:
    """Return the rules that the host needs."""
    planned: Items = {}
    for stack, _ in host.stacks(pod_cidr):
        for network in map(parse_network, (*stack.cluster_cidrs, stack.service_cidr)):
            capturing = [rule for rule in foreign_rules if rule.family is stack.family and rule.captures(network)]
            if capturing:
                item = RoutingRule(str(network), min(rule.priority for rule in capturing) - 1)
                planned[item.key] = item
    return planned
