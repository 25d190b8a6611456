"""Computes the host's desired interfaces, addresses, routes and neighbours. Pure.

The plan is a set of small items. Each has a `key`, which says what it is about (the link `st-br0`, the route to
10.244.2.0/24), and a value. `desired` makes the items from the host, its pod range, its peers and its pods; `links.py`
reads the same kind of items from the kernel; `difference` says what to remove and what to add. First set-up, a new node
and the repair of something deleted by hand are all the same comparison.

How packets go:

    pod A ── eth0, address/32, default via the bridge's address
             │ veth
          st-br0 (address .1 of the node's range, and the DNS server's; every packet is routed, none is switched
             │    between pods, so that replies of a Service's endpoint on the same host pass the host's NAT again)
          routing ── 10.244.M.0/24 via .1 of node M, on st-vx0
             │
          st-vx0 (VXLAN, no learning: one permanent neighbour and one forwarding entry for each node)
             │ UDP 8472
          the underlay

With encryption, st-wg0 and st-wg1 (WireGuard, UDP 8473 and 8474; see `net.encryption`) replace st-vx0. A blackhole route
for the cluster's range then keeps packets for a node without keys from leaving in clear text by the default route.

MAC addresses are functions of IP addresses, so no host has to learn another's, and a recreated link is identical to the
old one. Neighbour entries are permanent on both sides: no packet waits for ARP and no pod can claim another's address.
"""

from __future__ import annotations

import bisect
import hashlib
import ipaddress
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from operator import attrgetter

from net.ipam import gateway
from net.view import HostNetwork
from steersman.types import Node
from steersman_common.podencryption import PublicKeys, published_keys

BRIDGE = "st-br0"
TUNNEL = "st-vx0"
WIREGUARD_LINKS = ("st-wg0", "st-wg1")
TUNNELS = (TUNNEL, *WIREGUARD_LINKS)
OWN_LINKS = (BRIDGE, *TUNNELS)
POD_PREFIX = "st-"
POD_NAME_DIGITS = 12  # with the prefix 15 characters: the kernel's limit for a link's name

VNI = 7
VXLAN_PORT = 8472  # the kernel's own default, open in many firewalls; IANA's is 4789
VXLAN_OVERHEAD = 50  # bytes: outer IPv4 20, UDP 8, VXLAN 8, inner Ethernet 14
WIREGUARD_PORTS = (8473, 8474)  # not 51820, which a VPN on the host may use
WIREGUARD_OVERHEAD = 60  # bytes: outer IPv4 20, UDP 8, WireGuard's header 16 and authentication tag 16
ROUTE_PROTOCOL = 83  # marks our routes (`ip route show proto 83`); unassigned in iproute2's rt_protos


def pod_link(pod_uid: str) -> str:
    """Return the host's end of a pod's veth pair."""
    return POD_PREFIX + hashlib.sha256(pod_uid.encode()).hexdigest()[:POD_NAME_DIGITS]


def is_pod_link(name: str) -> bool:
    """Whether a link's name is one that `pod_link` makes."""
    digits = name.removeprefix(POD_PREFIX)
    return name != digits and len(digits) == POD_NAME_DIGITS and all(c in "0123456789abcdef" for c in digits)


def mac_of(address: str, role: int) -> str:
    """Return a locally administered MAC made of an IPv4 address; `role` keeps the two ends of a veth apart."""
    return ":".join(f"{byte:02x}" for byte in (0x0A, role, *ipaddress.IPv4Address(address).packed))


BRIDGE_ROLE, TUNNEL_ROLE, POD_ROLE, PORT_ROLE = 1, 2, 3, 4


@dataclass(frozen=True, slots=True)
class WireGuardKey:
    """A key pair of this host. The private key is never printed or compared, and is not read back from the kernel."""

    public: str
    private: bytes = field(default=b"", repr=False, compare=False)


@dataclass(frozen=True, slots=True)
class Link:
    """A link of the host itself. `local`, `underlay` and `vni` apply only to VXLAN."""

    name: str
    kind: str
    mac: str
    mtu: int
    up: bool = True
    local: str = ""
    underlay: str = ""
    vni: int = 0
    wireguard: WireGuardKey | None = None

    @property
    def key(self) -> tuple[str, ...]:
        return ("link", self.name)

    @property
    def link(self) -> str:
        return self.name

    def adjustable_to(self, other: Link) -> bool:
        """Whether this link can become `other` without being recreated."""
        fixed = attrgetter("kind", "local", "underlay", "vni", "wireguard")
        return bool(fixed(self) == fixed(other))


