"""The tables that close the paths on which a pod's packets would miss the NetworkPolicies. Pure.

Policies see only routed packets of the cluster's IP families. Pods have CAP_NET_RAW by default, so a pod can also send a
frame straight to a neighbour's MAC address, or send a packet of the other family. Sysctls alone do not stop the latter:
setting `net.ipv6.conf.all.disable_ipv6=0` on the host turns IPv6 on for the bridge too.
"""

from __future__ import annotations

from typing import Final

from steersman_common.network.ipfamilies import FAMILIES, Family
from steersman_net.kernel.ruleset import FixedChain, RuleTable, Table, any_link, table_name
from steersman_net.plan import OWN_LINKS, POD_PREFIX

_FROM_POD: Final = f'iifname "{POD_PREFIX}*"'

BRIDGE_TABLE: Final = "bridge steersman"


def bridge_table(sources: RuleTable) -> Table:
    """Return the table for the frames of pods. `sources` has the rules of `steersman_net.sourcecheck`."""
    sender = "iifname . ether saddr"  # the bridge would send a neighbour's packets to a pod that uses its MAC address
    chains = {
        "other-sources": FixedChain(
            "",
            (
                f"{sender} . arp saddr ip @own-ip accept",
                "ip6 daddr ff02::/16 drop",  # uncounted, because every pod's kernel sends MLD reports from `::`
                f"{sender} vmap @routers",
                "counter drop",
            ),
        ),
        # Runs before br_netfilter, which Docker may turn on, and which switches Service packets after translating them.
        "unicast": FixedChain(
            "type filter hook prerouting priority -300;",
            (
                f"meta pkttype other {_FROM_POD} counter drop",
                *(f"{sender} . {family.ip} saddr @own-{family.ip} accept" for family in FAMILIES),
                "iifname @checked goto other-sources",
            ),
        ),
        # Applications on one node may use IPv4 multicast or broadcast for discovery. A lab's pods have
        # `route_localnet`, so they would take a loopback source for their own.
        "flooded": FixedChain(
            "type filter hook forward priority 0;",
            (
                "ip daddr { 224.0.0.0/4, 255.255.255.255 } ip saddr != 127.0.0.0/8 accept",
                f"meta pkttype {{ broadcast, multicast }} {_FROM_POD} counter drop",
            ),
        ),
    }
    containers = {f"own-{family.ip}": f"ifname . ether_addr . {family.address_type}" for family in FAMILIES}
    containers |= {"checked": "ifname", "routers": "ifname . ether_addr : verdict"}
    return Table(BRIDGE_TABLE, chains, containers, sources, optional=True)


def unused_family(family: Family) -> Table:
    """Return the table that drops the pods' packets of a family that the cluster does not have."""
    drop = FixedChain("type filter hook prerouting priority -300;", (f"iifname {any_link(OWN_LINKS)} counter drop",))
    return Table(table_name(family), {"unused-family": drop}, optional=True)
