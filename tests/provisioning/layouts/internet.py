"""A closed internet for bare hosts, with LANs, routers, nameservers and an outside client.

The lab's switch is the internet's only router. It knows the public addresses, which are from the ranges for documentation, and
silently drops packets to all others. Nothing leads out of the lab.
"""

from __future__ import annotations

import select
import socket
import subprocess
import threading
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from itertools import count

from dnslib import QTYPE, RCODE, RR, A, DNSRecord

from steersman_lab import network
from steersman_lab.balancer import enter_network
from steersman_lab.registry_images import in_thread
from steersman_lab.topology import Host, Topology

GATEWAY = "192.0.2.1"  # outside every public host's subnet, as at many providers
CLIENT = "198.51.100.200"
NAMESERVERS = ("192.0.2.53", "192.0.2.54")  # each answers OUTSIDE_NAME with its own address
OUTSIDE_NAME = "example.org"
FIRST_DEVICE = 90  # routers and clients are named like further nodes, so that taking down the lab deletes them
ROUTER = """
table ip router {{
    chain input {{
        type filter hook input priority filter; policy drop;
        iifname lan accept
    }}
    chain forward {{
        type filter hook forward priority filter; policy drop;
        iifname lan ip daddr != {{ {public} }} accept
        ct state established,related accept
        ct status dnat accept
    }}
    chain inbound {{
        type nat hook prerouting priority dstnat;
        {inbound}
    }}
    chain outbound {{
        type nat hook postrouting priority srcnat;
        {outbound}
        oifname wan masquerade
    }}
}}
"""


@dataclass(frozen=True, slots=True)
class Lan:
    """A bridge in the switch. `gateway` and `router` are the address and the namespace of its router, if it has one."""

    bridge: str
    gateway: str = ""
    router: str = ""