@dataclass(frozen=True, slots=True)
class Port:
    """The host's end of a pod's veth pair, plugged into the bridge."""

    name: str
    master: str = BRIDGE
    up: bool = True
    mtu: int = 0

    @property
    def key(self) -> tuple[str, ...]:
        return ("port", self.name)

    @property
    def link(self) -> str:
        return self.name


@dataclass(frozen=True, slots=True)
class Sysctl:
    """A kernel setting under /proc/sys/net. It is reset when `link` is recreated. An `optional` one may not exist."""

    path: str
    value: str
    link: str = ""
    optional: bool = False

    @property
    def key(self) -> tuple[str, ...]:
        return ("sysctl", self.path)


@dataclass(frozen=True, slots=True)
class Address:
    """A /32 address of the host. Its routes are separate items.

    A `listening` address has scope host: the kernel answers on it, but never chooses it as a source address.
    """

    link: str
    address: str
    listening: bool = False

    @property
    def key(self) -> tuple[str, ...]:
        return ("address", self.link, self.address)


@dataclass(frozen=True, slots=True)
class Route:
    """A route. Without `gateway` it is on-link, and without `link` it is a blackhole.

    `source` is the source address of the host's own packets. A `local` route delivers packets to the host.
    """

    destination: str
    link: str
    gateway: str = ""
    source: str = ""
    local: bool = False

    @property
    def key(self) -> tuple[str, ...]:
        return ("route", self.destination)


@dataclass(frozen=True, slots=True)
class Neighbour:
    """A permanent ARP entry."""

    link: str
    address: str
    mac: str

    @property
    def key(self) -> tuple[str, ...]:
        return ("neighbour", self.link, self.address)


@dataclass(frozen=True, slots=True)
class Forwarding:
    """Which host the tunnel sends frames for `mac` to."""

    link: str
    mac: str
    destination: str

    @property
    def key(self) -> tuple[str, ...]:
        return ("forwarding", self.link, self.mac)


@dataclass(frozen=True, slots=True)
class WireGuardPeer:
    """A node as a WireGuard link knows it. `endpoint` is not compared, because the kernel follows a peer that moves."""

    link: str
    public_key: str
    allowed: frozenset[str]
    endpoint: str = field(default="", compare=False)

    @property
    def key(self) -> tuple[str, ...]:
        return ("peer", self.link, self.public_key)


Item = Link | Port | Sysctl | Address | Route | Neighbour | Forwarding | WireGuardPeer
Items = dict[tuple[str, ...], Item]

ORDER = {"link": 0, "port": 1, "sysctl": 2, "address": 3, "peer": 4, "route": 5, "neighbour": 6, "forwarding": 7}


@dataclass(frozen=True, slots=True)
class Peer:
    """Another node: its pod range, its address on the underlay, its WireGuard keys, and the link that leads to it."""

    pod_cidr: str
    address: str
    keys: PublicKeys | None = None
    link: str = TUNNEL


def peer_of(node: Node) -> Peer | None:
    """Return a node as a peer, or None while it has no valid pod CIDR or address."""
    cidr, address = node.spec.pod_cidr, node.internal_ip
    try:
        ipaddress.IPv4Network(cidr)
        ipaddress.IPv4Address(address)
    except ValueError:
        return None
    return Peer(cidr, address, published_keys(node))


@dataclass(frozen=True, slots=True)
class Underlay:
    """The link that carries the host's address."""

    name: str
    mtu: int


def pod_mtu(underlay: Underlay, *, encrypted: bool = False) -> int:
    """Return the underlay's MTU minus the tunnel's overhead."""
    return underlay.mtu - (WIREGUARD_OVERHEAD if encrypted else VXLAN_OVERHEAD)


