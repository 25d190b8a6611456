"""Computes the host's desired interfaces, addresses, routes and neighbours. Pure.

The plan is a set of small items. Each item has a `key` that identifies it, such as the link `st-br0` or the route to
10.244.2.0/24. `desired` computes the items from the host, its pod range, its peers and its pods. `links.py` reads the
same kind of items from the kernel. `difference` returns the items to remove and to add. The initial set-up, adding a
node and repairing drift all use this comparison.

The path of a packet:

    pod A ── eth0, address/32, default via the bridge's address
             │ veth
          st-br0 (address .1 of the node's range, and the DNS server's; every packet is routed, none is switched
             │    between pods, so that replies of a Service's endpoint on the same host pass the host's NAT again)
          routing ── 10.244.M.0/24 via .1 of node M, on st-vx0
             │
          st-vx0 (VXLAN, no learning: one permanent neighbour and one forwarding entry for each node)
             │ UDP 8472
          the underlay

With encryption, st-wg0 and st-wg1 (WireGuard, UDP 8473 and 8474; see `steersman_net.encryption`) replace st-vx0. A
blackhole route for the cluster's range then keeps packets for a node without keys from leaving in clear text by the
default route.

A dual-stack cluster has these addresses, routes and neighbours once for each family, on the same links.

MAC addresses are functions of IP addresses, so no host has to learn another's, and a recreated link is identical to the
old one. Neighbour entries are permanent on both sides: no packet waits for ARP and no pod can claim another's address.
"""

from __future__ import annotations

import bisect
import hashlib
import ipaddress
import zlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from operator import attrgetter

from steersman.types import Node
from steersman_common.network import nat
from steersman_common.network.ipfamilies import IPV4, IPV6, Family, Network, canonical, family_of, parse_network
from steersman_common.network.podencryption import PublicKeys, published_keys
from steersman_net.ipam import gateway
from steersman_net.view import HostNetwork

BRIDGE = "st-br0"
TUNNEL = "st-vx0"
WIREGUARD_LINKS = ("st-wg0", "st-wg1")
TUNNELS = (TUNNEL, *WIREGUARD_LINKS)
OWN_LINKS = (BRIDGE, *TUNNELS)
POD_PREFIX = "st-"
POD_NAME_DIGITS = 12  # with the prefix 15 characters: the kernel's limit for a link's name

VNI = 7
VXLAN_PORT = 8472  # the kernel's own default, open in many firewalls; IANA's is 4789
VXLAN_OVERHEAD = 30  # bytes after the outer IP header: UDP 8, VXLAN 8, inner Ethernet 14
WIREGUARD_OVERHEAD = 40  # bytes after the outer IP header: UDP 8, WireGuard's header 16 and authentication tag 16
IPV6_FORWARDING = "ipv6/conf/all/forwarding"
IPV6_MIN_MTU = 1280
ROUTE_PROTOCOL = 83  # marks our routes and rules (`ip route show proto 83`); unassigned in iproute2's rt_protos


def pod_link(pod_uid: str) -> str:
    """Return the host's end of a pod's veth pair."""
    return POD_PREFIX + hashlib.sha256(pod_uid.encode()).hexdigest()[:POD_NAME_DIGITS]


def is_pod_link(name: str) -> bool:
    """Whether a link's name is one that `pod_link` makes."""
    digits = name.removeprefix(POD_PREFIX)
    return name != digits and len(digits) == POD_NAME_DIGITS and all(c in "0123456789abcdef" for c in digits)


