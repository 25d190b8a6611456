"""Reads and changes the kernel's links, addresses, routes and neighbours, as items of `steersman_net.plan`.

Everything here runs inside the host's `NamespaceThread`: netlink sockets are made and used in that one thread only. A
pod's namespace is set up from the inside with a temporary socket. The veth pair is created with its
far end already in the pod's namespace, so no half-configured link is ever seen on the host.

`add` replaces an existing item of ours, and `remove` ignores a missing one.
"""

from __future__ import annotations

import errno
import fcntl
import os
import socket
import struct
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

from steersman import _interfaces
from steersman_common.network.ipfamilies import IPV4, IPV6, Family, family_of
from steersman_net.kernel import netlink, rtnetlink, sysctls, wireguard
from steersman_net.kernel.netns import NamespaceThread
from steersman_net.kernel.pyroute import IPRoute, NetlinkError
from steersman_net.kernel.routes import HostRoutes
from steersman_net.kernel.rtnetlink import IFF_UP, NUD_PERMANENT, SCOPE_HOST, SCOPE_LINK
from steersman_net.plan import (
    BRIDGE,
    IPV6_FORWARDING,
    OWN_LINKS,
    POD_ROLE,
    PORT_ROLE,
    ROUTE_PROTOCOL,
    TUNNEL,
    VXLAN_PORT,
    WIREGUARD_LINKS,
    Address,
    Forwarding,
    Item,
    Items,
    Link,
    Neighbour,
    NeighbourProxy,
    Port,
    Route,
    RoutingRule,
    Sysctl,
    Underlay,
    Uplink,
    WireGuardKey,
    WireGuardPeer,
    is_pod_link,
    mac_of,
    pod_link,
    pod_neighbours,
)
from steersman_net.policyrouting import LOCAL_TABLE

SIOCGIFINDEX = 0x8933
IFREQ = struct.Struct("16si20x")  # struct ifreq: name, index
IFF_LOWER_UP = 0x10000
NUD_NOARP = 0x40
NTF_SELF, NTF_PROXY = 0x02, 0x08
IFA_F_DEPRECATED = 0x20
LOOPBACK_INDEX = 1
SKIP_STATISTICS = 0x8  # RTEXT_FILTER_SKIP_STATS: a link's counters are most of its message
REAPED_GROUP = 0x5354  # links about to be deleted together; the kernel's default group is 0

# No link-local address, and no routes but ours.
POD_IPV6_SYSCTLS = {
    "eth0/addr_gen_mode": "1",
    "eth0/accept_ra": "0",
    "eth0/accept_redirects": "0",
    "eth0/disable_ipv6": "0",
    "lo/disable_ipv6": "0",
}

GONE = {errno.ENOENT, errno.ESRCH, errno.ENODEV, errno.EADDRNOTAVAIL, errno.ENXIO}


class NetworkError(Exception):
    """The kernel rejected an operation. The message names the operation and the error."""


@dataclass(frozen=True, slots=True)
class Attachment:
    """A pod's network namespace, and its address of each family."""

    pod_uid: str
    netns_path: str
    addresses: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class Gateway:
    """The gateway of each family, and the MTU, to configure in a pod's network namespace."""

    addresses: tuple[str, ...]
    mac: str
    mtu: int
    loopback_cidr: str = ""  # loopback addresses that are routed to the gateway too