def desired(
    host: HostNetwork,
    pod_cidr: str,
    underlay: Underlay,
    peers: Mapping[str, Peer],
    pods: Mapping[str, str],
    own_keys: Sequence[WireGuardKey] | None = None,
) -> Items:
    """Return every item that the host should have.

    Args:
        host: this host.
        pod_cidr: its range.
        underlay: the link that has `host.host_ip`.
        peers: the other nodes, by name; one that claims this host's range or a range already claimed is left out
            (names decide in order), because a wrong route would cut off pods that are right.
        pods: address of each attached pod, by uid.
        own_keys: the keys of the WireGuard links; None without encryption, and empty if this host cannot encrypt.
    """
    bridge_ip, mtu = gateway(pod_cidr), pod_mtu(underlay, encrypted=own_keys is not None)
    items: list[Item] = [
        Link(BRIDGE, "bridge", mac_of(bridge_ip, BRIDGE_ROLE), mtu),
        *_tunnels(host, underlay, bridge_ip, mtu, own_keys),
        Sysctl("ipv4/ip_forward", "1"),
        # Pods must route through the bridge alone; a redirect would send them past the NAT.
        Sysctl("ipv4/conf/all/send_redirects", "0"),
        Sysctl(f"ipv4/conf/{BRIDGE}/send_redirects", "0", BRIDGE),
        # Packets are routed, so the routing hooks see them all. If the bridge called those hooks too, it would
        # translate a Service address and forward the packet without routing, which breaks hairpin traffic.
        Sysctl("bridge/bridge-nf-call-iptables", "0", optional=True),
        # Loose: a packet may arrive on another link than the one that leads back to its source.
        Sysctl(f"ipv4/conf/{BRIDGE}/rp_filter", "2", BRIDGE),
        # Lets local clients reach forwarded ports at 127.0.0.1. A rule in `nft` blocks that address for all others.
        Sysctl(f"ipv4/conf/{BRIDGE}/route_localnet", "1", BRIDGE),
        # Connections that one side has closed may go on for an hour, idle ones for a day, as with kube-proxy: the
        # kernel forgets half-closed ones soon.
        Sysctl("netfilter/nf_conntrack_tcp_timeout_close_wait", "3600", optional=True),
        Sysctl("netfilter/nf_conntrack_tcp_timeout_established", "86400", optional=True),
        Address(BRIDGE, bridge_ip),
        Route(_network(pod_cidr), BRIDGE, source=bridge_ip),
    ]
    # The host's own connections to a ClusterIP need a route before the output hook can translate them.
    ipvs = host.proxy_mode == "ipvs"
    items.append(Route(_network(host.service_cidr), BRIDGE, source=bridge_ip, local=ipvs))
    if ipvs:  # allow masquerading, and expire connections to removed endpoints
        switches = ("conntrack", "expire_nodest_conn", "expire_quiescent_template")
        items += [Sysctl(f"ipv4/vs/{name}", "1", optional=True) for name in switches]
    if host.dns_ip:
        items.append(Address(BRIDGE, host.dns_ip, listening=True))
    claimed = _Claims()
    claimed.add(ipaddress.IPv4Network(pod_cidr))
    addresses = {host.host_ip}
    for name in sorted(peers):
        peer = peers[name]
        network = ipaddress.IPv4Network(peer.pod_cidr)
        if name == host.node_name or peer.address in addresses or not claimed.add(network):
            continue
        addresses.add(peer.address)
        items += _path_to(peer, str(network), bridge_ip)
    for uid, address in pods.items():
        items += [Port(pod_link(uid), mtu=mtu), Neighbour(BRIDGE, address, mac_of(address, POD_ROLE))]
    return {item.key: item for item in items}


def _tunnels(
    host: HostNetwork, underlay: Underlay, bridge_ip: str, mtu: int, own_keys: Sequence[WireGuardKey] | None
) -> list[Item]:
    """Return the links that lead to other nodes, with the same settings as the bridge has."""
    items: list[Item] = []
    if own_keys is None:
        mac = mac_of(host.host_ip, TUNNEL_ROLE)
        links = [Link(TUNNEL, "vxlan", mac, mtu, local=host.host_ip, underlay=underlay.name, vni=VNI)]
    else:
        pairs = zip(WIREGUARD_LINKS, own_keys, strict=False)
        links = [Link(name, "wireguard", "", mtu, wireguard=key) for name, key in pairs]
        items += [Route(_network(cidr), "") for cidr in host.cluster_cidrs]
        # Packets arrive on both links during a key rotation, and rp_filter is strict on a link without an address.
        items += [Address(link.name, bridge_ip) for link in links]
    for link in links:
        items += [
            link,
            Sysctl(f"ipv4/conf/{link.name}/rp_filter", "2", link.name),
            Sysctl(f"ipv4/conf/{link.name}/route_localnet", "1", link.name),
        ]
    return items


