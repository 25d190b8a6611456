"""The pod ranges that were added to a running cluster, besides `--cluster-cidr`. They are stored under one key."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import IPv4Network
from typing import Final, NamedTuple

import msgspec

from steersman_control.store.interface import Put, Store

KEY: Final = "/cluster/pod-ranges"


class AddedRanges(NamedTuple):
    """The ranges in the order in which they were added, and the revision of their key."""

    networks: tuple[IPv4Network, ...]
    revision: int

    def replaced_by(self, networks: Iterable[IPv4Network]) -> Put:
        """A write that fails if the ranges have changed since they were read."""
        return Put(KEY, msgspec.json.encode([str(network) for network in networks]), expect=self.revision)


async def added(store: Store) -> AddedRanges:
    stored = await store.get(KEY)
    if stored is None:
        return AddedRanges((), 0)
    return AddedRanges(tuple(map(IPv4Network, msgspec.json.decode(stored.value))), stored.mod_revision)
