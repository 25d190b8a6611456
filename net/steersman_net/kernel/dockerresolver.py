"""Lets a pod reach the cluster's DNS server at Docker's address, 127.0.0.11, which nginx and HAProxy are often given.

The address is translated inside the pod's network namespace. No socket is bound, so the pod can still serve port 53.
The kernel cannot translate it to IPv6, so a cluster without IPv4 has no such address.
"""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from typing import Final

from steersman_common.network.ipfamilies import IPV4
from steersman_net.kernel import sysctls
from steersman_net.kernel.links import NetworkError
from steersman_net.kernel.netns import NamespaceThread
from steersman_net.kernel.nft import Nftables
from steersman_net.kernel.ruleset import FixedChain, Table, table_name
from steersman_net.kernel.tables import rebuild_commands

ADDRESS: Final = "127.0.0.11"


def install(thread: NamespaceThread, netns_path: str, dns_ip: str) -> None:
    """Add the translation to a pod's namespace, unless it is there. Call this inside `thread`. Raises NetworkError."""
    table = _table(dns_ip)
    try:
        with Path(netns_path).open("rb") as namespace, thread.visiting(namespace.fileno()), closing(Nftables()) as nft:
            if not nft.list_table(table.name):
                nft.run(rebuild_commands(table))
            # Without this, the kernel does not route a packet with a loopback source to eth0.
            sysctls.write("ipv4/conf/all/route_localnet", "1", needed=True)
    except OSError as error:
        raise NetworkError(f"cannot serve DNS at {ADDRESS} in {netns_path}: {error.strerror}") from error


def _table(dns_ip: str) -> Table:
    query = f"ip daddr {ADDRESS} meta l4proto {{ 6, 17 }} th dport 53"
    # `route_localnet` would also let other hosts reach the pod's loopback addresses, or pose as one.
    guard = (
        'iifname "lo" accept',
        "ip daddr 127.0.0.0/8 drop",
        "ip saddr 127.0.0.0/8 ct state != { established, related } drop",
    )
    chains = {
        "guard": FixedChain("type filter hook prerouting priority -150;", guard),
        "output": FixedChain("type nat hook output priority -100;", (f"{query} dnat to {dns_ip}",)),
        "postrouting": FixedChain(
            "type nat hook postrouting priority 100;", (f"ip saddr 127.0.0.0/8 ip daddr {dns_ip} masquerade",)
        ),
    }
    return Table(table_name(IPV4), chains)
