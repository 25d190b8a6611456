"""Keeps the members' addresses in the store, where every member and every joining node can find them.

A member announces itself when it starts; the leader writes `/cluster/members/NAME`, and every member keeps the entries
in memory by a watch. Until a member's entry has arrived (the first moments of a new cluster), its gRPC address is
guessed: the host of its Raft address, at this member's own gRPC port.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec

from steersman.errors import unavailable
from steersman_common.network.ipfamilies import host_of
from steersman_control.config.member import BOOTSTRAP_PORT_OFFSET
from steersman_control.store.interface import Cause, CompactedError, Delete, Put, Store, TooSlowError, Txn

PREFIX: Final = "/cluster/members/"
PROBE_TIMEOUT_S: Final = 3.0


class MemberAddresses(msgspec.Struct, frozen=True):
    """The addresses of a member's APIs, as host:port."""

    grpc: str
    rest: str


_decoder = msgspec.json.Decoder(MemberAddresses)


class Members:
    """The addresses of all members.

    Args:
        peers: returns the current members' Raft addresses by name.
        grpc_port: this member's gRPC port, used to guess addresses that have not been announced.
    """

    def __init__(self, store: Store, peers: Callable[[], Mapping[str, str]], grpc_port: int) -> None:
        self._store = store
        self._peers = peers
        self._grpc_port = grpc_port
        self.announced: dict[str, MemberAddresses] = {}
        self._changed = asyncio.Event()

    @property
    def changed(self) -> asyncio.Event:
        """An event that is set when an entry next changes. Get it, read the entries, then wait: no change is missed."""
        return self._changed

    def _notify(self) -> None:
        changed, self._changed = self._changed, asyncio.Event()
        changed.set()

    async def follow(self) -> None:
        """Keep the entries current until cancelled. Raises NoLeaderError when the store stops."""
        while True:
            revision = self._store.revision
            listing = await self._store.range(PREFIX, revision=revision)
            self.announced = {kv.key.removeprefix(PREFIX): _decoder.decode(kv.value) for kv in listing.kvs}
            self._notify()
            changes: Any = self._store.watch(PREFIX, revision)
            try:
                async for batch in changes:
                    for event in batch.events:
                        name = event.key.removeprefix(PREFIX)
                        if event.deleted or event.value is None:
                            self.announced.pop(name, None)
                        else:
                            self.announced[name] = _decoder.decode(event.value)
                    self._notify()
                return
            except (TooSlowError, CompactedError):
                continue  # events were missed, so reload
            finally:
                await changes.aclose()

    def grpc_address(self, name: str) -> str:
        """Return a member's gRPC address, or "" if it is unknown."""
        announced = self.announced.get(name)
        if announced is not None:
            return announced.grpc
        host = self._peers().get(name, "").rpartition(":")[0]
        return f"{host}:{self._grpc_port}" if host else ""

    def grpc_addresses(self) -> list[str]:
        """Return the gRPC addresses of all members, announced or guessed, in the order of their names."""
        names = sorted({*self._peers(), *self.announced})
        return [address for name in names if (address := self.grpc_address(name))]

    def names_by_rest_address(self) -> dict[str, str]:
        return {addresses.rest: name for name, addresses in self.announced.items()}

    async def probe(self, name: str) -> dict[str, bool]:
        """Connect to a member's API ports, and return whether each address accepted. Raises ApiError."""
        if (announced := self.announced.get(name)) is None:
            raise unavailable(f"member {name} has not announced its addresses yet")
        host, _, port = announced.grpc.rpartition(":")
        addresses = list(filter(None, (announced.rest, announced.grpc, f"{host}:{int(port) + BOOTSTRAP_PORT_OFFSET}")))
        return dict(zip(addresses, await asyncio.gather(*map(_accepts, addresses)), strict=True))

    async def write(self, name: str, addresses: MemberAddresses, actor: str) -> None:
        """Store a member's addresses. Only the leader can."""
        value = msgspec.json.encode(addresses)
        kv = await self._store.get(PREFIX + name)
        if kv is None or kv.value != value:
            await self._store.commit([Txn((Put(PREFIX + name, value),), Cause(0, actor))])

    async def forget(self, name: str, actor: str) -> None:
        """Delete a member's addresses. Only the leader can."""
        await self._store.commit([Txn((Delete(PREFIX + name),), Cause(0, actor))])


async def _accepts(address: str) -> bool:
    try:
        async with asyncio.timeout(PROBE_TIMEOUT_S):
            _, writer = await asyncio.open_connection(host_of(address), int(address.rpartition(":")[2]))
    except OSError:
        return False
    writer.close()
    return True