def mac_of(address: str, role: int) -> str:
    """Return a locally administered MAC derived from an IP address; `role` keeps the two ends of a veth apart."""
    packed = ipaddress.ip_address(address).packed
    # Many hosts' IPv6 addresses end alike. A CRC is unique among addresses that differ only within 32 adjacent bits.
    return bytes((0x0A, role, *(packed if len(packed) == 4 else zlib.crc32(packed).to_bytes(4)))).hex(":")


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
    """A /32 or /128 address of the host. Its routes are separate items.

    The kernel answers on a `listening` address, but does not choose it as a source address.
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
class ForeignRoute:
    """A route that is not ours. `link` is empty for a blackhole, and `has_carrier` is that of its link.

    `is_placeholder` means that it discards packets, and has a worse metric than our routes. Such a route lets a routing
    daemon announce a range.
    """

    destination: str
    link: str = ""
    gateway: str = ""
    source: str = ""
    has_carrier: bool = True
    is_placeholder: bool = False

    def __str__(self) -> str:
        via = f" via {self.gateway}" if self.gateway else ""
        return self.destination + via + (f" on {self.link}" if self.link else "")


@dataclass(frozen=True, slots=True)
class RoutingRule:
    """A rule that looks up a range in the main routing table; see `steersman_net.policyrouting`."""

    destination: str
    priority: int

    @property
    def key(self) -> tuple[str, ...]:
        return ("rule", self.destination, str(self.priority))

    @property
    def link(self) -> str:
        return ""


@dataclass(frozen=True, slots=True)
class Neighbour:
    """A permanent ARP or NDP entry."""

    link: str
    address: str
    mac: str

    @property
    def key(self) -> tuple[str, ...]:
        return ("neighbour", self.link, self.address)


@dataclass(frozen=True, slots=True)
class NeighbourProxy:
    """Answers neighbour solicitations on `link` for an IPv6 address of another link. ARP does that by itself."""

    link: str
    address: str

    @property
    def key(self) -> tuple[str, ...]:
        return ("neighbour", self.link, self.address, "proxy")


@dataclass(frozen=True, slots=True)
class Forwarding:
    """A VXLAN forwarding entry: frames for `mac` go to the host `destination`."""

    link: str
    mac: str
    destination: str

    @property
    def key(self) -> tuple[str, ...]:
        return ("forwarding", self.link, self.mac)


@dataclass(frozen=True, slots=True)
class WireGuardPeer:
    """A peer of a WireGuard link. `endpoint` is only the first, and not compared: see `steersman_net.encryption.endpoints`."""

    link: str
    public_key: str
    allowed: frozenset[str]
    endpoint: str = field(default="", compare=False)

    @property
    def key(self) -> tuple[str, ...]:
        return ("peer", self.link, self.public_key)


Item = Link | Port | Sysctl | Address | Route | RoutingRule | Neighbour | NeighbourProxy | Forwarding | WireGuardPeer
Items = dict[tuple[str, ...], Item]

ORDER = {
    "link": 0,
    "port": 1,
    "sysctl": 2,
    "address": 3,
    "peer": 4,
    "route": 5,
    "neighbour": 6,
    "forwarding": 7,
    "rule": 8,
}


@dataclass(frozen=True, slots=True)
class Peer:
    """Another node: its pod range, its address on the underlay, its WireGuard keys, and the link that leads to it."""

    pod_cidr: str
    address: str
    keys: PublicKeys | None = None
    link: str = TUNNEL
    second_cidr: str = ""  # its IPv6 pod range in a dual-stack cluster
    second_address: str = ""  # its IPv6 address, if `address` is IPv4
    addresses: nat.Addresses | None = None  # including those beyond NAT
    endpoint: str = ""  # where its WireGuard has last answered, if that is known

    def cidr(self, family: Family) -> str:
        """Return the node's pod range of a family, or ""."""
        return family.first((self.pod_cidr, self.second_cidr))


def peer_of(node: Node) -> Peer | None:
    """Return a node as a peer, or None while it has no valid pod CIDR or address."""
    address = canonical(node.internal_ip)
    try:
        cidr, *others = map(_network, (node.spec.pod_cidr, *node.spec.pod_cidrs[1:]))
    except ValueError:
        return None
    if not address or family_of(address) is not family_of(cidr):
        return None
    second_address = canonical(IPV6.first(node.internal_ips[1:]))
    return Peer(
        cidr,
        address,
        published_keys(node),
        second_cidr=IPV6.first(others),
        second_address=second_address,
        addresses=nat.Addresses.of(node),
    )


@dataclass(frozen=True, slots=True)
class Underlay:
    """The link that carries the host's address."""

    name: str
    mtu: int
    family: Family = IPV4


@dataclass(frozen=True, slots=True)
class Uplink:
    """The state of a host interface on which addresses of one family are announced."""

    name: str
    family: Family
    index: int = 0
    mac: str = ""
    is_up: bool = False


def pod_mtu(underlay: Underlay, *, encrypted: bool = False) -> int:
    """Return the underlay's MTU minus the tunnel's overhead."""
    return underlay.mtu - underlay.family.header_bytes - (WIREGUARD_OVERHEAD if encrypted else VXLAN_OVERHEAD)


