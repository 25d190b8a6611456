"""Leader election on etcd: a key with a lease, and fencing that rejects the writes of a former leader.

Mechanism. Every member holds one lease and keeps it alive. The key `control/members/NAME` is attached to the lease,
which shows that the member is running. The member that creates `control/leader`, with the same lease, is the leader.
When the lease expires, etcd deletes that key. The other members watch the key and then try to create it. A leader
transfers leadership by writing its successor's name and lease into the key.

The fence is the mod_revision of the leader's key. Every transaction of the leader compares it in etcd itself, so a
write of a member that was deposed, paused or cut off fails, whatever that member believes and however late the write
arrives. `refence` writes the key again. Transactions that were sent earlier can then no longer be applied, so their
outcome is final.

Writes never depend on clocks. Clocks only stop a leader's other work (controllers, sessions) before its successor
starts: the member counts its lease from before it sent the renewal, and etcd counts from after that.

The term is the revision at which the leadership began; it only grows.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Final

import grpc
import msgspec

from steersman.clock import Clock
from steersman_control.raft.interface import LeaderState, MembershipError, NotLeaderError
from steersman_control.store.etcd import rpc_pb2 as rpc
from steersman_control.store.etcd.client import EtcdClient, EtcdError, EtcdRefusedError, EtcdUnsureError
from steersman_control.store.etcd.layout import Layout, end_of
from steersman_control.store.interface import NoLeaderError, StoreError

log = logging.getLogger("control.store.etcd")

LEASE_S: Final = 5  # a dead leader is replaced after this long; etcd's own elections, one to three seconds, must fit in
RENEW_S: Final = LEASE_S / 5  # the lease survives several lost renewals
RETRY_S: Final = 0.2
# The keys are read again after this long without events, because a watch can stall without an error.
RESYNC_S: Final = 5.0
TRANSFER_S: Final = 5.0  # the timeout for observing that the successor has taken over


class Presence(msgspec.Struct, frozen=True):
    """The value of a running member's key."""

    name: str
    address: str
    lease: int


class Leader(msgspec.Struct, frozen=True):
    """The value of the leader key. `since` is the revision at which the term began, or 0 if this write begins it."""

    name: str
    lease: int
    since: int = 0


_presence = msgspec.json.Decoder(Presence)
_leader = msgspec.json.Decoder(Leader)


