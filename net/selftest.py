"""Tests the pod network of this host by sending real packets.

Two probes stand in for pods: network namespaces without processes, attached to the bridge like pods. They have the first
and the last address of the node's range, which no pod is given, and they vanish with the agent.

A busy host does not fail the test. The kernel delivers these packets, and a socket is always read once more after the last
wait. Only the DNS query depends on another process, so it is given much longer.

Each node tests the tunnel to a few Ready nodes, and reports it only if all of them keep failing. So a dead node causes
no condition on the others. In a cluster of two nodes, both report a blocked tunnel.
"""

from __future__ import annotations

import asyncio
import ipaddress
import os
import socket
import struct
from collections.abc import Callable, Mapping, Sequence
from contextlib import ExitStack, nullcontext, suppress
from dataclasses import dataclass, replace
from enum import Enum
from typing import Final

from dnslib import DNSRecord

from net.ipam import gateway
from net.kernel.links import Gateway, HostLinks
from net.kernel.netns import NamespaceThread
from net.plan import Peer
from net.view import HostNetwork
from steersman_common.network.ipfamilies import IPV4, IPV6, Family, family_of

PROBE_LINKS: Final = ("st-probe0", "st-probe1")
PEERS: Final = 3  # the number of other nodes that each node tests, however large the cluster is
WAITS_S: Final = (0.005, 0.1, 0.4, 1.0)  # the wait for a packet after each attempt
DNS_WAITS_S: Final = (*WAITS_S, 2.0, 4.0, 8.0)
ECHO_REQUEST, ECHO_REPLY = {IPV4: 8, IPV6: 128}, {IPV4: 0, IPV6: 129}
ICMP: Final = {IPV4: socket.IPPROTO_ICMP, IPV6: socket.IPPROTO_ICMPV6}
ICMP_HEADER_BYTES: Final = 8


class Check(Enum):
    """The paths that are tested, in this order. The value is the reason in the node's condition."""

    NODE_TO_POD = "NodeCannotReachPods"
    POD_TO_NODE = "PodsCannotReachNode"
    FORWARDING = "ForwardingBlocked"
    DNS_PORT = "DNSBlocked"
    DNS_SERVER = "DNSNotAnswering"
    TUNNEL = "TunnelBlocked"
    MTU = "TunnelDropsLargePackets"


@dataclass(frozen=True, slots=True)
class Failure:
    """The first check that failed, and for the checks of the tunnel, the nodes that were tried."""

    check: Check
    peers: tuple[str, ...] = ()
    family: Family = IPV4


def peers_to_test(node_name: str, ready_peers: Mapping[str, Peer]) -> dict[str, Peer]:
    """The nodes that follow this one in the order of names, so that no node is tested by more than `PEERS` others."""
    names = sorted(ready_peers.keys() - {node_name}, key=lambda name: (name < node_name, name))
    return {name: ready_peers[name] for name in names[:PEERS]}


def probe_addresses(pod_cidr: str) -> tuple[str, str]:
    network = ipaddress.ip_network(pod_cidr)
    return str(network.network_address), str(network.broadcast_address)