def mtu_obstacle(underlay: Underlay, *, encrypted: bool) -> str:
    """Return why the pods' MTU is too small for IPv6, and the fix; "" if it is large enough."""
    missing = IPV6_MIN_MTU - pod_mtu(underlay, encrypted=encrypted)
    fix = f"raise the MTU of {underlay.name} to at least {underlay.mtu + missing}"
    return f"the pods' MTU is below the {IPV6_MIN_MTU} bytes that IPv6 needs; {fix}" if missing > 0 else ""


def desired(
    host: HostNetwork,
    pod_cidr: str,
    underlay: Underlay,
    peers: Mapping[str, Peer],
    pods: Mapping[str, Sequence[str]],
    own_keys: Sequence[WireGuardKey] | None = None,
) -> Items:
    """Return every item that the host should have.

    Args:
        host: this host.
        pod_cidr: its range.
        underlay: the link that has `host.host_ip`.
        peers: the other nodes, by name. A node is left out if its range overlaps that of this host or of an earlier
            node in name order, because its route would cut off working pods.
        pods: the addresses of each attached pod, by uid.
        own_keys: the keys of the WireGuard links; None without encryption, and empty if this host cannot encrypt.
    """
    mtu, stacks = pod_mtu(underlay, encrypted=own_keys is not None), host.stacks(pod_cidr)
    tunnels = _tunnels(host, underlay, mtu, own_keys)
    items: list[Item] = [
        Link(BRIDGE, "bridge", mac_of(gateway(pod_cidr), BRIDGE_ROLE), mtu),
        *tunnels,
        # As with kube-proxy, half-closed connections are tracked for an hour, and idle ones for a day.
        Sysctl("netfilter/nf_conntrack_tcp_timeout_close_wait", "3600", optional=True),
        Sysctl("netfilter/nf_conntrack_tcp_timeout_established", "86400", optional=True),
    ]
    claimed = _Claims()
    for stack, cidr in stacks:
        items += _family_items(stack, cidr, tunnels, encrypted=own_keys is not None)
        claimed.add(ipaddress.ip_network(cidr))
    bridge_ips = {stack.family: gateway(cidr) for stack, cidr in stacks}
    addresses = {host.host_ip}
    for name in sorted(peers):
        peer = peers[name]
        # WireGuard tells nodes apart by their keys, so nodes in different LANs may have the same private address.
        is_ambiguous = peer.link == TUNNEL and peer.address in addresses
        if name == host.node_name or is_ambiguous or family_of(peer.address) is not underlay.family:
            continue
        cidrs = [cidr for cidr in map(peer.cidr, bridge_ips) if cidr]
        if all(claimed.add(ipaddress.ip_network(cidr)) for cidr in cidrs):
            addresses.add(peer.address)
            items += _path_to(peer, {cidr: bridge_ips[family_of(cidr)] for cidr in cidrs})
    for uid, pod_addresses in pods.items():
        items += [Port(pod_link(uid), mtu=mtu), *pod_neighbours(pod_addresses)]
    return {item.key: item for item in items}


def pod_neighbours(addresses: Sequence[str]) -> list[Neighbour]:
    """Return the host's neighbour entries for one pod."""
    return [Neighbour(BRIDGE, address, mac_of(addresses[0], POD_ROLE)) for address in addresses]


def announced(address: str, underlay: str) -> list[Item]:
    """Return the items that make this host answer for a load balancer's address."""
    items: list[Item] = [Address(BRIDGE, address, listening=True)]
    if family_of(address) is IPV6:
        items += [
            Sysctl(f"ipv6/conf/{underlay}/proxy_ndp", "1"),
            Sysctl(f"ipv6/neigh/{underlay}/proxy_delay", "0"),
            NeighbourProxy(underlay, address),
        ]
    return items


def _family_items(host: HostNetwork, pod_cidr: str, tunnels: Sequence[Link], *, encrypted: bool) -> list[Item]:
    """Return the host's own sysctls, addresses and routes for one family."""
    bridge_ip, ipvs = gateway(pod_cidr), host.proxy_mode == "ipvs"
    items: list[Item] = [
        *_sysctls(host.family, [BRIDGE, *(link.name for link in tunnels)]),
        # Packets are routed, so the routing hooks see them all. If the bridge called those hooks too, it would
        # translate a Service address and forward the packet without routing, which breaks hairpin traffic.
        Sysctl(f"bridge/bridge-nf-call-{host.family.ip}tables", "0", optional=True),
        Address(BRIDGE, bridge_ip),
        Route(_network(pod_cidr), BRIDGE, source=bridge_ip),
        # The host's own connections to a ClusterIP need a route before the output hook can translate them.
        Route(_network(host.service_cidr), BRIDGE, source=bridge_ip, local=ipvs),
    ]
    if ipvs:  # allow masquerading, and expire connections to removed endpoints
        switches = ("conntrack", "expire_nodest_conn", "expire_quiescent_template")
        items += [Sysctl(f"ipv4/vs/{name}", "1", optional=True) for name in switches]
    if host.dns_ip:
        items.append(Address(BRIDGE, host.dns_ip, listening=True))
    if encrypted:
        items += [Route(_network(cidr), "") for cidr in host.cluster_cidrs]
        # Packets arrive on both links during a key rotation, and rp_filter is strict on a link without an address.
        items += [Address(link.name, bridge_ip) for link in tunnels]
    return items