class Election:
    """One member's participation in the leader election.

    Args:
        caught_up: waits until this member has every write acknowledged before; leadership begins after it.
    """

    def __init__(
        self,
        client: EtcdClient,
        layout: Layout,
        name: str,
        address: str,
        clock: Clock,
        caught_up: Callable[[], Awaitable[object]],
    ) -> None:
        self._client = client
        self._layout = layout
        self._name = name
        self._address = address
        self._clock = clock
        self._caught_up = caught_up
        self._lease = 0
        self._alive_until = 0.0  # by the monotonic clock
        self._key: tuple[int, Leader] | None = None  # the leader's key: mod_revision and value
        self._first_read = True  # before the first read, a leader key with this member's name is from an earlier run
        self._state = LeaderState("", 0, is_self=False)
        self._changed = asyncio.Event()
        self.members: dict[str, Presence] = {}
        self.fence = 0  # on the leader: the leader key's mod_revision, which every transaction checks
        self.problem = "etcd has not responded yet"

    # State

    @property
    def state(self) -> LeaderState:
        return self._state

    @property
    def is_leader(self) -> bool:
        """Whether this member is the leader and its lease has not expired by its own clock."""
        return self._state.is_self and self._clock.monotonic() < self._alive_until

    async def follow(self) -> AsyncIterator[LeaderState]:
        """Yield the current leader state, then every change."""
        last: LeaderState | None = None
        while True:
            while self._state == last:
                await self._changed.wait()
            last = self._state
            yield last

    def _publish(self, state: LeaderState) -> None:
        if state != self._state:
            self._state = state
            changed, self._changed = self._changed, asyncio.Event()
            changed.set()

    # Participation

    async def run(self) -> None:
        """Take part in leader elections until cancelled."""
        while True:
            try:
                await self._session()
            except StoreError as error:
                self.problem = str(error)
                log.info("%s: retrying", error)
            except Exception:
                log.exception("leader election failed: retrying")
            finally:
                self._step_down()
            await asyncio.sleep(RETRY_S)

    async def resign(self) -> None:
        """Give up the lease, and leadership with it, at once."""
        lease, self._lease = self._lease, 0
        self._step_down()
        if lease:
            with contextlib.suppress(StoreError):
                await self._client.revoke(lease)

    def _step_down(self) -> None:
        self.fence = 0
        self._publish(LeaderState("", self._state.term, is_self=False))

    async def _session(self) -> None:
        """Run for the lifetime of one lease. Raises StoreError when it ends."""
        sent_at = self._clock.monotonic()
        grant = await self._client.grant(LEASE_S)
        self._lease = grant.ID
        self._alive_until = sent_at + grant.TTL
        tasks = [asyncio.ensure_future(self._renew_lease(grant.ID)), asyncio.ensure_future(self._watch_keys())]
        try:
            await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in tasks:
                if task.done():
                    task.result()
        finally:
            for task in tasks:
                task.cancel()
            await asyncio.gather(*tasks, return_exceptions=True)

    async def _renew_lease(self, lease: int) -> None:
        """Renew the lease until it ends. Raises EtcdError then."""
        pause = RENEW_S
        while True:
            await asyncio.sleep(pause)
            sent_at = self._clock.monotonic()
            left = self._alive_until - sent_at
            if left <= 0:
                raise EtcdUnsureError("the etcd lease expired: it could not be renewed in time")
            try:
                async with asyncio.timeout(left):
                    ttl = await self._client.keep_alive(lease)
            except (EtcdUnsureError, TimeoutError) as error:
                self.problem = str(error) or "etcd is not responding"
                pause = RETRY_S
                continue
            pause = RENEW_S
            if ttl <= 0:
                raise EtcdUnsureError("the etcd lease expired: this member did not renew it in time")
            self._alive_until = sent_at + ttl
            self.problem = ""

    async def _watch_keys(self) -> None:
        """Register this member, then watch the member keys and the leader key, and react to each change."""
        control = self._layout.control
        presence = msgspec.json.encode(Presence(self._name, self._address, self._lease))
        put = rpc.PutRequest(key=self._layout.member(self._name), value=presence, lease=self._lease)
        await self._client.read(rpc.TxnRequest(success=[rpc.RequestOp(request_put=put)]))
        while True:
            try:
                listing = await self._client.range(rpc.RangeRequest(key=control, range_end=end_of(control)))
                self.members.clear()
                self._key = None
                for kv in listing.kvs:
                    self._update_key(kv.key, kv.value, kv.mod_revision)
                await self._reconcile()
                async with self._client.watch(control, end_of(control), listing.header.revision + 1) as next_response:
                    while True:
                        try:
                            async with asyncio.timeout(RESYNC_S):
                                response = await next_response()
                        except TimeoutError:
                            break  # nothing changed, or the watch stalled: read the keys again
                        if response.canceled:
                            break
                        for event in response.events:
                            value = event.kv.value if event.type == event.PUT else None
                            self._update_key(event.kv.key, value, event.kv.mod_revision)
                        if response.events:
                            await self._reconcile()
            except (EtcdUnsureError, NoLeaderError) as error:  # read the keys again, under the same lease
                self.problem = str(error)
                await asyncio.sleep(RETRY_S)

    def _update_key(self, key: bytes, value: bytes | None, revision: int) -> None:
        if key == self._layout.leader:
            self._key = None if value is None else (revision, _leader.decode(value))
        elif key.startswith(self._layout.members):
            name = key[len(self._layout.members) :].decode()
            if value is None:
                self.members.pop(name, None)
            else:
                self.members[name] = _presence.decode(value)

    async def _reconcile(self) -> None:
        """Campaign, start leading or follow, depending on the leader key."""
        first_read, self._first_read = self._first_read, False
        if self._key is None:
            self._step_down()
            await self._campaign(0)
            return
        revision, leader = self._key
        if leader.lease != self._lease:
            if first_read and leader.name == self._name:
                await self._campaign(revision)
                return
            self.fence = 0
            self._publish(LeaderState(leader.name, leader.since or revision, is_self=False))
        elif self._state.is_self:
            self.fence = max(self.fence, revision)
        else:
            await self._caught_up()
            self.fence = max(self.fence, revision)
            self._publish(LeaderState(self._name, leader.since or revision, is_self=True))
        self.problem = ""

    async def _campaign(self, expected_revision: int) -> None:
        """Try to take the leader key, if it is at `expected_revision` (0: absent). The watch shows who won."""
        await self._write(expected_revision, Leader(self._name, self._lease))

    async def _write(self, expected_revision: int, leader: Leader) -> int:
        """Write the leader key if it is at `expected_revision`. Return the new revision, or 0 on a conflict.

        Without a lease (this member is stopping) the key is removed instead: it would outlive its writer.
        """
        key = self._layout.leader
        compare = rpc.Compare(target=rpc.Compare.MOD, key=key, mod_revision=expected_revision)
        put = rpc.PutRequest(key=key, value=msgspec.json.encode(leader), lease=leader.lease)
        op = rpc.RequestOp(request_put=put)
        if not leader.lease:
            op = rpc.RequestOp(request_delete_range=rpc.DeleteRangeRequest(key=key))
        response = await self._client.txn(rpc.TxnRequest(compare=[compare], success=[op]))
        return response.header.revision if response.succeeded else 0

    # The fence

    async def refence(self, fence: int) -> None:
        """Prevent transactions that were sent with `fence` from being applied later.

        A leader keeps its leadership. Retries until etcd answers, or until cancelled.
        """
        while self.fence in (0, fence):
            leader = Leader(self._name, self._lease, self._state.term)
            try:
                revision = await self._write(fence, leader)
                if not revision and self.fence == fence:
                    await self._recover_fence(fence)
            except EtcdUnsureError:
                await asyncio.sleep(RETRY_S)
                continue
            except EtcdRefusedError as error:
                if error.code != grpc.StatusCode.NOT_FOUND:
                    raise
                return  # the lease has ended, and the leader's key with it
            if revision and self.fence == fence:
                self.fence = revision
            return

    async def _recover_fence(self, fence: int) -> None:
        """Handle a leader key that is not at `fence`: an earlier `refence` succeeded, or another member leads."""
        listing = await self._client.range(rpc.RangeRequest(key=self._layout.leader))
        leader = _leader.decode(listing.kvs[0].value) if listing.kvs else None
        if self.fence != fence:
            return
        if leader is not None and leader.lease == self._lease:
            self.fence = listing.kvs[0].mod_revision
        else:
            self._step_down()

    async def transfer(self, to: str) -> None:
        """Transfer leadership to another member, and wait until it has taken over.

        Raises:
            NotLeaderError: this member does not lead.
            MembershipError: the successor is not running.
            TimeoutError: the successor was not seen to take over.
        """
        if not self.is_leader:
            raise NotLeaderError("this member is not the leader", leader=self._state.leader)
        if to == self._name:
            return
        successor = self.members.get(to)
        if successor is None:
            raise MembershipError(
                f"{to} is not running: start it first. Running members: {', '.join(sorted(self.members))}"
            )
        try:
            if not await self._write(self.fence, Leader(successor.name, successor.lease)):
                raise NotLeaderError("this member is no longer the leader", leader=self._state.leader)
        except EtcdRefusedError:
            raise MembershipError(f"{to} has just stopped: choose another member") from None
        except EtcdError as error:
            raise TimeoutError(str(error)) from error
        async with asyncio.timeout(TRANSFER_S):
            async for state in self.follow():
                if state.leader == to:
                    return
