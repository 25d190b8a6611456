"""Writes that happen together or not at all: one transaction, one revision."""

from __future__ import annotations

from collections.abc import Sequence

from steersman.v1 import objects_pb2 as pb
from steersman_control.api.writes.engine import Keys, Plan, Write
from steersman_control.store.interface import Committed, Put


class AtomicWrites(Write):
    """Combines writes of different objects into one. The response is that of the first write."""

    def __init__(self, writes: Sequence[Write]) -> None:
        self._writes = writes

    def keys(self) -> Keys:
        all_keys = [write.keys() for write in self._writes]
        return Keys(
            tuple(key for keys in all_keys for key in keys.writes),
            tuple(key for keys in all_keys for key in keys.reads),
        )

    async def plan(self) -> Plan:
        """Plan all writes as one transaction. Raises ApiError, the first refusal."""
        plans: list[Plan] = []

        def release() -> None:
            for plan in plans:
                plan.release()

        try:
            for write in self._writes:
                plans.append(await write.plan())
        except BaseException:
            release()
            raise

        def answer(committed: Committed | None) -> pb.WriteResponse:
            first = plans[0]
            if committed is not None:
                count = sum(isinstance(op, Put) for op in first.ops)
                committed = Committed(committed.revision, committed.values[:count])
            return first.answer(committed)

        return Plan(tuple(op for plan in plans for op in plan.ops), answer, plans[0].cause, release)
