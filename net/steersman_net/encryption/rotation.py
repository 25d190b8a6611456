"""Decides which WireGuard interface carries the traffic to each node, and when a key may be replaced. Pure.

A WireGuard interface has one private key, and replacing it cuts off every peer until that peer has learned the new public
key. So a node has two interfaces, each with its own key and port, and replaces only the key of the idle one. Interface 0
talks to the other nodes' interface 0, and interface 1 to their interface 1. Both always accept packets.

Keys are numbered by generation, and generation G is on interface G % 2. There is no coordinator:

1. A node whose newer key is due replaces its older key, and publishes generation G + 1.
2. The other nodes see a higher generation and do the same.
3. Two nodes move to the new keys once both have them and have completed a handshake with them.

A node replaces a key only when all Ready nodes have reached its generation and have completed that handshake. A rotation
that cannot finish, because the control plane is down or a port is closed, therefore leaves the traffic on the old keys.

Nodes that are not Ready, or that NAT keeps apart from this one, are not waited for.
A node that misses two rotations is cut off until its agent reconnects.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping

from steersman_common.network.podencryption import PublicKeys

Handshake = tuple[int, str]  # an interface's number, and the public key of a peer that has completed a handshake on it


def interface_for(generation: int, peer: PublicKeys, handshakes: Collection[Handshake]) -> int:
    """The number of the interface on which a node with this generation sends to a peer."""
    newer = min(generation, peer.generation) % 2
    older = 1 - newer
    only_older_works = (newer, peer.keys[newer]) not in handshakes and (older, peer.keys[older]) in handshakes
    return older if only_older_works else newer


def lagging(generation: int, peers: Mapping[str, PublicKeys], handshakes: Collection[Handshake]) -> list[str]:
    """The peers that may still need this node's older key."""
    newer = generation % 2
    return sorted(
        name
        for name, peer in peers.items()
        if peer.generation < generation or (newer, peer.keys[newer]) not in handshakes
    )


def caught_up(generation: int, highest: int) -> int:
    """Renumber the unchanged keys of a node that is new or has missed rotations.

    The returned generation keeps its parity, and is at most one below `highest`.
    """
    return max(generation, highest - (highest - generation) % 2)


def without_duplicates(own: PublicKeys, peers: Mapping[str, PublicKeys]) -> dict[str, PublicKeys]:
    """Leave out nodes that repeat another's key, as a cloned disk would: WireGuard tells peers apart by key alone."""
    taken, unique = set(own.keys), {}
    for name in sorted(peers):
        if taken.isdisjoint(peers[name].keys):
            taken.update(peers[name].keys)
            unique[name] = peers[name]
    return unique
