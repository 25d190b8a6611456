"""The write path: plan against the latest state, commit with preconditions, and plan again after a conflict.

A `Write` plans: it reads the present state and returns a `Plan`, the operations to commit and how to respond
afterwards. Every operation expects the revision that the plan saw, so a plan made on an old state is never applied; it
is made again, unless the conflict is the caller's to solve (a stale resourceVersion). Many writes share one trip
through the log; those that touch the same keys take turns, in order. So do single writes that lost a race for a key:
however many want to change one object at once, each gets through.

Invariants:
- Refusals and "nothing to change" are as linearizable as writes: they are only returned when a barrier confirmed that
  the state they were planned on was the newest, or after planning again on one that is.
- Without leadership nothing is planned. When leadership is lost while a commit is under way, the outcome is found out
  from the new leader's log where that is possible; otherwise, the caller gets Timeout, never a false answer.
"""

from __future__ import annotations

import asyncio
import logging
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import NamedTuple
from weakref import WeakValueDictionary

import msgspec

from control.api.context import ApiContext
from control.api.errors import from_store, no_leader
from control.store.interface import (
    Cause,
    Check,
    Committed,
    Delete,
    NoLeaderError,
    Put,
    StoreError,
    StoreFullError,
    Txn,
    TxnResult,
)
from control.timeslice import TimeSlice
from control.watchdog import WATCHDOG, StalledError
from steersman.errors import ApiError, too_large
from steersman.v1 import objects_pb2 as pb

log = logging.getLogger(__name__)

MAX_PLANS = 16  # of one write; so many lost races in a row mean that something writes the object in a tight loop
# Keys that all writes in a namespace with a quota change. One write succeeds at each conflict, so none waits for
# ever.
CONTENDED_PREFIX = "/allocations/quotas/"
# Refusals that depend on the request alone: no newer state would change them.
FINAL_REASONS = frozenset(
    ("BadRequest", "Forbidden", "Unauthorized", "RequestEntityTooLarge", "MethodNotAllowed", "InternalError")
)

Op = Put | Delete | Check
Outcome = pb.WriteResponse | ApiError


def _nothing() -> None:
    """Nothing was reserved."""


class Plan(msgspec.Struct, frozen=True):
    """The store operations of a write, and its response.

    Attributes:
    ops: what to commit, the object's own operation first; empty: nothing needs to be written.
    answer: makes the response; its argument is None when nothing was committed.
    release: gives back what planning reserved in memory, whatever became of the commit.
    """

    ops: tuple[Op, ...]
    answer: Callable[[Committed | None], pb.WriteResponse]
    cause: Cause = Cause()
    release: Callable[[], None] = _nothing


class Keys(NamedTuple):
    """Store keys of one write: what it writes, and what it only looks at (its namespace)."""

    writes: tuple[str, ...]
    reads: tuple[str, ...] = ()


class Write(ABC):
    """One write on its way."""

    @abstractmethod
    def keys(self) -> Keys:
        """What planning depends on, as far as it is known before: asked of writes that go together. Raises ApiError."""

    @abstractmethod
    async def plan(self) -> Plan:
        """Decide on the newest state. Raises ApiError."""

    def stale(self) -> ApiError | None:
        """The error for the caller if the state changed before the commit; None: plan again."""
        return None


class Engine:
    """Carries writes to the store."""

    def __init__(self, context: ApiContext) -> None:
        self._context = context
        self._turns = WeakValueDictionary[str, asyncio.Lock]()  # by the key that writes lost a race for

    async def execute(self, write: Write) -> pb.WriteResponse:
        """Carry out one write. Raises ApiError."""
        run = _Run(self._context, (write,))
        await run.round()
        while run.waiting:
            key = run.contested
            if not key:
                await run.round()
                continue
            async with self._turns.setdefault(key, asyncio.Lock()):
                while run.waiting and run.contested == key:
                    await run.round()
        outcome = run.found[0]
        if isinstance(outcome, ApiError):
            raise outcome
        return outcome

    async def execute_all(self, writes: Sequence[Write]) -> list[Outcome]:
        """Carry out independent writes, in as few trips through the log as their keys allow; outcomes in their
        order.
        """
        run = _Run(self._context, writes)
        while run.waiting:
            await run.round()
        return [run.found[number] for number in range(len(writes))]