class SelfTest:
    """Runs the self-test. It shares `thread` and `links` with the pod network."""

    def __init__(self, thread: NamespaceThread, links: HostLinks) -> None:
        self.stacks: Sequence[tuple[HostNetwork, str]] = ()  # see `HostNetwork.stacks`
        self._thread = thread
        self._links = links
        self._namespaces: list[int] = []  # file descriptors of the probes' namespaces
        self._bridge: Gateway | None = None  # as it was when the probes were attached
        self._failed = False  # after a failure, the next run recreates the probes in case they were the cause

    async def run(self, bridge: Gateway, peers: Mapping[str, Peer]) -> Failure | None:
        """Test every path once. Raises NetworkError or OSError when the probes cannot be set up."""
        if self._failed or not self._namespaces or bridge != self._bridge:
            await self._thread.run(self.attach, bridge)
        for host, pod_cidr in self.stacks:
            failure = await self._test_this_host(host, pod_cidr) or await self._test_tunnel(host.family, bridge, peers)
            self._failed = failure is not None and not failure.peers
            if failure is not None:
                return replace(failure, family=host.family)
        return None

    async def _test_this_host(self, host: HostNetwork, pod_cidr: str) -> Failure | None:
        addresses = probe_addresses(pod_cidr)
        first, second = self._namespaces
        with ExitStack() as stack:
            node = stack.enter_context(await self._socket(None, socket.SOCK_DGRAM, gateway(pod_cidr)))
            pod = stack.enter_context(await self._socket(first, socket.SOCK_DGRAM, addresses[0]))
            other_pod = stack.enter_context(await self._socket(second, socket.SOCK_DGRAM, addresses[1]))
            for check, sender, receiver in (
                (Check.NODE_TO_POD, node, pod),
                (Check.POD_TO_NODE, pod, node),  # sent as a reply, because the host's own ports may be closed to pods
                (Check.FORWARDING, pod, other_pod),
                (Check.FORWARDING, other_pod, pod),
            ):
                if not await _arrives(sender, b"self-test", [receiver.getsockname()], receiver):
                    return Failure(check)
        return await self._test_dns(host) if host.dns_ip else None

    async def _test_dns(self, host: HostNetwork) -> Failure | None:
        server = (host.dns_ip, 53)
        with await self._socket(self._namespaces[0], socket.SOCK_STREAM, host.family.unspecified) as stream:
            for wait_s in WAITS_S:  # the kernel accepts the connection even while the server is busy
                stream.connect_ex(server)
                await asyncio.sleep(wait_s)
                with suppress(OSError):
                    stream.getpeername()
                    break
            else:
                return Failure(Check.DNS_PORT)
        query = bytes(DNSRecord.question(host.cluster_domain, "SOA").pack())
        with await self._socket(self._namespaces[0], socket.SOCK_DGRAM, host.family.unspecified) as client:
            answered = await _arrives(client, query, [server], client, waits_s=DNS_WAITS_S)
        return None if answered else Failure(Check.DNS_SERVER)

    async def _test_tunnel(self, family: Family, bridge: Gateway, peers: Mapping[str, Peer]) -> Failure | None:
        """Ping the peers' bridges and probes. One reply is enough: a single silent peer is that peer's problem."""
        peers = {name: peer for name, peer in peers.items() if peer.cidr(family)}
        if not peers:
            return None
        addresses = [
            (address, 0)
            for peer in peers.values()
            for address in (gateway(peer.cidr(family)), probe_addresses(peer.cidr(family))[1])
        ]
        with await self._socket(self._namespaces[0], socket.SOCK_RAW, family.unspecified) as icmp:

            async def replies(size: int) -> bool:
                return await _arrives(
                    icmp, echo_request(family, size), addresses, icmp, lambda packet: is_reply(family, packet, size)
                )

            if await replies(bridge.mtu):
                return None
            if not await replies(family.header_bytes + ICMP_HEADER_BYTES):
                return Failure(Check.TUNNEL, tuple(peers))
            return None if await replies(bridge.mtu) else Failure(Check.MTU, tuple(peers))

    async def _socket(self, namespace: int | None, kind: int, address: str) -> socket.socket:
        return await self._thread.run(self._open_socket, namespace, kind, address)

    # --- in the thread ---

    def _open_socket(self, namespace: int | None, kind: int, address: str) -> socket.socket:
        with nullcontext() if namespace is None else self._thread.visiting(namespace):
            family = family_of(address)
            protocol = ICMP[family] if kind == socket.SOCK_RAW else 0
            channel = socket.socket(family.socket_family, kind | socket.SOCK_NONBLOCK, protocol)
        try:
            channel.bind((address, 0))
        except OSError:
            channel.close()
            raise
        return channel

    def attach(self, bridge: Gateway) -> None:
        """Create the probes, replacing any that exist. Raises NetworkError or OSError."""
        self.detach()
        self._bridge = bridge
        self._links.detach(PROBE_LINKS)  # the previous agent's probes may not have vanished yet
        try:
            for name, *addresses in zip(PROBE_LINKS, *(probe_addresses(cidr) for _, cidr in self.stacks), strict=True):
                self._namespaces.append(self._thread.new_namespace())
                self._links.attach_probe(name, self._namespaces[-1], addresses, bridge)
        except BaseException:
            self.detach()
            raise

    def detach(self) -> None:
        """Remove the probes. Raises NetworkError."""
        if self._namespaces:
            while self._namespaces:
                os.close(self._namespaces.pop())
            self._links.detach(PROBE_LINKS)


async def _arrives(
    sender: socket.socket,
    payload: bytes,
    destinations: Sequence[tuple[str, int]],
    receiver: socket.socket,
    expected: Callable[[bytes], bool] = bool,
    waits_s: Sequence[float] = (),
) -> bool:
    """Send a few times; return whether the receiver got a packet that is expected."""
    for wait_s in waits_s or WAITS_S:
        for destination in destinations:
            with suppress(OSError):  # a firewall's output chain refuses the call itself
                sender.sendto(payload, destination)
        await asyncio.sleep(wait_s)
        with suppress(OSError):  # nothing more to read
            while True:
                if expected(receiver.recv(1 << 16)):
                    return True
    return False


def echo_request(family: Family, size: int) -> bytes:
    """An ICMP echo request that makes an IP packet of `size` bytes. Its zeros add nothing to the checksum."""
    identifier = os.getpid() & 0x7FFF
    checksum = ~((ECHO_REQUEST[family] << 8) + identifier) & 0xFFFF  # the kernel replaces it for IPv6
    return struct.pack(">BBHHH", ECHO_REQUEST[family], 0, checksum, identifier, 0) + bytes(
        size - family.header_bytes - ICMP_HEADER_BYTES
    )


def is_reply(family: Family, packet: bytes, size: int) -> bool:
    icmp = packet[(packet[0] & 0xF) * 4 :] if family is IPV4 else packet  # IPv6 sockets omit the IP header
    return len(icmp) == size - family.header_bytes and icmp[0] == ECHO_REPLY[family]
