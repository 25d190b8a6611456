"""Tests the ports between a joining host and the cluster, in both directions.

Joining needs only one connection to one member. A closed port would otherwise go unnoticed until a failover, an image
pull, or the first request between pods.
"""

from __future__ import annotations

import json
import math
from typing import Final

from steersman import Client
from steersman.errors import ApiError
from steersman.v1 import cluster_pb2 as pb
from steersman_common.network import nat
from steersman_installer import bootstrap, member, nodes
from steersman_installer.flags import Flags
from steersman_installer.host import Host, InstallError, run
from steersman_net.ipam import gateway
from steersman_net.plan import ROUTE_PROTOCOL, TUNNEL, TUNNELS, VXLAN_PORT
from steersman_node.controlplane.credentials import split_address

MAX_NODES: Final = 10  # the most nodes to ping
PING_PERIOD_S: Final = 0.25
VXLAN_WAIT_S: Final = 15.0  # the other agents first have to learn about the new node
WIREGUARD_WAIT_S: Final = 45.0  # and to try each of its endpoints


def check_outbound(host: Host, flags: Flags, servers: list[str], *, control: bool) -> None:
    """Warn about unreachable ports of the other members.

    A member with the same gRPC port as in `flags` is assumed to use the other ports in `flags` too.
    """
    rest_port, grpc_port = (split_address(read(flags))[1] for read in (member.rest_address, member.grpc_address))
    needed = member.ports(flags) if control else [rest_port, grpc_port]
    for address, port in map(split_address, servers):
        try:
            if address != member.address_of(flags):
                bootstrap.check_ports(address, needed if port == grpc_port else [port])
        except InstallError as error:
            host.warn(str(error))


def check_inbound(host: Host, client: Client, name: str) -> None:
    """Let the leader connect to this host's member. Its promotion has already tested the Raft port."""
    request = pb.MembersRequest(probe=name)
    try:
        response = client.call(lambda connection: connection.transport.unary("Cluster", "Members", request))
    except ApiError as error:
        host.warn(f"this host's ports were not tested: {error}")
        return
    if not response.probed:
        host.progress("this host's ports were not tested, because the leader runs on this host")
    if closed := sorted(address for address, is_open in response.probed.items() if not is_open):
        host.warn(
            f"{response.leader} cannot connect to {', '.join(closed)}, so requests will fail while this member leads: "
            "allow these TCP ports in firewalls and security groups"
        )


def check_tunnel(host: Host) -> None:
    """Ping other nodes through the pod network. The reply is a new UDP flow, so it tests this host's port too."""
    try:  # a node may not list Nodes, but it has a route to each
        links = _tunnelled_ranges("-4") or _tunnelled_ranges("-6")
        ranges = {gateway(pod_cidr): pod_cidr for pod_cidr in list(links)[:MAX_NODES]}
        is_plain = TUNNEL in links.values()
        wait_s = min(host.timeout_s, VXLAN_WAIT_S if is_plain else WIREGUARD_WAIT_S)
        waits_s = [PING_PERIOD_S] * math.ceil(wait_s / PING_PERIOD_S)
        silent = sorted(ranges[address] for address in nodes.unanswered("", ranges, waits_s))
    except (InstallError, OSError, ValueError) as error:
        host.warn(f"the pod network was not tested: {error}")
        return
    if silent:
        ports = f"UDP port {VXLAN_PORT}" if is_plain else nat.PORTS
        host.warn(
            f"the pod network does not reach the nodes with the pod ranges {', '.join(silent)}. If they are running, "
            f"`steer why` names the cause within a minute. The nodes need {ports} between them"
        )


def _tunnelled_ranges(family: str) -> dict[str, str]:
    """Return the link that leads to each other node's pod range."""
    routes = json.loads(run("ip", family, "-json", "route", "show", "proto", str(ROUTE_PROTOCOL), check=False) or "[]")
    return {route["dst"]: route["dev"] for route in routes if route.get("dev") in TUNNELS}
