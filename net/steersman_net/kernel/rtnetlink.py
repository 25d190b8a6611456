"""Builds the requests that attach and detach a pod. See rtnetlink(7).

Each pod needs ten of them. pyroute2 runs an event loop and several generic encoders for a request, which made these a
quarter of the agent's work for a start. It still reads the host's state, and makes the rare changes.
"""

from __future__ import annotations

import socket
import struct
from typing import Final

from steersman_common.network.ipfamilies import IPV4, family_of
from steersman_net.kernel.netlink import NLM_F_ACK, NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE, attribute, message
from steersman_net.plan import Address, Neighbour
from steersman_net.policyrouting import MAIN_TABLE

RTM_NEWLINK, RTM_DELLINK = 16, 17
RTM_NEWADDR, RTM_DELADDR = 20, 21
RTM_NEWROUTE, RTM_DELROUTE = 24, 25
RTM_NEWNEIGH, RTM_DELNEIGH = 28, 29
RTM_NEWRULE, RTM_DELRULE = 32, 33
UPSERT: Final = NLM_F_ACK | NLM_F_CREATE | NLM_F_REPLACE

LINK: Final = struct.Struct("=4xiII")  # ifinfomsg: index, flags, and the mask of the flags to change
IFLA_ADDRESS, IFLA_IFNAME, IFLA_MTU, IFLA_MASTER, IFLA_LINKINFO, IFLA_GROUP, IFLA_NET_NS_FD = 1, 3, 4, 10, 18, 27, 28
IFLA_INFO_KIND, IFLA_INFO_DATA = 1, 2
VETH_INFO_PEER = 1
IFF_UP = 0x1

ADDRESS: Final = struct.Struct("=BBxBi")  # ifaddrmsg: family, prefix length, scope, link
IFA_LOCAL, IFA_CACHEINFO, IFA_FLAGS = 2, 6, 8
IFA_F_NODAD, IFA_F_NOPREFIXROUTE = 0x02, 0x200
SCOPE_GLOBAL, SCOPE_LINK, SCOPE_HOST = 0, 253, 254
FOREVER: Final = 0xFFFFFFFF

NEIGHBOUR: Final = struct.Struct("=B3xiH2x")  # ndmsg: family, link, state
NDA_DST, NDA_LLADDR = 1, 2
NUD_PERMANENT = 0x80

ROUTE: Final = struct.Struct("=BB2xBBBB4x")  # rtmsg: family, prefix length, table, protocol, scope, type
RTA_DST, RTA_OIF, RTA_GATEWAY = 1, 4, 5
RTPROT_STATIC, RTN_UNICAST = 4, 1


def add_veth(name: str, mac: str, *, master: int, mtu: int, peer_mac: str, peer_netns: int) -> bytes:
    """Create a bridge's port that is up, with its peer as `eth0` in the namespace of a file descriptor."""
    peer = LINK.pack(0, 0, 0) + _link_attributes("eth0", peer_mac, mtu) + _number(IFLA_NET_NS_FD, peer_netns)
    details = attribute(IFLA_INFO_KIND, b"veth") + attribute(IFLA_INFO_DATA, attribute(VETH_INFO_PEER, peer))
    body = LINK.pack(0, IFF_UP, IFF_UP) + _link_attributes(name, mac, mtu) + _number(IFLA_MASTER, master)
    return message(RTM_NEWLINK, NLM_F_ACK | NLM_F_CREATE | NLM_F_EXCL, body + attribute(IFLA_LINKINFO, details))


def set_up(index: int, mtu: int | None = None) -> bytes:
    body = LINK.pack(index, IFF_UP, IFF_UP)
    if mtu is not None:
        body += _number(IFLA_MTU, mtu)
    return message(RTM_NEWLINK, NLM_F_ACK, body)


def set_group(index: int, group: int) -> bytes:
    return message(RTM_NEWLINK, NLM_F_ACK, LINK.pack(index, 0, 0) + _number(IFLA_GROUP, group))


def delete_link(index: int) -> bytes:
    return message(RTM_DELLINK, NLM_F_ACK, LINK.pack(index, 0, 0))


def delete_group(group: int) -> bytes:
    return message(RTM_DELLINK, NLM_F_ACK, LINK.pack(0, 0, 0) + _number(IFLA_GROUP, group))


def set_address(index: int, item: Address) -> bytes:
    family = family_of(item.address)
    scope = SCOPE_HOST if item.listening and family is IPV4 else SCOPE_GLOBAL
    body = ADDRESS.pack(family.socket_family, family.bits, scope, index) + attribute(IFA_LOCAL, packed(item.address))
    if family is not IPV4:
        body += _number(IFA_FLAGS, IFA_F_NODAD | IFA_F_NOPREFIXROUTE)  # duplicate address detection takes a second
        if item.listening:  # a preferred lifetime of 0 deprecates the address, so IPv6 avoids it as a source
            body += attribute(IFA_CACHEINFO, struct.pack("=II8x", 0, FOREVER))
    return message(RTM_NEWADDR, UPSERT, body)


def set_neighbour(index: int, item: Neighbour) -> bytes:
    return message(RTM_NEWNEIGH, UPSERT, _neighbour(index, item))


def delete_neighbour(index: int, item: Neighbour) -> bytes:
    return message(RTM_DELNEIGH, NLM_F_ACK, _neighbour(index, item))


def set_route(index: int, destination: str, gateway: str | None = None, table: int = MAIN_TABLE) -> bytes:
    """Add or replace a route to a CIDR. Use this only in a pod's namespace: `routes` explains why."""
    network, _, length = destination.partition("/")
    scope = SCOPE_LINK if gateway is None else SCOPE_GLOBAL
    body = ROUTE.pack(family_of(network).socket_family, int(length), table, RTPROT_STATIC, scope, RTN_UNICAST)
    body += attribute(RTA_DST, packed(network)) + _number(RTA_OIF, index)
    if gateway is not None:
        body += attribute(RTA_GATEWAY, packed(gateway))
    return message(RTM_NEWROUTE, UPSERT, body)


def packed(address: str) -> bytes:
    return socket.inet_pton(family_of(address).socket_family, address)


def _neighbour(index: int, item: Neighbour) -> bytes:
    header = NEIGHBOUR.pack(family_of(item.address).socket_family, index, NUD_PERMANENT)
    return header + attribute(NDA_DST, packed(item.address)) + _mac(NDA_LLADDR, item.mac)


def _link_attributes(name: str, mac: str, mtu: int) -> bytes:
    return attribute(IFLA_IFNAME, name.encode() + b"\0") + _mac(IFLA_ADDRESS, mac) + _number(IFLA_MTU, mtu)


def _mac(kind: int, mac: str) -> bytes:
    return attribute(kind, bytes.fromhex(mac.replace(":", "")))


def _number(kind: int, value: int) -> bytes:
    return attribute(kind, struct.pack("=I", value))
