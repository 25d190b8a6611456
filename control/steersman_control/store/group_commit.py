"""Group commit: concurrent transactions share one Raft log entry, and therefore one fsync.

Transactions that are submitted in the same turn of the event loop form one proposal. While that proposal is in flight,
later transactions wait. They are proposed when it finishes, or as soon as they fill a group, up to `MAX_IN_FLIGHT`
proposals at a time. A single client's write is therefore proposed immediately, and a thousand concurrent writes need
only a few proposals. Transactions are proposed in the order of their submission.

If a proposal fails, every call in it fails with the same error. A submitted transaction is proposed even if its caller
is cancelled, because a cancelled caller cannot rely on either outcome.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from steersman_control.store.commands import weight
from steersman_control.store.interface import StoreError, Txn, TxnResult

GROUP_BYTES = 1 << 20  # the limit per proposal; its fsync takes a few ms, and a larger one would delay later writes
# A group of this size is proposed even while another proposal is in flight. Each proposal costs the members about 1.5
# ms of CPU time in total, mostly for messages. With 64 clients, waiting for larger groups saved a third of the time per
# write, and smaller groups did not reduce latency.
FULL_GROUP_BYTES = 64 << 10
# Turns of the event loop between the end of one proposal and the start of the next. During these turns, responses go
# out and new writes arrive. On an idle loop, they take only microseconds.
GATHERING_TURNS = 5
MAX_IN_FLIGHT = 4  # Raft pipelines this many proposals; a higher limit would only make the groups smaller

# The future's result is a list with one result per transaction; the call itself may raise.
Propose = Callable[[tuple[Txn, ...]], asyncio.Future[Any]]


class _Part:
    """Transactions of one `submit` call that go into the same proposal."""

    __slots__ = ("future", "size", "txns")

    def __init__(self, txns: Sequence[Txn], size: int, future: asyncio.Future[list[TxnResult]]) -> None:
        self.txns = txns
        self.size = size
        self.future = future


class GroupCommit:
    """Collects transactions and passes them to `propose` in groups."""

    def __init__(self, propose: Propose) -> None:
        self._propose = propose
        self._waiting: deque[_Part] = deque()
        self._waiting_bytes = 0
        self._in_flight = 0  # the number of unfinished proposals
        self._scheduled = False
        self._closed: StoreError | None = None

    async def submit(self, txns: Sequence[Txn]) -> list[TxnResult]:
        """Propose the transactions, in one log entry if they fit, and return their results in order."""
        if self._closed is not None:
            raise self._closed
        loop = asyncio.get_running_loop()
        if len(txns) == 1:
            part = _Part(txns, weight(txns[0]), loop.create_future())
            self._waiting.append(part)
            self._waiting_bytes += part.size
            self._schedule(0)
            return await part.future
        parts: list[_Part] = []
        first = size = 0
        for offset, txn in enumerate(txns):
            txn_size = weight(txn)
            if offset > first and size + txn_size > GROUP_BYTES:
                parts.append(_Part(txns[first:offset], size, loop.create_future()))
                first, size = offset, 0
            size += txn_size
            self._waiting_bytes += txn_size
        parts.append(_Part(txns[first:], size, loop.create_future()))
        self._waiting.extend(parts)
        self._schedule(0)
        return [result for part in await asyncio.gather(*(part.future for part in parts)) for result in part]

    def close(self, error: StoreError) -> None:
        """Fail all waiting and future transactions with `error`. Proposals in flight finish normally."""
        self._closed = error
        while self._waiting:
            part = self._waiting.popleft()
            if not part.future.done():
                part.future.set_exception(error)

    def _schedule(self, turns: int) -> None:
        """Propose after `turns` turns of the event loop, unless a proposal is already scheduled."""
        if not self._scheduled:
            self._scheduled = True
            asyncio.get_running_loop().call_soon(self._gather, turns)

    def _gather(self, turns: int) -> None:
        if turns and not self._is_full:
            asyncio.get_running_loop().call_soon(self._gather, turns - 1)
        else:
            self._propose_groups()

    @property
    def _is_full(self) -> bool:
        return self._waiting_bytes >= FULL_GROUP_BYTES

    def _propose_groups(self) -> None:
        self._scheduled = False
        while self._waiting and self._may_propose():
            group = [self._waiting.popleft()]
            size = group[0].size
            while self._waiting and size + self._waiting[0].size <= GROUP_BYTES:
                size += self._waiting[0].size
                group.append(self._waiting.popleft())
            self._waiting_bytes -= size
            self._propose_group(group)

    def _may_propose(self) -> bool:
        return not self._in_flight or (self._in_flight < MAX_IN_FLIGHT and self._is_full)

    def _propose_group(self, group: list[_Part]) -> None:
        try:
            proposal = self._propose(tuple(txn for part in group for txn in part.txns))
        except Exception as error:
            _fail(group, error)
        else:
            self._in_flight += 1
            proposal.add_done_callback(partial(self._on_proposal_done, group))

    def _on_proposal_done(self, group: list[_Part], proposal: asyncio.Future[Any]) -> None:
        self._in_flight -= 1
        if self._waiting:
            self._schedule(GATHERING_TURNS)
        error = proposal.exception()
        if error is not None:
            _fail(group, error)
            return
        results: list[TxnResult] = proposal.result()
        offset = 0
        for part in group:
            if not part.future.done():
                part.future.set_result(results[offset : offset + len(part.txns)])
            offset += len(part.txns)


def _fail(group: list[_Part], error: BaseException) -> None:
    for part in group:
        if not part.future.done():
            part.future.set_exception(error)
