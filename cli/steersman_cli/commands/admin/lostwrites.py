"""Says what the claims of `node recover` lose. Pure functions.

Every figure is an upper bound. A node that has only lost its network keeps writing, so a loss lasts until the recovery.
All times come from the cluster, because this machine's clock may be wrong.
"""

from __future__ import annotations

from collections.abc import Iterator

from steersman.clock import parse_time
from steersman.v1 import cluster_pb2 as pb
from steersman_cli.framework.output import aligned
from steersman_common.nodes.recovery import BLOCKED, START_EMPTY
from steersman_common.text.durations import human_duration_rounded_up

Plan = pb.NodeRecoveryPlan


def amount(claim: Plan.Claim) -> str:
    """Return a claim's entry in the plan's column LOST WRITES."""
    if claim.action == START_EMPTY:
        return "all"
    if duration := _duration(claim.lost_since, claim.lost_until):
        return f"up to {duration}"
    if since := _since(claim):
        return f"since {since}"
    if claim.lost_until:
        return "up to all"
    return "-" if claim.action == BLOCKED else "unknown"


def explanation(plan: Plan) -> Iterator[str]:
    """Yield the lines below the plan's table of claims."""
    claims = [claim for claim in plan.claims if _duration(claim.lost_since, claim.lost_until)]
    if not claims:
        return
    if plan.node_is_running:
        yield from ("LOST WRITES is the time from the copy until the recovery.", "")
        return
    yield "LOST WRITES is the time from the copy until the recovery, because a node without its network keeps writing."
    rows = []
    for claim in claims:
        if duration := _duration(claim.lost_since, plan.last_contact):
            rows.append([f"  {claim.name}", f"up to {duration}"])
    if rows:
        yield f"If the machine was already off when it became NotReady, at {plan.last_contact}, the loss is:"
        yield from aligned(rows)
    yield ""


def outcome(claim: Plan.Claim) -> str:
    """Return the line that states the loss of a recovered claim."""
    if duration := _duration(claim.lost_since, claim.lost_until):
        return f"claim {claim.name} has lost the writes since {claim.lost_since} (up to {duration})"
    if since := _since(claim):
        return f"claim {claim.name} has lost the writes since {since}"
    if claim.lost_until:
        return f"claim {claim.name} has lost up to all of its earlier data"
    return f"claim {claim.name} has lost an unknown amount of writes"


def _since(claim: Plan.Claim) -> str | None:
    """Return when a loss begins. A leader that states no loss still names the copy's time."""
    return (claim.lost_since if claim.lost_until else claim.backup_time) or None


def _duration(since: str, until: str) -> str | None:
    """Return None if a time is missing, or if the hosts' clocks disagree so much that the period has no length."""
    if not since or not until:
        return None
    seconds = (parse_time(until) - parse_time(since)).total_seconds()
    return human_duration_rounded_up(seconds) if seconds > 0 else None
