"""The kernel's WireGuard interfaces: their keys and peers (pyroute2). Call these inside the host's `NamespaceThread`."""

from __future__ import annotations

import base64
import errno
from contextlib import closing
from typing import Any, Final, NamedTuple

from steersman_common.network.ipfamilies import canonical
from steersman_common.network.podencryption import WIREGUARD_PORTS
from steersman_net.kernel.pyroute import GenericNetlinkSocket, NetlinkError, WireGuard
from steersman_net.plan import WIREGUARD_LINKS, WireGuardKey, WireGuardPeer

HOW_TO_GET: Final = "install the kernel module wireguard, or boot your distribution's standard kernel"
# Keeps a NAT's mapping open, and makes an idle interface complete its handshakes, which a key rotation waits for.
KEEPALIVE_S: Final = 25


class Contact(NamedTuple):
    """A peer in the kernel. `handshake` is the time of the last one, by the wall clock, or 0."""

    endpoint: str
    handshake: int
    received_bytes: int = 0


def is_available() -> bool:
    """Whether the kernel has WireGuard. Asking makes it load the module."""
    with closing(GenericNetlinkSocket()) as channel:
        channel.asyncore.module_err_level = "debug"  # the caller reports it, once
        try:
            channel.discovery("wireguard")
        except NetlinkError:
            return False
    return True


def read(link: str) -> tuple[str, list[WireGuardPeer]]:
    """An interface's public key ("" if it has none, or listens on the wrong port) and its peers. Raises NetlinkError."""
    public_key, peers = _dump(link)
    allowed: dict[str, set[str]] = {}
    for peer in peers:  # a peer that does not fit into one message continues in the next
        networks = allowed.setdefault(peer.get_attr("WGPEER_A_PUBLIC_KEY").decode(), set())
        networks.update(network["addr"] for network in peer.get_attr("WGPEER_A_ALLOWEDIPS") or ())
    return public_key, [WireGuardPeer(link, key, frozenset(networks)) for key, networks in allowed.items()]


def contacts(link: str, own_key: str) -> dict[str, Contact]:
    """The peers by their public keys, or none if the interface does not have this key yet. Raises NetlinkError."""
    try:
        public_key, peers = _dump(link)
    except NetlinkError as error:
        if error.code != errno.ENODEV:
            raise
        return {}
    return {
        peer.get_attr("WGPEER_A_PUBLIC_KEY").decode(): Contact(
            canonical((peer.get_attr("WGPEER_A_ENDPOINT") or {}).get("addr", "")),
            handshake["tv_sec"],
            peer.get_attr("WGPEER_A_RX_BYTES"),
        )
        for peer in peers
        # Only the first message about a peer has the time.
        if public_key == own_key and (handshake := peer.get_attr("WGPEER_A_LAST_HANDSHAKE_TIME")) is not None
    }


def set_key(link: str, key: WireGuardKey) -> None:
    """Give an interface its private key and its port. Raises NetlinkError."""
    with closing(WireGuard()) as channel:
        channel.set(link, listen_port=_port(link), private_key=base64.b64encode(key.private).decode())


def add_peer(peer: WireGuardPeer) -> None:
    """Add a peer, or update it. Raises NetlinkError."""
    _set_peer(
        peer,
        endpoint_addr=peer.endpoint,
        endpoint_port=_port(peer.link),
        persistent_keepalive=KEEPALIVE_S,
        replace_allowed_ips=True,
        allowed_ips=sorted(peer.allowed),
    )


def set_endpoint(link: str, public_key: str, address: str) -> None:
    """Send to a peer at another address. Raises NetlinkError."""
    peer = WireGuardPeer(link, public_key, frozenset())
    _set_peer(peer, update_only=True, endpoint_addr=address, endpoint_port=_port(link))


def remove_peer(peer: WireGuardPeer) -> None:
    """Remove a peer from its interface. Raises NetlinkError."""
    _set_peer(peer, remove=True)


def _set_peer(peer: WireGuardPeer, **settings: object) -> None:
    with closing(WireGuard()) as channel:
        channel.set(peer.link, peer={"public_key": peer.public_key, **settings})


def _dump(link: str) -> tuple[str, list[Any]]:
    with closing(WireGuard()) as channel:
        messages = list(channel.info(link))
    listens = messages[0].get_attr("WGDEVICE_A_LISTEN_PORT") == _port(link)
    public_key = (messages[0].get_attr("WGDEVICE_A_PUBLIC_KEY") or b"").decode() if listens else ""
    return public_key, [peer for message in messages for peer in message.get_attr("WGDEVICE_A_PEERS") or ()]


def _port(link: str) -> int:
    return WIREGUARD_PORTS[WIREGUARD_LINKS.index(link)]
