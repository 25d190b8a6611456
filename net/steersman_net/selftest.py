"""Tests the pod network of this host by sending real packets.

Two probes stand in for pods: network namespaces without processes, attached to the bridge like pods. They have the first
and the last address of the node's range, which no pod is given, and they vanish with the agent.

A busy host does not fail the test. The kernel delivers these packets, and a socket is always read once more after the last
wait. Only the DNS query depends on another process, so it is given much longer.

The paths to other nodes are tested with pings inside the tunnel, which the other node's kernel answers whatever its agent
is doing. `steersman_net.paths` chooses the nodes, and decides when a failure counts.

The pings do not notice a fault that affects only TCP or UDP, such as a network card's broken checksum offload.

A node with a failed path stays Ready, and no pod is moved or taken out of a Service.
"""

from __future__ import annotations

import asyncio
import ipaddress
import os
import socket
import struct
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, nullcontext, suppress
from dataclasses import dataclass
from enum import Enum
from typing import Final

from dnslib import DNSRecord

from steersman_common.network.ipfamilies import IPV4, IPV6, Family, family_of
from steersman_net.ipam import gateway
from steersman_net.kernel.links import Gateway, HostLinks
from steersman_net.kernel.netns import NamespaceThread
from steersman_net.paths import Loss, SizeSearch
from steersman_net.plan import Peer
from steersman_net.view import HostNetwork

PROBE_LINKS: Final = ("st-probe0", "st-probe1")
WAITS_S: Final = (0.005, 0.1, 0.4, 1.0)  # the wait for a packet after each attempt
SHORT_WAITS_S: Final = WAITS_S[:3]  # while a user waits: a whole search for the largest packet takes 3 seconds
DNS_WAITS_S: Final = (*WAITS_S, 2.0, 4.0, 8.0)
ECHO_REQUEST, ECHO_REPLY = {IPV4: 8, IPV6: 128}, {IPV4: 0, IPV6: 129}
ICMP: Final = {IPV4: socket.IPPROTO_ICMP, IPV6: socket.IPPROTO_ICMPV6}
ICMP_HEADER_BYTES: Final = 8
REPLY_BUFFER_BYTES: Final = 4 << 20  # for the replies to one burst of jumbo frames
SO_RCVBUFFORCE: Final = 33
MAX_READS: Final = 1000  # packets at a time, so that a flood of pings cannot hold up the agent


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
    """The first check of this host that failed."""

    check: Check
    family: Family = IPV4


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
        self._listener: socket.socket | None = None  # in the second probe, which other nodes ping

    @property
    def is_attached(self) -> bool:
        """Whether the probes exist, which `measure` needs."""
        return self._listener is not None

    async def run(self, bridge: Gateway) -> Failure | None:
        """Test the paths within this host. Raises NetworkError or OSError when the probes cannot be set up."""
        if self._failed or not self._namespaces or bridge != self._bridge:
            await self._thread.run(self.attach, bridge)
        for host, pod_cidr in self.stacks:
            check = await self._test_this_host(host, pod_cidr)
            self._failed = check is not None
            if check is not None:
                return Failure(check, host.family)
        return None

    async def measure(
        self, mtu: int, peers: Mapping[str, Peer], latest: Mapping[str, Loss | None], waits_s: Sequence[float] = ()
    ) -> dict[str, Loss | None]:
        """Test the paths to the nodes in `latest`, after `run`. Return each one's loss in the first family that has one."""
        results: dict[str, Loss | None] = dict.fromkeys(latest)
        for host, _ in self.stacks:
            family = host.family
            searches: dict[str, SizeSearch] = {}
            for name, loss in latest.items():
                if results[name] is None and peers[name].cidr(family):
                    searches[name] = SizeSearch(family.header_bytes + ICMP_HEADER_BYTES, mtu, loss)
            if not searches:
                continue
            targets = [_Target(peers[name].cidr(family), search) for name, search in searches.items()]
            with await self._socket(self._namespaces[0], socket.SOCK_RAW, family.unspecified) as icmp:
                with suppress(PermissionError):  # in a user namespace
                    icmp.setsockopt(socket.SOL_SOCKET, SO_RCVBUFFORCE, REPLY_BUFFER_BYTES)
                await _search(icmp, family, targets, waits_s or WAITS_S)
            results |= {name: Loss(search.largest, family) for name, search in searches.items() if search.largest < mtu}
        return results

    def heard(self, peers: Mapping[str, Peer]) -> set[str]:
        """Return those of the nodes whose own tests have arrived since the last call."""
        sources = {source for _, source in _received(self._listener)} if self._listener else set()
        return {name for name, peer in peers.items() if probe_addresses(peer.pod_cidr)[0] in sources}

    async def _test_this_host(self, host: HostNetwork, pod_cidr: str) -> Check | None:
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
                if not await _arrives(sender, b"self-test", receiver.getsockname(), receiver):
                    return check
        return await self._test_dns(host) if host.dns_ip else None

    async def _test_dns(self, host: HostNetwork) -> Check | None:
        server = (host.dns_ip, 53)
        with await self._socket(self._namespaces[0], socket.SOCK_STREAM, host.family.unspecified) as stream:
            for wait_s in WAITS_S:  # the kernel accepts the connection even while the server is busy
                stream.connect_ex(server)
                await asyncio.sleep(wait_s)
                with suppress(OSError):
                    stream.getpeername()
                    break
            else:
                return Check.DNS_PORT
        query = bytes(DNSRecord.question(host.cluster_domain, "SOA").pack())
        with await self._socket(self._namespaces[0], socket.SOCK_DGRAM, host.family.unspecified) as client:
            answered = await _arrives(client, query, server, client, waits_s=DNS_WAITS_S)
        return None if answered else Check.DNS_SERVER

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
            family = self.stacks[0][0].family  # of the tunnel
            self._listener = self._open_socket(self._namespaces[1], socket.SOCK_RAW, family.unspecified)
        except BaseException:
            self.detach()
            raise

    def detach(self) -> None:
        """Remove the probes. Raises NetworkError."""
        if self._listener is not None:
            self._listener.close()
            self._listener = None
        if self._namespaces:
            while self._namespaces:
                os.close(self._namespaces.pop())
            self._links.detach(PROBE_LINKS)


