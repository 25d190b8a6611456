"""Group commit: concurrent transactions share entries of the log.

What is submitted in one turn of the event loop goes into one proposal. While a proposal is under way, later
transactions are gathered. They are proposed when it ends, or earlier when they fill a group (then up to `MAX_IN_FLIGHT`
proposals are under way). So a single client's write is proposed at once, and a thousand clients' writes cost a few
proposals. Order is kept: proposals carry transactions in the order they were submitted.

Failure. A proposal that fails, fails every call in it with the same error. A call whose caller went away is proposed
all the same when it was submitted: its outcome was uncertain to the caller anyway.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from control.store.commands import weight
from control.store.interface import StoreError, Txn, TxnResult

GROUP_BYTES = 1 << 20  # per proposal: one fsync of this size takes a few ms; larger ones delay everyone behind
# What is worth a proposal while another is under way. A proposal costs the members about 1.5 ms of processor time
# together, most of it for messages: with 64 clients, waiting for more writes saved a third of the time per write, and
# small groups no latency.
FULL_GROUP_BYTES = 64 << 10
# Turns of the event loop between the end of a proposal and the next: the answers go out and the next writes come in
# meanwhile. An idle loop takes them in microseconds, a busy one has other work to do in them anyway.
GATHERING_TURNS = 5
MAX_IN_FLIGHT = 4  # proposals under way: the log replicates and syncs them in a pipeline, more only shrink the groups

Propose = Callable[[tuple[Txn, ...]], asyncio.Future[Any]]  # of the list of their results; may raise, too


class _Part:
    """Transactions of one call that stay together."""

    __slots__ = ("future", "size", "txns")

    def __init__(self, txns: Sequence[Txn], size: int, future: asyncio.Future[list[TxnResult]]) -> None:
        self.txns = txns
        self.size = size
        self.future = future


class GroupCommit:
    """Gathers transactions and gives them to `propose` in groups."""

    def __init__(self, propose: Propose) -> None:
        self._propose = propose
        self._waiting: deque[_Part] = deque()
        self._waiting_bytes = 0
        self._under_way = 0  # proposals under way
        self._scheduled = False
        self._closed: StoreError | None = None

    async def submit(self, txns: Sequence[Txn]) -> list[TxnResult]:
        """Have the transactions proposed, in one entry when they fit; return their results in order."""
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
        for at, txn in enumerate(txns):
            more = weight(txn)
            if at > first and size + more > GROUP_BYTES:
                parts.append(_Part(txns[first:at], size, loop.create_future()))
                first, size = at, 0
            size += more
            self._waiting_bytes += more
        parts.append(_Part(txns[first:], size, loop.create_future()))
        self._waiting.extend(parts)
        self._schedule(0)
        return [result for part in await asyncio.gather(*(part.future for part in parts)) for result in part]

    def close(self, error: StoreError) -> None:
        """Refuse what waits and what comes; what is under way ends by itself."""
        self._closed = error
        while self._waiting:
            part = self._waiting.popleft()
            if not part.future.done():
                part.future.set_exception(error)

    def _schedule(self, turns: int) -> None:
        """Propose after this many turns of the loop, unless that is about to happen."""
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
        return not self._under_way or (self._under_way < MAX_IN_FLIGHT and self._is_full)

    def _propose_group(self, group: list[_Part]) -> None:
        try:
            proposal = self._propose(tuple(txn for part in group for txn in part.txns))
        except Exception as error:
            _fail(group, error)
        else:
            self._under_way += 1
            proposal.add_done_callback(partial(self._finished, group))

    def _finished(self, group: list[_Part], proposal: asyncio.Future[Any]) -> None:
        self._under_way -= 1
        if self._waiting:
            self._schedule(GATHERING_TURNS)
        error = proposal.exception()
        if error is not None:
            _fail(group, error)
            return
        results: list[TxnResult] = proposal.result()
        at = 0
        for part in group:
            if not part.future.done():
                part.future.set_result(results[at : at + len(part.txns)])
            at += len(part.txns)


def _fail(group: list[_Part], error: BaseException) -> None:
    for part in group:
        if not part.future.done():
            part.future.set_exception(error)