def _path_to(peer: Peer, network: str, bridge_ip: str) -> list[Item]:
    if peer.link == TUNNEL:
        next_hop, mac = gateway(peer.pod_cidr), mac_of(peer.address, TUNNEL_ROLE)
        return [
            Route(network, TUNNEL, gateway=next_hop, source=bridge_ip),
            Neighbour(TUNNEL, next_hop, mac),
            Forwarding(TUNNEL, mac, peer.address),
        ]
    assert peer.keys is not None
    pairs = zip(WIREGUARD_LINKS, peer.keys.keys, strict=True)
    return [
        *(WireGuardPeer(link, key, frozenset((network,)), peer.address) for link, key in pairs),
        Route(network, peer.link, source=bridge_ip),
    ]


def peers_to_compare(
    host: HostNetwork, pod_cidr: str, before: Mapping[str, Peer], after: Mapping[str, Peer]
) -> tuple[Mapping[str, Peer], Mapping[str, Peer]]:
    """Reduce both states to the changed peers, so that adding a node stays cheap in a large cluster.

    Where two claim the same range or address, all nodes are returned, because name order decides which one gets it.
    """
    if _may_conflict(host, pod_cidr, before) or _may_conflict(host, pod_cidr, after):
        return before, after
    changed = [name for name in before.keys() | after.keys() if before.get(name) != after.get(name)]
    return {n: before[n] for n in changed if n in before}, {n: after[n] for n in changed if n in after}


def _may_conflict(host: HostNetwork, pod_cidr: str, peers: Mapping[str, Peer]) -> bool:
    """Whether two nodes may claim the same range or address.

    This is a cheap test: ranges of equal size overlap only if they are equal, and mixed sizes count as a conflict.
    """
    others = [peer for name, peer in peers.items() if name != host.node_name]
    ranges = {pod_cidr, *(peer.pod_cidr for peer in others)}
    addresses = {host.host_ip, *(peer.address for peer in others)}
    sizes = {cidr.rpartition("/")[2] for cidr in ranges}
    return not len(ranges) == len(addresses) == len(others) + 1 or len(sizes) > 1


def _network(cidr: str) -> str:
    return str(ipaddress.IPv4Network(cidr))


class _Claims:
    """Disjoint address ranges, kept sorted so that an overlap check is a binary search."""

    def __init__(self) -> None:
        self._starts: list[int] = []
        self._ends: list[int] = []

    def add(self, network: ipaddress.IPv4Network) -> bool:
        """Claim a range; False when it overlaps one that is claimed."""
        start, end = int(network.network_address), int(network.broadcast_address)
        index = bisect.bisect(self._starts, start)
        if (index and self._ends[index - 1] >= start) or (index < len(self._starts) and self._starts[index] <= end):
            return False
        self._starts.insert(index, start)
        self._ends.insert(index, end)
        return True


@dataclass(frozen=True, slots=True)
class Difference:
    """The changes to apply: first `remove`, then `add`. Adding replaces or adjusts an item with the same key."""

    remove: tuple[Item, ...]
    add: tuple[Item, ...]

    def __bool__(self) -> bool:
        return bool(self.remove or self.add)


def difference(planned: Mapping[tuple[str, ...], Item], actual: Mapping[tuple[str, ...], Item]) -> Difference:
    """Compare two sets of items.

    A link of the wrong kind is removed and recreated, along with everything that depends on it.
    """
    recreated = {
        item.name
        for key, item in actual.items()
        if isinstance(item, Link)
        and isinstance(planned_link := planned.get(key), Link)
        and not item.adjustable_to(planned_link)
    }
    remove = [item for key, item in actual.items() if key not in planned and item.link not in recreated]
    remove += [item for item in actual.values() if isinstance(item, Link) and item.name in recreated]
    add = [item for key, item in planned.items() if actual.get(key) != item or item.link in recreated]
    if BRIDGE in recreated:  # its ports are unplugged with it
        add += [item for item in planned.values() if isinstance(item, Port) and item not in add]
    return Difference(
        tuple(sorted(remove, key=_rank, reverse=True)),
        tuple(sorted(add, key=_rank)),
    )


def _rank(item: Item) -> tuple[int, tuple[str, ...]]:
    return ORDER[item.key[0]], item.key