async def _arrives(
    sender: socket.socket,
    payload: bytes,
    destination: tuple[str, int],
    receiver: socket.socket,
    waits_s: Sequence[float] = (),
) -> bool:
    """Send a few times; return whether the receiver got a packet."""
    for wait_s in waits_s or WAITS_S:
        with suppress(OSError):  # a firewall's output chain refuses the call itself
            sender.sendto(payload, destination)
        await asyncio.sleep(wait_s)
        if list(_received(receiver)):
            return True
    return False


def _received(receiver: socket.socket) -> Iterator[tuple[bytes, str]]:
    """Yield the waiting packets, each with its source address."""
    with suppress(OSError):  # nothing more to read
        for _ in range(MAX_READS):
            packet, (source, *_) = receiver.recvfrom(1 << 16)
            yield packet, source


class _Target:
    """The two addresses at which another node is pinged.

    A reply of either is enough: a host may ignore pings, and a probe vanishes with its agent.
    """

    def __init__(self, pod_cidr: str, search: SizeSearch) -> None:
        self.bridge = gateway(pod_cidr)
        self.probe = probe_addresses(pod_cidr)[1]
        self.search = search
        self.replied: set[str] = set()

    def unanswered(self) -> Iterator[tuple[str, int]]:
        """Yield the address and the size of each ping that is still needed."""
        search = self.search
        for size in search.sizes:
            if size <= search.largest:
                continue
            yield self.bridge, size
            # A node with a smaller MTU would refuse to forward a size in between. Its ICMP error would make this side
            # fragment later pings, which would hide that pods' large packets are lost.
            if size in (search.smallest, search.full) or self.replied == {self.probe}:
                yield self.probe, size


async def _search(icmp: socket.socket, family: Family, targets: Sequence[_Target], waits_s: Sequence[float]) -> None:
    """Run the targets' searches side by side."""
    by_address = {address: target for target in targets for address in (target.bridge, target.probe)}
    while any(target.search.sizes for target in targets):
        for wait_s in waits_s:
            pings = [ping for target in targets for ping in target.unanswered()]
            if not pings:
                break
            for address, size in pings:
                with suppress(OSError):  # the send buffer is full
                    icmp.sendto(echo_request(family, size), (address, 0))
            await asyncio.sleep(wait_s)
            for packet, source in _received(icmp):
                if source in by_address and (size := reply_size(family, packet)):
                    by_address[source].replied.add(source)
                    by_address[source].search.passed(size)
        for target in targets:
            target.search.advance()


def echo_request(family: Family, size: int) -> bytes:
    """An ICMP echo request that makes an IP packet of `size` bytes. Its zeros add nothing to the checksum."""
    identifier = os.getpid() & 0x7FFF
    checksum = ~((ECHO_REQUEST[family] << 8) + identifier) & 0xFFFF  # the kernel replaces it for IPv6
    return struct.pack(">BBHHH", ECHO_REQUEST[family], 0, checksum, identifier, 0) + bytes(
        size - family.header_bytes - ICMP_HEADER_BYTES
    )


def reply_size(family: Family, packet: bytes) -> int:
    """The size of the IP packet that carried an echo reply, or 0 for any other message."""
    icmp = packet[(packet[0] & 0xF) * 4 :] if family is IPV4 else packet  # IPv6 sockets omit the IP header
    return family.header_bytes + len(icmp) if icmp and icmp[0] == ECHO_REPLY[family] else 0


def is_reply(family: Family, packet: bytes, size: int) -> bool:
    return reply_size(family, packet) == size