class HostLinks:
    """Reads and changes the host's links. Create, use and close this object inside `thread`."""

    def __init__(self, thread: NamespaceThread) -> None:
        self._thread = thread
        self._route = IPRoute()
        self._channel = netlink.open_socket(socket.NETLINK_ROUTE)
        self._index: dict[str, int] = {}
        self.routes = HostRoutes(self._route, self._require_index)
        self.watched: set[int] = set()  # the indexes of the host's interfaces that the pod network depends on
        # The links (by index) and the neighbours (by packed address) that we have removed since the last `read`.
        self.removed: set[int | bytes] = set()
        self.families: Sequence[Family] = (IPV4,)  # whose addresses, routes and neighbours are read

    def close(self) -> None:
        """Close the sockets."""
        self._route.close()
        self._channel.close()

    # --- reading ------------------------------------------------------------------------------------------------

    def underlay(self, host_ip: str, interface: str) -> Underlay:
        """Find the link that carries the host's address.

        Raises:
            NetworkError: no link has the address, or the link that has it is not `interface`.
        """
        links_by_index = {link["index"]: link for link in self._links()}
        for address in self._route.get_addr(family=family_of(host_ip).socket_family):
            link = links_by_index.get(address["index"])
            if link is None:
                continue
            name = link.get_attr("IFLA_IFNAME")
            if _local_address(address) == host_ip and name not in OWN_LINKS and interface in ("", name):
                return Underlay(name, link.get_attr("IFLA_MTU"), family_of(host_ip))
        subject = f"interface {interface}" if interface else "no network interface of this host"
        raise NetworkError(
            f"{subject} has the address {host_ip}: set --address to the address of one of the host's interfaces"
        )

    def current(self, underlay: Underlay) -> Underlay:
        """Return the underlay with its present MTU. Raises NetworkError."""
        link = self._watch(underlay.name)
        return replace(underlay, mtu=link.get_attr("IFLA_MTU")) if link else underlay

    def uplinks(self, addresses: Collection[str], underlay: str) -> dict[str, Uplink]:
        """Return the interface in each address's subnet, or else the underlay. Raises NetworkError."""
        with _explained("cannot read the host's addresses"):
            own = sorted(_interfaces.read() if addresses else (), key=lambda own: own.interface != underlay)
        names = {ip: next((near.interface for near in own if near.is_neighbour(ip)), underlay) for ip in addresses}
        states = {
            name: (link["index"], link.get_attr("IFLA_ADDRESS") or "", bool(link["flags"] & IFF_LOWER_UP))
            for name in set(names.values())
            if (link := self._watch(name))
        }
        return {ip: Uplink(name, family_of(ip), *states.get(name, ())) for ip, name in names.items()}

    def _watch(self, name: str) -> Any:
        with _explained(f"cannot read the interface {name}"):
            if link := self._get(name):
                self.watched.add(link["index"])
            return link

    def read(self, desired: Items) -> Items:
        """Read the current state of the kinds of items that we manage.

        Settings (sysctls) are read only where `desired` names them; routes and rules, if they carry our protocol number;
        neighbours and forwarding entries, if they are permanent and on our links.

        Raises:
            NetworkError: the kernel refused.
        """
        with _explained("cannot read the host's network configuration"):
            return self._read(desired)

    def _read(self, desired: Items) -> Items:
        self.removed.clear()
        links = list(self._links())
        names = {link["index"]: link.get_attr("IFLA_IFNAME") for link in links}
        self._index = {name: index for index, name in names.items()}
        items: list[Item] = [link_item for link in links if (link_item := _link_item(link, names))]
        for link in [item for item in items if isinstance(item, Link) and item.kind == "wireguard"]:
            if link.name in WIREGUARD_LINKS:
                public_key, peers = wireguard.read(link.name)
                items += [replace(link, wireguard=WireGuardKey(public_key)), *peers]
        for item in desired.values():
            if isinstance(item, Sysctl):
                value = sysctls.read(item.path)
                if value is not None or item.optional:
                    items.append(replace(item, value=value or item.value))
        items += self.routes.read(self.families, names)
        for family in self.families:
            items += self._read_family(family, names)
        if TUNNEL in self._index:
            for entry in self._route.fdb("dump", ifindex=self._index[TUNNEL]):
                if destination := entry.get_attr("NDA_DST"):
                    items.append(Forwarding(TUNNEL, entry.get_attr("NDA_LLADDR"), destination))
        return {item.key: item for item in items}

    def _read_family(self, family: Family, names: Mapping[int, str]) -> Iterator[Item]:
        for address in self._route.get_addr(family=family.socket_family):
            if (name := names.get(address["index"])) in OWN_LINKS and address["scope"] != SCOPE_LINK:
                listening = address["scope"] == SCOPE_HOST or bool(address["flags"] & IFA_F_DEPRECATED)
                yield Address(name, _local_address(address), listening)
        for entry in self._route.get_neighbours(family=family.socket_family):
            if entry["state"] & NUD_PERMANENT and (name := names.get(entry["ifindex"])) in (BRIDGE, TUNNEL):
                yield Neighbour(name, entry.get_attr("NDA_DST"), entry.get_attr("NDA_LLADDR"))
        if family is IPV6:
            for entry in self._route.neigh("dump", family=socket.AF_INET6, flags=NTF_PROXY, dump_filter=None):
                if entry.get_attr("NDA_PROTOCOL") == ROUTE_PROTOCOL:
                    yield NeighbourProxy(names.get(entry["ifindex"], ""), entry.get_attr("NDA_DST"))

    def _links(self) -> Iterable[Any]:
        return self._route.link("dump", ext_mask=SKIP_STATISTICS)

    def own_indexes(self) -> list[int]:
        """Interface numbers of the host's own links, as last read."""
        return [index for name in OWN_LINKS if (index := self._index.get(name))]

    # --- changing -----------------------------------------------------------------------------------------------

    def add(self, item: Item, attachments: Mapping[str, Attachment], gateway: Gateway) -> None:
        """Apply one item.

        Args:
            item: the desired state.
            attachments: the pods by link name. If a Port is missing or has another MTU, its pod is attached again.
            gateway: the settings for attaching that pod.

        Raises:
            NetworkError: the kernel refused.
        """
        if isinstance(item, Port):
            link, attachment = self._get(item.name), attachments.get(item.name)
            if link is None or link.get_attr("IFLA_MTU") != item.mtu:
                if attachment:
                    self.attach(attachment, gateway)
                return
        with _explained(f"cannot set {item}"):
            self._adders[type(item)](self, item)

    def remove(self, items: Iterable[Item]) -> None:
        """Remove items in the given order. Pods' links are removed last, in one batch.

        Raises:
            NetworkError: the kernel refused.
        """
        ports: list[str] = []
        for item in items:
            if isinstance(item, Port):
                ports.append(item.name)
            elif remover := self._removers.get(type(item)):
                with _explained(f"cannot remove {item}"), _ignore_missing():
                    remover(self, item)
        self.detach(ports)

    def attach(self, attachment: Attachment, gateway: Gateway) -> None:
        """Plug a pod's network namespace into the bridge; if it is attached already, repair what differs.

        Raises:
            NetworkError: the namespace is gone or a step was refused; a link made here is removed again.
        """
        name = pod_link(attachment.pod_uid)
        try:
            fd = os.open(attachment.netns_path, os.O_RDONLY | os.O_CLOEXEC)
        except OSError as error:
            raise NetworkError(
                f"cannot open the pod's network namespace {attachment.netns_path}: {error.strerror}"
            ) from error
        try:
            with _explained(f"cannot attach pod {attachment.pod_uid} with address {attachment.addresses[0]}"):
                self._plug(name, fd, attachment, gateway)
        except NetworkError:
            with suppress(NetworkError):
                self.detach([name])
            raise
        finally:
            os.close(fd)

    def attach_probe(self, name: str, fd: int, addresses: Sequence[str], gateway: Gateway) -> None:
        """Plug a namespace of the self-test into the bridge. The host resolves its addresses with ARP or NDP.

        Raises:
            NetworkError: a step was refused.
        """
        with _explained(f"cannot attach {name}"):
            self._make_pair(name, fd, addresses[0], gateway.mtu)
            with self._thread.visiting(fd):
                _configure_pod(addresses, gateway)

    def _plug(self, name: str, fd: int, attachment: Attachment, gateway: Gateway) -> None:
        mac = mac_of(attachment.addresses[0], POD_ROLE)
        try:
            self._make_pair(name, fd, attachment.addresses[0], gateway.mtu)
        except FileExistsError:
            with self._thread.visiting(fd):
                attached = _has_link("eth0", mac)
            if not attached:  # left over from a sandbox that is gone, or eth0 is something else's
                self.detach([name])
                self._make_pair(name, fd, attachment.addresses[0], gateway.mtu)
            else:
                self._add_port(Port(name, mtu=gateway.mtu))
        for neighbour in pod_neighbours(attachment.addresses):
            self._add_neighbour(neighbour)
        with self._thread.visiting(fd):
            _configure_pod(attachment.addresses, gateway)

    def _make_pair(self, name: str, fd: int, address: str, mtu: int) -> None:
        request = rtnetlink.add_veth(
            name,
            mac_of(address, PORT_ROLE),
            master=self._require_index(BRIDGE),
            mtu=mtu,
            peer_mac=mac_of(address, POD_ROLE),
            peer_netns=fd,
        )
        self._change(request)
        sysctls.write(f"ipv6/conf/{name}/disable_ipv6", "1", needed=False)

    def detach(self, names: Iterable[str]) -> None:
        """Delete pods' links in one call. The kernel takes about 20 ms per call, however many links it deletes.

        Raises:
            NetworkError: the kernel refused.
        """
        with _explained("cannot remove the pods' network interfaces"):
            indexes = [index for name in names if (index := _index_of(name))]
            self.removed.update(indexes)
            if len(indexes) == 1:
                with _ignore_missing():
                    self._change(rtnetlink.delete_link(indexes[0]))
            elif indexes:
                for index in indexes:
                    with _ignore_missing():
                        self._change(rtnetlink.set_group(index, REAPED_GROUP))
                with _ignore_missing():
                    self._change(rtnetlink.delete_group(REAPED_GROUP))

    def _change(self, request: bytes) -> None:
        netlink.change(self._channel, request)

    def _require_index(self, name: str) -> int:
        """Return the interface index of one of our links. It seldom changes, so it is cached."""
        index = self._index.get(name) or _index_of(name)
        if not index:
            raise NetlinkError(errno.ENODEV, f"network interface {name} not found")
        self._index[name] = index
        return index

    def _get(self, name: str) -> Any:
        try:
            links = list(self._route.link("get", ifname=name, ext_mask=SKIP_STATISTICS))
        except NetlinkError as error:
            if error.code != errno.ENODEV:
                raise
            return None
        return links[0] if links else None

    def _add_link(self, item: Link) -> None:
        link = self._get(item.name)
        if not link:
            options: dict[str, Any] = {"address": item.mac} if item.mac else {}
            if item.kind == "bridge":
                options |= {"br_stp_state": 0, "br_mcast_snooping": 0}
            elif item.kind == "vxlan":
                options |= {
                    "vxlan_id": item.vni,
                    "vxlan_local" if family_of(item.local) is IPV4 else "vxlan_local6": item.local,
                    "vxlan_link": _index_of(item.underlay),
                    "vxlan_port": VXLAN_PORT,
                    "vxlan_learning": False,
                }
            self._route.link("add", ifname=item.name, kind=item.kind, **options)
            sysctls.write(f"ipv6/conf/{item.name}/disable_ipv6", "1", needed=False)
            link = self._get(item.name)
        index = self._index[item.name] = link["index"]
        if item.wireguard:
            wireguard.set_key(item.name, item.wireguard)
        # Setting even an unchanged MAC address would flush the link's neighbours.
        elif link.get_attr("IFLA_ADDRESS") != item.mac:
            self._route.link("set", index=index, address=item.mac)
        if link.get_attr("IFLA_MTU") != item.mtu:  # not at creation: a bridge keeps only an MTU that was set later
            self._route.link("set", index=index, mtu=item.mtu)
        self._route.link("set", index=index, state="up" if item.up else "down")

    def _add_port(self, item: Port) -> None:
        self._route.link(
            "set", index=_index_of(item.name), master=self._require_index(item.master), mtu=item.mtu, state="up"
        )

    def _add_sysctl(self, item: Sysctl) -> None:
        if item.path == IPV6_FORWARDING:
            sysctls.keep_router_advertisements()
        sysctls.write(item.path, item.value, needed=True)

    def _add_address(self, item: Address) -> None:
        self._change(rtnetlink.set_address(self._require_index(item.link), item))

    def _add_neighbour(self, item: Neighbour) -> None:
        self.removed.discard(rtnetlink.packed(item.address))
        self._change(rtnetlink.set_neighbour(self._require_index(item.link), item))

    def _add_proxy(self, item: NeighbourProxy) -> None:
        self._route.neigh(
            "replace",
            dst=item.address,
            ifindex=_index_of(item.link),
            flags=NTF_PROXY,
            protocol=ROUTE_PROTOCOL,
        )

    def _remove_proxy(self, item: NeighbourProxy) -> None:
        self._route.neigh("del", dst=item.address, ifindex=self._require_index(item.link), flags=NTF_PROXY)

    def _add_forwarding(self, item: Forwarding) -> None:
        self._route.fdb(
            "replace",
            ifindex=self._require_index(item.link),
            lladdr=item.mac,
            dst=item.destination,
            state=NUD_PERMANENT | NUD_NOARP,
            flags=NTF_SELF,
        )

    def _remove_link(self, item: Link) -> None:
        if index := _index_of(item.name):
            self._route.link("del", index=index)
        self._index.pop(item.name, None)

    def _remove_address(self, item: Address) -> None:
        self._route.addr(
            "del", index=self._require_index(item.link), address=item.address, prefixlen=family_of(item.address).bits
        )

    def _remove_neighbour(self, item: Neighbour) -> None:
        self.removed.add(rtnetlink.packed(item.address))
        self._change(rtnetlink.delete_neighbour(self._require_index(item.link), item))

    def _remove_forwarding(self, item: Forwarding) -> None:
        self._route.fdb("del", ifindex=self._require_index(item.link), lladdr=item.mac, dst=item.destination)

    _adders: Mapping[type, Callable[..., None]] = {
        Link: _add_link,
        Port: _add_port,
        Sysctl: _add_sysctl,
        Address: _add_address,
        Route: lambda self, route: self.routes.add(route),
        RoutingRule: lambda self, rule: self.routes.add_rule(rule),
        Neighbour: _add_neighbour,
        NeighbourProxy: _add_proxy,
        Forwarding: _add_forwarding,
        WireGuardPeer: lambda _, peer: wireguard.add_peer(peer),
    }
    _removers: Mapping[type, Callable[..., None]] = {
        Link: _remove_link,
        Address: _remove_address,
        Route: lambda self, route: self.routes.remove(route),
        RoutingRule: lambda self, rule: self.routes.remove_rule(rule),
        Neighbour: _remove_neighbour,
        NeighbourProxy: _remove_proxy,
        Forwarding: _remove_forwarding,
        WireGuardPeer: lambda _, peer: wireguard.remove_peer(peer),
    }