def _sysctls(family: Family, links: Sequence[str]) -> list[Sysctl]:
    if family is IPV6:
        shared = [Sysctl(IPV6_FORWARDING, "1")]
        # A pod's router advertisement must not reroute the host (CVE-2020-10749).
        for_links = {"accept_dad": "0", "accept_ra": "0", "disable_ipv6": "0"}
    else:
        shared = [
            Sysctl("ipv4/ip_forward", "1"),
            # Pods must route through the bridge alone; a redirect would send them past the NAT.
            Sysctl("ipv4/conf/all/send_redirects", "0"),
            Sysctl(f"ipv4/conf/{BRIDGE}/send_redirects", "0", BRIDGE),
        ]
        for_links = {
            "rp_filter": "2",  # loose: a packet may arrive on another link than the one that leads back to its source
            "route_localnet": "1",  # for local clients of forwarded ports at 127.0.0.1; a guard rule blocks all others
        }
    directory = f"{family.name.lower()}/conf"
    return shared + [
        Sysctl(f"{directory}/{link}/{name}", value, link) for link in links for name, value in for_links.items()
    ]


def _tunnels(host: HostNetwork, underlay: Underlay, mtu: int, own_keys: Sequence[WireGuardKey] | None) -> list[Link]:
    """Return the links that lead to other nodes."""
    if own_keys is None:
        mac = mac_of(host.host_ip, TUNNEL_ROLE)
        return [Link(TUNNEL, "vxlan", mac, mtu, local=host.host_ip, underlay=underlay.name, vni=VNI)]
    pairs = zip(WIREGUARD_LINKS, own_keys, strict=False)
    return [Link(name, "wireguard", "", mtu, wireguard=key) for name, key in pairs]


def _path_to(peer: Peer, sources: Mapping[str, str]) -> list[Item]:
    """Return the items that lead to a node. `sources` has this host's source address for each of the node's ranges."""
    if peer.link == TUNNEL:
        mac = mac_of(peer.address, TUNNEL_ROLE)
        items: list[Item] = [Forwarding(TUNNEL, mac, peer.address)]
        for cidr, source in sources.items():
            next_hop = gateway(cidr) if family_of(cidr) is IPV4 else _link_local(mac)
            items += [Route(cidr, TUNNEL, gateway=next_hop, source=source), Neighbour(TUNNEL, next_hop, mac)]
        return items
    assert peer.keys is not None
    pairs = zip(WIREGUARD_LINKS, peer.keys.keys, strict=True)
    endpoint = peer.endpoint or peer.address
    return [
        *(WireGuardPeer(link, key, frozenset(sources), endpoint) for link, key in pairs),
        *(Route(cidr, peer.link, source=source) for cidr, source in sources.items()),
    ]


def _link_local(mac: str) -> str:
    """Return an IPv6 next hop. The kernel refuses a global one if a route of another interface covers it."""
    return str(ipaddress.IPv6Address("fe80::") + int(mac.replace(":", ""), 16))


def peers_to_compare(
    host: HostNetwork, pod_cidr: str, before: Mapping[str, Peer], after: Mapping[str, Peer]
) -> tuple[Mapping[str, Peer], Mapping[str, Peer]]:
    """Reduce both states to the changed peers, so that adding a node stays cheap in a large cluster.

    If two nodes claim the same range or address, all nodes are returned, because name order decides the conflict.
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
    return str(parse_network(cidr))


class _Claims:
    """Disjoint address ranges, kept sorted so that an overlap check is a binary search."""

    def __init__(self) -> None:
        self._starts: list[int] = []
        self._ends: list[int] = []

    def add(self, network: Network) -> bool:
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
