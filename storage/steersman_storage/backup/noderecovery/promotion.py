"""Decides whether a claim of a dead node gets its failover copy (`steersman_common.volumes.failover`) or a backup."""

from __future__ import annotations

import asyncio
from typing import NamedTuple

from steersman.document import annotations_of
from steersman.v1 import cluster_pb2 as pb
from steersman_common.text.shell import shell_command
from steersman_common.volumes import failover
from steersman_common.volumes.failover import FailoverCopy
from steersman_common.volumes.lineage import Lineage
from steersman_common.volumes.listing import Listing
from steersman_storage.backup.noderecovery.repository import Repository, Sources
from steersman_storage.backup.noderecovery.survey import Claim, Group


class Promotion(NamedTuple):
    """A claim whose failover copy becomes its volume."""

    claim: str
    node: str
    copy: FailoverCopy


class Decision(NamedTuple):
    """The promotion of a group, if it has one. `problems` says by claim why the group must not be recovered now."""

    promotion: Promotion | None
    problems: dict[str, str]
    warnings: list[str]


async def decide(group: Group, listing: Listing, repository: Repository, request: pb.RecoverNodeRequest) -> Decision:
    """A group has at most one promotion, because two copies may be on different nodes."""
    warnings: list[str] = []
    for claim in group.claims:
        node = annotations_of(claim.volume).get(failover.NODE, "")
        is_named = not request.named_backups.keys().isdisjoint(("", *(each.key for each in group.claims)))
        if claim.moved_to or claim.key in request.start_empty or is_named or node not in listing.nodes:
            continue
        copy = failover.current_copy(claim.volume, listing.failover_copies)
        if copy is None and node in listing.gaps:
            return Decision(None, {claim.key: _unreachable(claim, node, listing.gaps[node])}, warnings)
        if copy is None:
            warnings.append(f"{node} has no complete failover copy of the present data of claim {claim.key}")
            continue
        saved = await asyncio.to_thread(repository.sources_for, [claim], request.node, named="", begun="")
        if has_newer_backup(saved, claim.key, copy):
            warnings.append(f"a backup of claim {claim.key} is newer than its failover copy, which is from {copy.time}")
            continue
        if request.backups.get(claim.key):
            problem = "its best copy is now its failover copy, which you have not confirmed. Repeat the command"
            return Decision(None, {claim.key: problem}, warnings)
        if saved.is_unreadable:
            warnings.append(f"a backup of claim {claim.key} may be newer, but {saved.problems[claim.key]}")
        if others := [each.key for each in group.claims if each is not claim and each.key not in request.start_empty]:
            warnings.append(
                f"claim {claim.key} gets its failover copy, so it is not from the same moment as {', '.join(others)}. "
                "To take all of them from one backup, add --backup"
            )
        return Decision(Promotion(claim.key, node, copy), {}, warnings)
    return Decision(None, {}, warnings)


def has_newer_backup(saved: Sources, claim: str, copy: FailoverCopy) -> bool:
    """Whether a claim's best backup is consistent and newer than its failover copy. Clocks decide only without lineages."""
    volume = saved.volumes.get(claim)
    if saved.backup is None or volume is None or volume.live_reason:
        return False
    versions, own = Lineage.parse(volume.lineage).versions, copy.lineage.versions
    if versions and own and not set(versions).isdisjoint(own):
        return versions[-1] not in own
    return saved.backup.manifest.time > copy.time


def _unreachable(claim: Claim, node: str, reason: str) -> str:
    flag = shell_command("--backup {}", f"{claim.key}=ID")
    return (
        f"its failover copy is on {node}, which cannot be searched ({reason}). Bring {node} back. To do without that "
        f"copy, add {flag}, or run `{shell_command('steer delete node {}', node)}`"
    )