def _index_of(name: str) -> int:
    """Return a link's index in this thread's namespace, or 0 if there is no such link. Raises OSError.

    A netlink request costs milliseconds for decoding, and `socket.if_nametoindex` reports every failure as a missing link.
    """
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as channel:
        try:
            reply = fcntl.ioctl(channel, SIOCGIFINDEX, IFREQ.pack(os.fsencode(name), 0))
        except OSError as error:
            if error.errno != errno.ENODEV:
                raise
            return 0
    return int(IFREQ.unpack(reply)[1])


# --- inside a pod's namespace -----------------------------------------------------------------------------------------


def _configure_pod(addresses: Sequence[str], gateway: Gateway) -> None:
    index = _index_of("eth0")
    has_ipv6 = bool(IPV6.first(addresses))
    for name, value in POD_IPV6_SYSCTLS.items() if has_ipv6 else [("eth0/disable_ipv6", "1")]:
        sysctls.write(f"ipv6/conf/{name}", value, needed=has_ipv6)
    requests = [rtnetlink.set_up(LOOPBACK_INDEX), rtnetlink.set_up(index, gateway.mtu)]
    for address, next_hop in zip(addresses, gateway.addresses, strict=False):
        family = family_of(address)
        requests += [
            rtnetlink.set_address(index, Address("eth0", address)),
            rtnetlink.set_neighbour(index, Neighbour("eth0", next_hop, gateway.mac)),
            rtnetlink.set_route(index, f"{next_hop}/{family.bits}"),
            rtnetlink.set_route(index, f"{family.unspecified}/0", next_hop),
        ]
    if gateway.loopback_cidr and IPV4.first(addresses):
        sysctls.write("ipv4/conf/eth0/route_localnet", "1", needed=True)
        requests.append(rtnetlink.set_route(index, gateway.loopback_cidr, gateway.addresses[0], LOCAL_TABLE))
    with netlink.open_socket(socket.NETLINK_ROUTE) as channel:
        for request in requests:
            netlink.change(channel, request)