class _Run:
    """The rounds that some writes take, most often one write and one round.

    Attributes:
        found: outcomes, by the writes' numbers.
        waiting: the numbers of those that have none yet.
        contested: the key for which the last race was lost; empty: none was.
    """

    def __init__(self, context: ApiContext, writes: Sequence[Write]) -> None:
        self._context = context
        self._writes = writes
        self.found: dict[int, Outcome] = {}
        self._plans = [0] * len(writes)
        self._confirmed: set[int] = set()  # planned, or to be planned, on a state that a barrier confirmed
        self.waiting = list(range(len(writes)))
        self.contested = ""

    async def round(self) -> None:
        """Plan every waiting write that no earlier one stands in the way of, and commit the plans together."""
        leadership = self._context.leadership
        if not leadership.is_self:
            for number in self.waiting:
                self.found[number] = no_leader(leadership.leader)
            self.waiting = []
            return
        alone = len(self.waiting) == 1  # then there is no other whose keys it might touch
        touched: set[str] = set()
        later: list[int] = []
        plans: list[tuple[int, Plan]] = []
        doubtful: list[tuple[int, Outcome]] = []
        seen = self._context.store.revision
        turn = TimeSlice(self._context.clock)
        try:
            for number in self.waiting:
                await turn.over()  # a plan that gets old meanwhile is refused by what it expects, and made again
                write = self._writes[number]
                try:
                    if not alone:
                        keys = write.keys()
                        waits = not touched.isdisjoint(keys.writes) or not touched.isdisjoint(keys.reads)
                        touched.update(keys.writes)
                        if waits:
                            later.append(number)
                            continue
                    self._plans[number] += 1
                    plan = await WATCHDOG.run(None, write.plan())
                except StalledError as error:
                    self.found[number] = too_large(f"the request is too expensive: {error}")
                    continue
                except ApiError as error:
                    if error.reason in FINAL_REASONS or number in self._confirmed:
                        self.found[number] = error
                    else:
                        doubtful.append((number, error))
                    continue
                except StoreError as error:
                    self.found[number] = from_store(error)
                    continue
                except Exception as error:  # an internal error: the other writes in the round are still carried out
                    log.exception("failed to prepare a write")
                    self.found[number] = ApiError("InternalError", f"failed to prepare the write: {error!r}")
                    continue
                if plan.ops:
                    plans.append((number, plan))
                    if not alone:
                        touched.update(op.key for op in plan.ops if not isinstance(op, Check))
                elif number in self._confirmed:
                    self.found[number] = plan.answer(None)
                else:
                    doubtful.append((number, plan.answer(None)))
            if doubtful:
                later += await self._confirm(doubtful, seen)
            if plans:
                later += await self._commit(plans)
        finally:
            for _, plan in plans:
                plan.release()
        later.sort()
        self.waiting = later

    async def _confirm(self, doubtful: list[tuple[int, Outcome]], seen: int) -> list[int]:
        """Settle the outcomes that wrote nothing if the state at `seen` was the newest; otherwise return the writes to
        plan again.
        """
        try:
            newest = await self._context.barrier.wait()
        except StoreError as error:
            for number, _ in doubtful:
                self.found[number] = from_store(error)
            return []
        self._confirmed.update(number for number, _ in doubtful)
        if newest > seen:
            return [number for number, _ in doubtful]
        self.found.update(doubtful)
        return []

    async def _commit(self, plans: list[tuple[int, Plan]]) -> list[int]:
        """Commit the plans; return the writes to plan again."""
        results: Sequence[TxnResult | ApiError]
        try:
            results = await self._context.store.commit([Txn(plan.ops, plan.cause) for _, plan in plans])
        except NoLeaderError as error:
            if error.uncertain:
                results = await self._find_out([plan for _, plan in plans], error)
            else:
                results = [from_store(error)] * len(plans)
        except StoreFullError as error:
            results = await self._commit_each([plan for _, plan in plans], error)
        except StoreError as error:
            results = [from_store(error)] * len(plans)
        again: list[int] = []
        for (number, plan), result in zip(plans, results, strict=True):
            if isinstance(result, Committed):
                self.found[number] = plan.answer(result)
            elif isinstance(result, ApiError):
                self.found[number] = result
            elif (problem := self._writes[number].stale()) is not None:
                self.found[number] = problem
            elif self._plans[number] >= MAX_PLANS and not result.key.startswith(CONTENDED_PREFIX):
                self.found[number] = ApiError(
                    "Conflict",
                    f"{result.key} was modified concurrently during all {MAX_PLANS} attempts of this write: try again "
                    "later",
                    retry_after=1,
                )
            else:
                again.append(number)
                self.contested = result.key
        return again

    async def _commit_each(self, plans: list[Plan], error: StoreFullError) -> list[TxnResult | ApiError]:
        """Commit the plans one by one when there is no room for all, so that those that free space do not fail with the
        others.
        """
        results: list[TxnResult | ApiError] = []
        for plan in plans:
            try:
                if len(plans) == 1:
                    raise error
                results += await self._context.store.commit([Txn(plan.ops, plan.cause)])
            except NoLeaderError as lost:
                results += await self._find_out([plan], lost) if lost.uncertain else [from_store(lost)]
            except StoreError as refused:
                results.append(from_store(refused))
        return results

    async def _find_out(self, plans: list[Plan], error: NoLeaderError) -> list[TxnResult | ApiError]:
        """Learn from the next leader's log whether plans were applied: after its barrier, nothing of this term can
        follow.
        """
        try:
            await self._context.barrier.wait()
        except StoreError:
            return [from_store(error)] * len(plans)
        return [await self._resolve_outcome(plan, error) for plan in plans]

    async def _resolve_outcome(self, plan: Plan, error: NoLeaderError) -> TxnResult | ApiError:
        store = self._context.store
        first = plan.ops[0]
        current = await store.get(first.key)
        at = current.mod_revision if current is not None else 0
        if at == first.expect:
            return no_leader(self._context.leadership.leader)  # it was not applied and never will be
        if isinstance(first, Put) and current is not None and current.value == _applied(first, at):
            values = []
            for op in plan.ops:
                if isinstance(op, Put):
                    kv = await store.get(op.key)
                    values.append(kv.value if kv is not None else op.value)
            return Committed(at, tuple(values))
        if isinstance(first, Delete) and current is None:
            return Committed(store.revision, ())
        return from_store(error)


def _applied(op: Put, revision: int) -> bytes:
    """The stored bytes of a put that was applied at `revision`."""
    if op.splice < 0:
        return op.value
    return b"%b%d%b" % (op.value[: op.splice], revision, op.value[op.splice :])
