"""Records an election that nobody asked for as an event, which outlasts restarts of the members."""

from __future__ import annotations

import asyncio

from steersman.client import AsyncClient
from steersman.clock import Clock, rfc3339
from steersman.errors import ApiError
from steersman_common.checks.elections import NAMESPACE, REASON
from steersman_control.raft.node import RaftNode


async def record(client: AsyncClient, raft: RaftNode, clock: Clock) -> None:
    """Record this leader's election if it was unplanned, and then wait until cancelled. Raises ApiError."""
    if raft.election_cause:
        now = rfc3339(clock.now())
        event = {
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": {"name": f"election.{raft.term}", "namespace": NAMESPACE},
            "involvedObject": {"kind": "Member", "name": raft.leader, "namespace": NAMESPACE},
            "type": "Warning",
            "reason": REASON,
            "message": f"{raft.leader} became the leader because {raft.election_cause}",
            "source": {"component": "raft"},
            "firstTimestamp": now,
            "lastTimestamp": now,
            "count": 1,
        }
        try:
            await client.create(event)
        except ApiError as error:
            if error.reason not in ("AlreadyExists", "Forbidden", "Invalid"):  # a retry would not help
                raise
    await asyncio.Event().wait()
