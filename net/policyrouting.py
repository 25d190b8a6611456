"""Plans the routing rules that keep a VPN's routing table from capturing the cluster's ranges. Pure.

Our routes are in the main table. Tailscale's exit nodes and other VPNs put a default route into a table that an earlier
rule selects. So one rule for each range goes directly in front of the first such rule:

    5269:  from all to 10.244.0.0/16 lookup main suppress_prefixlength 15 proto 83
    5270:  from all lookup 52

No fixed priority would do: the kernel puts a rule without a priority, as wg-quick adds them, in front of all others.
A host without such rules gets none of ours. `suppress_prefixlength` ignores the main table's wider routes, so a packet
for which we have no route never bypasses the VPN.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from net.plan import Items, RoutingRule
from net.view import HostNetwork
from steersman_common.network.ipfamilies import Family, parse_network

MAIN_TABLE: Final = 254
MAIN_PRIORITY: Final = 32766  # of the kernel's rule for the main table
# No table (as in a VRF's rule), and the tables default, main and local.
BUILT_IN_TABLES: Final = (0, 253, MAIN_TABLE, 255)
SHORTEST_PREFIX: Final = 8  # a rule for a narrower destination is an administrator's choice, and no default route


@dataclass(frozen=True, slots=True)
class ForeignRule:
    """A routing rule that is not ours. `prefix_length` is that of the destination that it selects."""

    family: Family
    priority: int
    table: int
    prefix_length: int = 0


def rules(host: HostNetwork, pod_cidr: str, foreign_rules: Sequence[ForeignRule]) -> Items:
    """Return the rules that the host needs."""
    planned: Items = {}
    for stack, _ in host.stacks(pod_cidr):
        earlier = [rule for rule in foreign_rules if rule.family is stack.family and 0 < rule.priority < MAIN_PRIORITY]
        capturing = [
            rule.priority
            for rule in earlier
            if rule.table not in BUILT_IN_TABLES and rule.prefix_length < SHORTEST_PREFIX
        ]
        if not capturing:
            continue
        for cidr in (*stack.cluster_cidrs, stack.service_cidr):
            item = RoutingRule(str(parse_network(cidr)), min(capturing) - 1)
            planned[item.key] = item
    return planned
