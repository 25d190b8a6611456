"""Firewalls as hosts have them, to be loaded into the network namespace of a test's host."""

from __future__ import annotations

import socket
import subprocess
from typing import Any, NamedTuple

from steersman.types import Node


class Firewall(NamedTuple):
    """`load` replaces the firewall's rules by `rules`, as a reload does; `show` lists them."""

    load: tuple[str, ...]
    show: tuple[str, ...]
    rules: str


def run(netns: str, *command: str, script: str = "") -> str:
    result = subprocess.run(
        ("ip", "netns", "exec", netns, *command), input=script, capture_output=True, text=True, check=False
    )
    assert result.returncode == 0, result.stderr
    return result.stdout


# All of them close the host's ports but 2222, and ban the client 172.29.77.66.
DROP_POLICIES = """*filter
:INPUT DROP
:FORWARD DROP
:OUTPUT DROP
:DOCKER-USER -
:DOCKER -
:blocked -
-A INPUT -i lo -j ACCEPT
-A INPUT -s 172.29.77.66 -j DROP
-A INPUT -p tcp --dport 2222 -j ACCEPT
-A INPUT -j blocked
-A OUTPUT -o lo -j ACCEPT
-A OUTPUT -p tcp --sport 2222 -j ACCEPT
-A FORWARD -j DOCKER-USER
-A FORWARD -o docker0 -j DOCKER
-A FORWARD -i docker0 -j ACCEPT
-A DOCKER-USER -s 172.29.77.66 -j DROP
-A DOCKER-USER -j RETURN
-A blocked -m limit --limit 3/min -j LOG --log-prefix "[BLOCK] "
COMMIT
"""
FINAL_REJECT = """*filter
-A INPUT -s 172.29.77.66 -j DROP
-A INPUT -m state --state RELATED,ESTABLISHED -j ACCEPT
-A INPUT -i lo -j ACCEPT
-A INPUT -p tcp --dport 2222 -j ACCEPT
-A INPUT -j REJECT --reject-with icmp-host-prohibited
-A FORWARD -s 172.29.77.66 -j DROP
-A FORWARD -j REJECT --reject-with icmp-host-prohibited
COMMIT
"""
NFTABLES_CONF = """flush ruleset
table inet filter {
    chain from_lan {
        ip saddr 172.29.77.66 drop
        tcp dport 2222 accept
        meta l4proto tcp reject with tcp reset
    }
    chain input {
        type filter hook input priority filter; policy drop;
        ct state vmap { established : accept, related : accept, invalid : drop }
        iifname vmap { "lo" : accept, "eth0" : jump from_lan }
        pkttype host limit rate 5/second counter reject with icmpx type admin-prohibited
        counter
    }
    chain forward {
        type filter hook forward priority filter; policy drop;
        ip saddr 172.29.77.66 drop
    }
}
"""
FIREWALLS = {
    "iptables-nft": Firewall(("iptables-nft-restore",), ("iptables-nft", "-S"), DROP_POLICIES),
    "iptables-legacy": Firewall(("iptables-legacy-restore",), ("iptables-legacy", "-S"), FINAL_REJECT),
    "nftables.conf": Firewall(
        ("nft", "-f", "-"), ("nft", "--stateless", "list", "table", "inet", "filter"), NFTABLES_CONF
    ),
}


def is_blocked(address: str, port: int, source: str = "") -> bool:
    """For a port on which something listens."""
    try:
        socket.create_connection((address, port), 0.3, (source, 0)).close()
    except OSError:
        return True
    return False


async def make_ready(world: Any, *hosts: Any) -> None:
    for host in hosts:
        document = host.node().to_dict()
        document["status"]["conditions"] = [{"type": "Ready", "status": "True"}]
        world.nodes[host.name] = Node.from_dict(document)
    await world.sync()


async def restart(world: Any, host: Any, **settings: Any) -> None:
    await host.network.stop()
    host.network = host.make_network(**settings)
    await host.network.sync(world.view)
    await host.network.start(host.pod_cidr)


async def is_healthy(host: Any) -> bool:
    return await host.network.self_test() is None