class Internet:
    """Takes all hosts off the lab's segment. A host has no network until it is connected."""

    def __init__(self, topology: Topology) -> None:
        self._topology = topology
        self._numbers = count(FIRST_DEVICE)
        self._ports: dict[tuple[str, str], str] = {}  # a namespace and its interface -> the other end, in the switch
        self.shell("sysctl -q net.ipv4.ip_forward=1; ip route add blackhole default")
        # With br_netfilter, a bridge fragments large packets, which no real switch does.
        self.shell("sysctl --quiet --ignore net.bridge.bridge-nf-call-iptables=0")
        for address in (GATEWAY, *NAMESERVERS):
            self.shell(f"ip address add {address}/32 dev lo")
        for host in topology.hosts:
            self.unplug(host)
        self.client = self.new_public_device(CLIENT)

    def shell(self, script: str) -> None:
        """Run a script in the switch."""
        network.shell(self._topology.switch, script)

    def unplug(self, host: Host) -> None:
        """Take a host that has just booted off the lab's segment."""
        self.shell(f"ip link delete {network.switch_port(host)}")

    def new_device(self) -> str:
        """Create a machine that is only a network namespace, and return the namespace."""
        namespace = self._topology.namespace(Host(f"node-{next(self._numbers)}", "node", ""))
        subprocess.run(["ip", "netns", "add", namespace], check=True)
        network.shell(namespace, "ip link set lo up")
        return namespace

    def new_public_device(self, address: str) -> str:
        namespace = self.new_device()
        self._connect_public(namespace, "eth0", address)
        return namespace

    def connect_public(self, host: Host, address: str) -> None:
        """Give a host a /32 address and an on-link gateway."""
        self._connect_public(self._topology.namespace(host), "eth0", address)

    def lan(self) -> Lan:
        """Create a network without a router."""
        bridge = f"lan{next(self._numbers)}"
        self.shell(f"ip link add {bridge} up type bridge forward_delay 0")
        return Lan(bridge)

    def lan_behind_nat(self, gateway: str, public: str, one_to_one: Mapping[str, str] | None = None) -> Lan:
        """Create a /24 network whose router masquerades as `public`, and has no hairpin NAT.

        `one_to_one` gives private addresses a public address of their own, as a cloud does.
        """
        lan = Lan(self.lan().bridge, gateway, self.new_device())
        self._connect_public(lan.router, "wan", public)
        self.connect_device(lan.router, Lan(lan.bridge), gateway, "lan")
        pairs = (one_to_one or {}).items()
        for _, address in pairs:
            self.shell(f"ip route add {address} via {public} dev {self._ports[lan.router, 'wan']} onlink")
        rules = ROUTER.format(
            public=", ".join([public, *(address for _, address in pairs)]),
            inbound="; ".join(f"iifname wan ip daddr {address} dnat to {private}" for private, address in pairs),
            outbound="; ".join(f"oifname wan ip saddr {private} snat to {address}" for private, address in pairs),
        )
        network.nft(lan.router, rules)
        network.shell(lan.router, "sysctl -q net.ipv4.ip_forward=1")
        return lan

    def randomize_ports(self, lan: Lan) -> None:
        """Make a router a symmetric NAT, as carriers have. Two routers that keep port numbers let WireGuard through."""
        network.nft(lan.router, "insert rule ip router outbound oifname wan masquerade fully-random")

    def forward_udp(self, lan: Lan, ports: str, address: str) -> None:
        network.nft(lan.router, f"add rule ip router inbound iifname wan udp dport {ports} dnat to {address}")

    def renumber_router(self, lan: Lan, public: str) -> None:
        """Give a router a new public address. Like a real one, it forgets its connections."""
        self._connect_public(lan.router, "wan", public)

    def connect(self, host: Host, lan: Lan, address: str, interface: str = "eth0") -> None:
        """Connect a host's interface to a LAN, in place of any earlier connection."""
        self.connect_device(self._topology.namespace(host), lan, address, interface)

    def connect_device(self, namespace: str, lan: Lan, address: str, interface: str = "eth0") -> None:
        self.shell(f"ip link set {self._cable(namespace, interface)} master {lan.bridge}")
        network.shell(namespace, f"ip address add {address}/24 dev {interface}")
        if lan.gateway:
            network.shell(namespace, f"ip route add default via {lan.gateway}")

    def set_mtu(self, host: Host, mtu: int, interface: str = "eth0") -> None:
        """Set the MTU at both ends of a host's cable."""
        namespace = self._topology.namespace(host)
        self.shell(f"ip link set {self._ports[namespace, interface]} mtu {mtu}")
        network.shell(namespace, f"ip link set {interface} mtu {mtu}")

    @contextmanager
    def dropping(self, *matches: str) -> Iterator[None]:
        """Drop the packets that match any of these nftables expressions, on the internet and in all LANs."""
        rules = "".join(f"{match} drop; " for match in matches)
        for family in ("bridge", "ip"):
            chain = f"chain forward {{ type filter hook forward priority 0; {rules}}}"
            network.nft(self._topology.switch, f"table {family} faults {{ {chain}; }}")
        try:
            yield
        finally:
            network.nft(self._topology.switch, "delete table bridge faults; delete table ip faults")

    @contextmanager
    def nameservers(self) -> Iterator[None]:
        stop = threading.Event()
        serving = in_thread(lambda: self._serve_names(stop))
        try:
            yield
        finally:
            stop.set()
            serving.result()

    def _serve_names(self, stop: threading.Event) -> None:
        enter_network(self._topology.switch)
        with ExitStack() as stack:
            servers = [stack.enter_context(socket.socket(type=socket.SOCK_DGRAM)) for _ in NAMESERVERS]
            for server, address in zip(servers, NAMESERVERS, strict=True):
                server.bind((address, 53))
            while not stop.is_set():
                for server in select.select(servers, [], [], 1)[0]:
                    query, client = server.recvfrom(4096)
                    server.sendto(_answer(DNSRecord.parse(query), server.getsockname()[0]), client)

    def _connect_public(self, namespace: str, interface: str, address: str) -> None:
        self.shell(f"ip route add {address} dev {self._cable(namespace, interface)}")
        network.shell(
            namespace,
            f"ip address add {address}/32 dev {interface}; ip route add default via {GATEWAY} dev {interface} onlink",
        )

    def _cable(self, namespace: str, interface: str) -> str:
        """Create or replace an interface, and return its other end."""
        if (namespace, interface) in self._ports:
            self.shell(f"ip link delete {self._ports[namespace, interface]} || true")  # a reboot may have deleted it
        port = self._ports[namespace, interface] = f"port{next(self._numbers)}"
        self.shell(f"ip link add {port} up type veth peer name {interface} netns {namespace}")
        # With segmentation offload, a veth would carry packets that are larger than any MTU.
        network.shell(namespace, f"ip link set {interface} gso_max_segs 1 up")
        return port


def _answer(query: DNSRecord, address: str) -> bytes:
    reply = query.reply()
    if query.q.qname.matchSuffix(OUTSIDE_NAME):
        if query.q.qtype == QTYPE.A:
            reply.add_answer(RR(query.q.qname, rdata=A(address)))
    elif query.q.qname.label:
        reply.header.rcode = RCODE.NXDOMAIN
    return bytes(reply.pack())
