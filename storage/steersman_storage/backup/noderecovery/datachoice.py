"""Chooses the data for the claims of a group that get no failover copy: one backup for all of them, or an empty volume."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import replace

from steersman.v1 import cluster_pb2 as pb
from steersman_common.text.shell import shell_command
from steersman_common.volumes.data import is_provisioned
from steersman_storage.backup.noderecovery.plans import GroupPlan
from steersman_storage.backup.noderecovery.promotion import Promotion
from steersman_storage.backup.noderecovery.repository import Repository, Sources
from steersman_storage.backup.noderecovery.survey import Claim, Group, begun_with


async def choose_data(
    group: Group,
    repository: Repository,
    request: pb.RecoverNodeRequest,
    promoted: Promotion | None,
    *,
    has_returned: bool,
) -> GroupPlan:
    """Return a group's plan, without a node. `has_returned`: the old node came back after a recovery had begun."""
    plan = GroupPlan(group, promotion=promoted)
    to_restore = []
    for claim in plan.unpromoted:
        can_start_empty = is_provisioned(claim.volume) or claim.is_unpinned
        if can_start_empty and claim.key in request.start_empty:
            plan.empty.add(claim.key)
        elif is_provisioned(claim.volume):
            to_restore.append(claim)
        else:
            plan.problems[claim.key] = _foreign_volume_problem(claim, request.node)
    if not to_restore:
        return plan

    names = _named_backups(to_restore, request)
    if len(names) > 1:
        return plan.blocked_by(
            f"--backup names several backups for the claims of one pod: {', '.join(names)}. Name one"
        )
    begun = begun_with(group)
    if names:
        named = names[0]
    elif begun:
        named = ""  # only a claim's own flag may mix backups within a group
    else:
        named = request.named_backups.get("", "")
    sources = await asyncio.to_thread(repository.sources_for, to_restore, request.node, named=named, begun=begun)

    problems = plan.problems | _unconfirmed(sources, request)
    for key, problem in sources.problems.items():
        problems[key] = f"{problem}. {_advice(key, request.node, sources, has_returned=has_returned)}"
    return replace(
        plan,
        backup=sources.backup,
        copies=sources.volumes,
        diverged=sources.diverged,
        problems=problems,
        warnings=sources.warnings,
    )


def _named_backups(claims: Sequence[Claim], request: pb.RecoverNodeRequest) -> list[str]:
    """Return the backups that the user has named with --backup CLAIM=ID for any of these claims."""
    return sorted({request.named_backups[claim.key] for claim in claims if claim.key in request.named_backups})


def _unconfirmed(sources: Sources, request: pb.RecoverNodeRequest) -> dict[str, str]:
    """Return a problem for each claim whose confirmed plan had another backup."""
    if sources.backup is None:
        return {}
    chosen = sources.backup.manifest.id
    problem = f"its best copy is now in backup {chosen}, which you have not confirmed. Repeat the command"
    return {key: problem for key in sources.volumes if request.backups.get(key, chosen) != chosen}


def _advice(claim: str, node: str, sources: Sources, *, has_returned: bool) -> str:
    """Say what to do about a claim for which the repository gave no copy."""
    if sources.is_unreadable:
        return "Repeat the command when that is fixed"
    if has_returned:
        return (
            f"Its data is on {node}, which has returned. `steer volume list` shows how to switch its pod's "
            "other claims back to their copies there"
        )
    return f"To continue without its data, add {shell_command('--start-empty {}', claim)}"


def _foreign_volume_problem(claim: Claim, node: str) -> str:
    spec = claim.volume["spec"]
    name = claim.volume["metadata"]["name"]
    source = spec.get("local") or spec.get("hostPath")
    if source is None:
        return f"its volume {name} is tied to {node}, and backups do not include it. Restore it with its driver's tools"
    problem = f"its volume {name} was made by hand, so no backup has its files in {source['path']}"
    if claim.is_unpinned:
        flag = shell_command("--start-empty {}", claim.key)
        return f"{problem}. To start its pod with whatever another node has in that directory, add {flag}"
    return f"{problem}. Bring {node} back, or put the files on another node and create the volume and the claim again"
