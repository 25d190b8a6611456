"""The write path: plan against the latest state, commit with preconditions, and plan again after a conflict.

A `Write` reads the current state and returns a `Plan`. The plan contains the store operations to commit, and a function
that builds the response. Every operation names the revision that it expects its key to have, so the store rejects a
plan that is based on an outdated state. The engine then plans the write again. The exception is a request with a stale
resourceVersion, where the caller must resolve the conflict.

The writes of a batch are committed together, unless planning them takes longer than `MAX_PLANNING_S`.
Writes that touch the same key take turns, in the order of the batch.
Separate requests that conflict on a key also take turns, so that many concurrent writers of one object all succeed.

Invariants:
- Errors that depend on the state, and "unchanged" responses, are linearizable like writes. The engine returns them only
  after a read barrier has confirmed that they were planned on the latest state.
- Only the leader plans writes. If it loses leadership during a commit, the engine tries to determine the outcome from
  the state under the new leader. If that is impossible, the caller gets a Timeout error, never a wrong answer.
"""

from __future__ import annotations

import asyncio
import logging
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import NamedTuple
from weakref import WeakValueDictionary

import msgspec

from steersman.errors import ApiError, too_large
from steersman.v1 import objects_pb2 as pb
from steersman_control.api.context import ApiContext
from steersman_control.api.errors import from_store, no_leader
from steersman_control.store.interface import (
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
from steersman_control.watchdog import WATCHDOG, StalledError
from steersman_control.watchdog.timeslice import TimeSlice

log = logging.getLogger(__name__)

# Attempts per write; this many conflicts in a row mean that a client writes the object in a tight loop.
MAX_PLANS = 16
# After this long, a round commits the plans that it has, so that slow webhooks cannot time out a whole batch.
MAX_PLANNING_S = 2.0
# Every write in a namespace with a quota changes a key under this prefix. Conflicts on these keys are exempt from
# MAX_PLANS: one write wins each conflict, so the writes as a whole make progress.
CONTENDED_PREFIX = "/allocations/quotas/"
# Errors that depend only on the request. A newer state would not change them, so they need no read barrier.
FINAL_REASONS = frozenset(
    ("BadRequest", "Forbidden", "Unauthorized", "RequestEntityTooLarge", "MethodNotAllowed", "InternalError")
)

Op = Put | Delete | Check
Outcome = pb.WriteResponse | ApiError


def _release_nothing() -> None:
    """The default for `Plan.release`: the plan reserved nothing."""


class Plan(msgspec.Struct, frozen=True):
    """The store operations of a write, and its response.

    Attributes:
        ops: The operations to commit, starting with the one on the object itself. Empty if nothing needs writing.
        answer: Builds the response. Its argument is None if nothing was committed.
        cause: The author of the write, and the revision that the author had seen.
        release: Frees the in-memory reservations of the plan. It is called whether or not the commit succeeds.
        is_first_step: Whether the write must be planned again after this plan, which only prepares it. `answer` then
            tells the write that the step is over, and its response is not used. A full store skips the step.
    """

    ops: tuple[Op, ...]
    answer: Callable[[Committed | None], pb.WriteResponse]
    cause: Cause = Cause()
    release: Callable[[], None] = _release_nothing
    is_first_step: bool = False


class Keys(NamedTuple):
    """The store keys that a write changes, and the keys that it only reads, such as its namespace."""

    writes: tuple[str, ...]
    reads: tuple[str, ...] = ()


class Write(ABC):
    """A write request that can be planned, and planned again after a conflict."""

    @abstractmethod
    def keys(self) -> Keys:
        """Return the keys that are known before planning, to order the writes of a batch. Raises ApiError."""

    @abstractmethod
    async def plan(self) -> Plan:
        """Compute the change against the latest state. Raises ApiError."""

    def stale(self) -> ApiError | None:
        """Return the error to report if the object itself changed before the commit, or None to plan the write again."""
        return None

    def reply(self, response: pb.WriteResponse) -> pb.WriteResponse:
        """Return as much of the response as the caller may see."""
        return response


class Engine:
    """Plans writes and commits them to the store."""

    def __init__(self, context: ApiContext) -> None:
        self._context = context
        self._key_locks = WeakValueDictionary[str, asyncio.Lock]()  # one lock for each key with a conflict

    async def execute(self, write: Write) -> pb.WriteResponse:
        """Execute one write. Raises ApiError."""
        run = _Run(self._context, (write,))
        await run.round()
        while run.waiting:
            key = run.contested
            if not key:
                await run.round()
                continue
            async with self._key_locks.setdefault(key, asyncio.Lock()):
                while run.waiting and run.contested == key:
                    await run.round()
        outcome = run.outcomes[0]
        if isinstance(outcome, ApiError):
            raise outcome
        return write.reply(outcome)

    async def execute_all(self, writes: Sequence[Write]) -> list[Outcome]:
        """Execute independent writes in as few commits as possible, and return their outcomes in the same order."""
        run = _Run(self._context, writes)
        while run.waiting:
            await run.round()
        return [run.outcomes[position] for position in range(len(writes))]


class _Run:
    """The progress of a batch of writes through rounds of planning and committing. Most need one round.

    Attributes:
        outcomes: The outcome of each finished write, by its position in the batch.
        waiting: The positions of the writes that have no outcome yet.
        contested: The key of the most recent conflict. Empty if there was no conflict.
    """

    def __init__(self, context: ApiContext, writes: Sequence[Write]) -> None:
        self._context = context
        self._writes = writes
        self.outcomes: dict[int, Outcome] = {}
        self._attempts = [0] * len(writes)
        self._confirmed: set[int] = set()  # writes that have already waited for a read barrier
        self.waiting = list(range(len(writes)))
        self.contested = ""

    async def round(self) -> None:
        """Plan the waiting writes that share no key with an earlier write, until the deadline, and commit the plans."""
        leadership = self._context.leadership
        if not leadership.is_self:
            for position in self.waiting:
                self.outcomes[position] = no_leader(leadership.leader)
            self.waiting = []
            return
        alone = len(self.waiting) == 1  # a single write cannot overlap with another
        touched: set[str] = set()
        next_round: list[int] = []
        plans: list[tuple[int, Plan]] = []
        unconfirmed: list[tuple[int, Outcome]] = []
        planned_revision = self._context.store.revision
        clock = self._context.clock
        time_slice = None if alone else TimeSlice(clock)
        deadline = clock.monotonic() + MAX_PLANNING_S
        try:
            for position in self.waiting:
                if plans and clock.monotonic() > deadline:
                    next_round.append(position)
                    continue
                if time_slice is not None:  # if earlier plans become outdated meanwhile, their preconditions fail
                    await time_slice.yield_if_due()
                write = self._writes[position]
                try:
                    if not alone:
                        keys = write.keys()
                        overlaps = not touched.isdisjoint(keys.writes) or not touched.isdisjoint(keys.reads)
                        touched.update(keys.writes)
                        if overlaps:
                            next_round.append(position)
                            continue
                    self._attempts[position] += 1
                    plan = await WATCHDOG.run(None, write.plan())
                except StalledError as error:
                    self.outcomes[position] = too_large(f"the request is too expensive: {error}")
                    continue
                except ApiError as error:
                    if error.reason in FINAL_REASONS or position in self._confirmed:
                        self.outcomes[position] = error
                    else:
                        unconfirmed.append((position, error))
                    continue
                except StoreError as error:
                    self.outcomes[position] = from_store(error)
                    continue
                except Exception as error:  # a bug must not fail the other writes of the round
                    log.exception("failed to prepare a write")
                    self.outcomes[position] = ApiError("InternalError", f"failed to prepare the write: {error!r}")
                    continue
                if plan.ops:
                    plans.append((position, plan))
                    if not alone:
                        touched.update(op.key for op in plan.ops if not isinstance(op, Check))
                elif position in self._confirmed:
                    self.outcomes[position] = plan.answer(None)
                else:
                    unconfirmed.append((position, plan.answer(None)))
            if unconfirmed:
                next_round += await self._confirm(unconfirmed, planned_revision)
            if plans:
                next_round += await self._commit(plans)
        finally:
            for _, plan in plans:
                plan.release()
        next_round.sort()
        self.waiting = next_round

    async def _confirm(self, unconfirmed: list[tuple[int, Outcome]], planned_revision: int) -> list[int]:
        """Accept outcomes that wrote nothing if `planned_revision` is still the latest revision.

        Returns the writes that must be planned again.
        """
        try:
            latest_revision = await self._context.barrier.wait()
        except StoreError as error:
            for position, _ in unconfirmed:
                self.outcomes[position] = from_store(error)
            return []
        self._confirmed.update(position for position, _ in unconfirmed)
        if latest_revision > planned_revision:
            return [position for position, _ in unconfirmed]
        self.outcomes.update(unconfirmed)
        return []

    async def _commit(self, plans: list[tuple[int, Plan]]) -> list[int]:
        """Commit the plans, and return the writes that must be planned again."""
        results: Sequence[TxnResult | ApiError]
        try:
            results = await self._context.store.commit([Txn(plan.ops, plan.cause) for _, plan in plans])
        except NoLeaderError as error:
            if error.uncertain:
                results = await self._resolve_outcomes([plan for _, plan in plans], error)
            else:
                results = [from_store(error)] * len(plans)
        except StoreFullError as error:
            results = await self._commit_each([plan for _, plan in plans], error)
        except StoreError as error:
            results = [from_store(error)] * len(plans)
        to_replan: list[int] = []
        for (position, plan), result in zip(plans, results, strict=True):
            if plan.is_first_step and (isinstance(result, Committed) or _is_store_full(result)):
                plan.answer(result if isinstance(result, Committed) else None)
                self._confirmed.discard(position)
                to_replan.append(position)
            elif isinstance(result, Committed):
                self.outcomes[position] = plan.answer(result)
            elif isinstance(result, ApiError):
                self.outcomes[position] = result
            elif result.key == plan.ops[0].key and (problem := self._writes[position].stale()) is not None:
                self.outcomes[position] = problem
            elif self._attempts[position] >= MAX_PLANS and not result.key.startswith(CONTENDED_PREFIX):
                self.outcomes[position] = ApiError(
                    "Conflict",
                    f"{result.key} was modified concurrently during all {MAX_PLANS} attempts of this write: try again "
                    "later",
                    retry_after=1,
                )
            else:
                to_replan.append(position)
                self.contested = result.key
        return to_replan

    async def _commit_each(self, plans: list[Plan], error: StoreFullError) -> list[TxnResult | ApiError]:
        """Commit the plans one by one because the store is full, so that the plans that free space can succeed."""
        results: list[TxnResult | ApiError] = []
        for plan in plans:
            try:
                if len(plans) == 1:
                    raise error
                results += await self._context.store.commit([Txn(plan.ops, plan.cause)])
            except NoLeaderError as leader_error:
                results += (
                    await self._resolve_outcomes([plan], leader_error)
                    if leader_error.uncertain
                    else [from_store(leader_error)]
                )
            except StoreError as store_error:
                results.append(from_store(store_error))
        return results

    async def _resolve_outcomes(self, plans: list[Plan], error: NoLeaderError) -> list[TxnResult | ApiError]:
        """Determine whether the plans were applied, after leadership was lost during their commit.

        Once a read barrier has passed under the new leader, no further entry of the old term can be applied.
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
        current_revision = current.mod_revision if current is not None else 0
        if current_revision == first.expect:
            return no_leader(self._context.leadership.leader)  # the plan was not applied, and never will be
        if isinstance(first, Put) and current is not None and current.value == _stored_value(first, current_revision):
            values = []
            for op in plan.ops:
                if isinstance(op, Put):
                    kv = await store.get(op.key)
                    values.append(kv.value if kv is not None else op.value)
            return Committed(current_revision, tuple(values))
        if isinstance(first, Delete) and current is None:
            return Committed(store.revision, ())
        return from_store(error)


def _is_store_full(result: TxnResult | ApiError) -> bool:
    return isinstance(result, ApiError) and result.reason == "InsufficientStorage"


def _stored_value(op: Put, revision: int) -> bytes:
    """Return the bytes that the store holds after applying `op` at `revision`."""
    if op.splice < 0:
        return op.value
    return b"%b%d%b" % (op.value[: op.splice], revision, op.value[op.splice :])