def _has_link(name: str, mac: str) -> bool:
    with IPRoute() as route:
        return any(
            link.get_attr("IFLA_IFNAME") == name and link.get_attr("IFLA_ADDRESS") == mac for link in route.link("dump")
        )


# --- messages into items --------------------------------------------------------------------------------------------


def _local_address(address: Any) -> str:
    return str(address.get_attr("IFA_LOCAL") or address.get_attr("IFA_ADDRESS"))


def _link_item(link: Any, names: Mapping[int, str]) -> Link | Port | None:
    name, up = link.get_attr("IFLA_IFNAME"), bool(link["flags"] & IFF_UP)
    if is_pod_link(name):
        return Port(name, names.get(link.get_attr("IFLA_MASTER") or 0, ""), up, link.get_attr("IFLA_MTU"))
    if name not in OWN_LINKS:
        return None
    kind = link.get_nested("IFLA_LINKINFO", "IFLA_INFO_KIND") or ""
    local, underlay, vni = "", "", 0
    if kind == "vxlan":
        data = link.get_nested("IFLA_LINKINFO", "IFLA_INFO_DATA")
        local = data.get_attr("IFLA_VXLAN_LOCAL") or data.get_attr("IFLA_VXLAN_LOCAL6") or ""
        underlay = names.get(data.get_attr("IFLA_VXLAN_LINK") or 0, "")
        vni = data.get_attr("IFLA_VXLAN_ID") or 0
    return Link(name, kind, link.get_attr("IFLA_ADDRESS") or "", link.get_attr("IFLA_MTU"), up, local, underlay, vni)


# --- errors -------------------------------------------------------------------------------------------------------------


class _explained:  # noqa: N801 - reads as a verb in `with`
    """Convert a kernel error to a NetworkError that starts with `message`."""

    def __init__(self, message: str) -> None:
        self._message = message

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if isinstance(error, NetlinkError):
            raise NetworkError(f"{self._message}: {os.strerror(error.code)}") from error
        if isinstance(error, OSError):
            raise NetworkError(f"{self._message}: {error.strerror}") from error


class _ignore_missing:  # noqa: N801 - reads as a verb in `with`
    """Ignore the error that something to be removed does not exist."""

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> bool:
        if isinstance(error, NetlinkError):
            return error.code in GONE
        return isinstance(error, OSError) and error.errno in GONE
