"""Tells a node which other node has a piece of an image, or is downloading it. See ADR 040.

The tracker is only in the leader's memory, and only a hint: a node that gets a wrong answer or none uses the registry.
A key stands for a manifest or blob of one repository. The leader never learns which.

Agents repeat their offers in each new session, and every ten minutes, so a new leader may not know the nodes of
followers for that long. The tracker takes 4,096 keys from each node, and 100,000 in all. A source is named to ten nodes
at once, so that it cannot be overloaded.

The first node that asks for something new is told to use the registry, and later nodes are sent to that node.
"""

from __future__ import annotations

import math
from array import array
from collections.abc import Callable, Iterable
from itertools import islice
from typing import Final

from steersman.v1 import node_pb2
from steersman_common.network.ipfamilies import host_port

MAX_OFFER: Final = 4096  # keys of one node; it may have as many again for new downloads
# Beyond these limits, offers are ignored, and a new download displaces the oldest entry.
MAX_KEYS: Final = 100_000
MAX_SOURCES: Final = 32  # for each key
# A source is named for a key ten times at once, and then once in this period. Further nodes download the content
# themselves and become sources too, so that a rollout on thousands of nodes cannot overload one agent.
REFERRAL_PERIOD_S: Final = 5.0
REFERRAL_BURST: Final = 10


class ImageTracker:
    """The sources of each key, among the nodes with a session.

    Args:
        address_of: returns a node's IP address, or "".
        nat_of: returns the address of the NAT in front of a node, or "". No source is named across it.
    """

    def __init__(self, address_of: Callable[[str], str], nat_of: Callable[[str], str] = lambda _: "") -> None:
        self._address_of = address_of
        self._nat_of = nat_of
        self._ports: dict[str, int] = {}
        self._keys: dict[str, array[int]] = {}  # by node
        self._sources: dict[int, dict[str, float]] = {}  # by key and node: when its referrals so far are paid off

    def offer(self, node: str, offer: node_pb2.ImageOffer) -> None:
        """Replace what is known about a node."""
        keys = set(islice(offer.keys, MAX_OFFER))
        self._remove(node, set(self._keys.get(node, ())) - keys)
        for key in keys:
            if key in self._sources or len(self._sources) < MAX_KEYS:
                sources = self._sources.setdefault(key, {})
                if len(sources) < MAX_SOURCES:
                    sources.setdefault(node, -math.inf)
        self._ports[node], self._keys[node] = offer.port, array("Q", keys)

    def forget(self, node: str) -> None:
        """Forget a node whose session has ended."""
        self._remove(node, self._keys.pop(node, ()))
        self._ports.pop(node, None)

    def find(self, node: str, query: node_pb2.ImageQuery, now: float) -> node_pb2.ImageSource:
        """Name a source. If there is none, the node will use the registry, so it becomes a source itself."""
        sources = self._sources.get(query.key, {})
        for source in sorted(sources.keys() - {node, *query.avoid}, key=sources.__getitem__):
            if self._nat_of(source) != self._nat_of(node):
                continue
            paid_off_at = max(sources[source], now) + REFERRAL_PERIOD_S
            if paid_off_at <= now + REFERRAL_BURST * REFERRAL_PERIOD_S and (address := self._address_of(source)):
                sources[source] = paid_off_at
                return node_pb2.ImageSource(id=query.id, node=source, address=host_port(address, self._ports[source]))
        keys = self._keys.setdefault(node, array("Q"))
        if query.port and node not in sources and len(keys) < 2 * MAX_OFFER:
            self._ports[node] = query.port
            keys.append(query.key)
            self._add_download(node, query.key)
        return node_pb2.ImageSource(id=query.id)

    def _add_download(self, node: str, key: int) -> None:
        sources = self._sources.setdefault(key, {})
        sources[node] = -math.inf
        if len(sources) > MAX_SOURCES:
            del sources[next(iter(sources))]
        if len(self._sources) > MAX_KEYS:
            del self._sources[next(iter(self._sources))]

    def _remove(self, node: str, keys: Iterable[int]) -> None:
        for key in keys:
            sources = self._sources.get(key, {})
            if sources.pop(node, None) is not None and not sources:
                del self._sources[key]
