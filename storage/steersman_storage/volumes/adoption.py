"""Switches claims to the copies that another node has of their volumes, such as a node that was lost and has returned.

Only the PersistentVolumes are replaced. A claim is never deleted, so no controller can create it again empty. No data is
touched either: the replaced copy becomes an orphan, whatever its reclaim policy and trash period are.

The claims that pods use together are switched together. All of them are *held* from before the first switch until
after the last, so no pod starts on a mix. The named claim is held first and released last, so its hold tells a repeated
command that there is something to finish.

A claim can also be switched if its data is missing, or if it is held after a snapshot or an external etcd was restored.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, replace
from pathlib import PurePosixPath
from typing import Any, Final

from steersman.client import AsyncClient
from steersman.document import Document, annotations_of
from steersman.errors import ApiError
from steersman.types import KubeObject, Node
from steersman_common.gate import decide
from steersman_common.gate.mounting import UseClaim
from steersman_common.notfound import or_none
from steersman_common.text.shell import shell_command
from steersman_common.volumes import inplace, local
from steersman_common.volumes.copies import can_switch, competing_copies, relation_of, rescue_advice, switch_command
from steersman_common.volumes.data import HELD, SALVAGED_FROM, belongs_to, is_provisioned
from steersman_common.volumes.lineage import Relation
from steersman_common.volumes.listing import MISSING, ORPHANED, Listing, Volume
from steersman_storage.volumes import companions, datacheck, rehoming, replacement, usage
from steersman_storage.volumes.listing import list_volumes
from steersman_storage.volumes.orphaned import CLAIMS, VOLUMES, VolumeError
from steersman_storage.volumes.placement import NodeFinder
from steersman_storage.volumes.transfer import Progress

SWITCHING: Final = "the claim is being switched to another copy of its data"  # starts the annotation HELD


@dataclass(frozen=True, slots=True)
class Member:
    """A claim of the group, its volume before the switch, and its copy on the new node if there is one."""

    claim: Document
    volume: Volume
    copy: Volume | None


@dataclass(frozen=True, slots=True)
class Switch:
    """A volume after its switch. Its replaced copies are on the nodes `kept_on`, and perhaps on `unconfirmed`."""

    volume: Volume
    kept_on: list[str]
    unconfirmed: list[str]

    def to_dict(self) -> dict[str, Any]:
        """Return the switch for `-o json`."""
        volume = self.volume
        return {"volume": volume.name, "claim": volume.claim, "keptOn": self.kept_on, "unconfirmed": self.unconfirmed}

    def lines(self) -> Iterator[str]:
        """Say where the replaced copy is, and how to get it back."""
        volume = self.volume
        yield f"claim {volume.claim} now uses the copy on {volume.node}"
        for node in self.kept_on:
            yield (
                f"  Its copy on {node} is kept as an orphan, at {volume.path}. To switch back, stop the claim's pods "
                f"and run `{self._undo_command(node)}`"
            )
        for node in self.unconfirmed:
            yield (
                f"  Nothing was erased on {node}, which cannot be searched now. When `steer volume list` shows its "
                f"copy, `{self._undo_command(node)}` switches back"
            )

    def _undo_command(self, node: str) -> str:
        return switch_command(PurePosixPath(self.volume.path).name, node, self.volume.claim)


async def volume_to_switch(
    client: AsyncClient, listing: Listing, selected: Volume, key: str, *, is_explicit: bool
) -> Volume | None:
    """Return the volume of the claim `key`, if adopting `selected` means a switch. Raises ApiError, VolumeError.

    A claim that works is only switched if the user has named both the claim and the node (`is_explicit`). Otherwise a
    command that is repeated would select the replaced copy, and switch back.
    """
    namespace, _, name = key.partition("/")
    claim = await or_none(client.get(CLAIMS, name, namespace))
    volume = _volume_of(listing, claim) if claim else None
    if claim is None or volume is None:
        return None
    if volume == selected:
        return volume if _is_switching(claim) else None
    if not can_switch(volume, selected):
        return None
    if is_explicit:
        return volume
    if _is_switching(claim):
        raise VolumeError(f"{key}: {annotations_of(claim)[HELD]}")
    is_stranded = volume.status == MISSING or HELD in annotations_of(claim)
    if is_stranded and any(copy.volume == selected for copy in competing_copies(listing, volume)):
        return volume
    advice = rescue_advice(replace(selected, claim=key), is_switchable=True)
    raise VolumeError(f"the claim {key} already has the volume {volume.name}, and {selected.node} has a copy. {advice}")


async def switch(client: AsyncClient, selected: Volume, key: str, progress: Progress) -> list[Switch]:
    """Switch the claim `key` and its companions to the node of `selected`. Raises ApiError, VolumeError."""
    node = await client.get(Node, selected.node)
    claims = await _claims_of_group(client, key)
    volume_names = {claim["spec"].get("volumeName") for claim in claims}
    await replacement.resume(client, lambda volume: volume["metadata"]["name"] in volume_names)
    listing = await list_volumes(client)
    group = _members(listing, claims, node.name)
    _check(group, key, node.name)
    warnings = list(_warnings(listing, group, node))
    keys = {member.volume.claim for member in group if member.copy or member.volume.node}
    fit = await (await NodeFinder.read(client, keys)).fit(keys)
    if warning := fit.warning(keys, node.name):
        warnings.append(warning)

    members = [member for member in group if member.copy or _is_switching(member.claim)]
    command = switch_command(selected.name, node.name, key)
    reason = f"{SWITCHING}, and may not match its pod's other claims. If that was interrupted, repeat it: `{command}`"
    await _hold_and_switch(client, members, reason, node, progress)
    for member in members:
        await _finish(client, member, progress)
    switches = _results(await list_volumes(client), members)
    for member in reversed(members):
        if refusal := decide(UseClaim(KubeObject.from_dict(await _set_hold(client, member.claim, None)))):
            warnings.append(refusal)
    for warning in warnings:
        progress.warn(warning)
    return switches


def _is_switching(claim: Document) -> bool:
    return annotations_of(claim).get(HELD, "").startswith(SWITCHING)


def _volume_of(listing: Listing, claim: Document) -> Volume | None:
    for volume in (*listing.volumes, *listing.elsewhere):
        is_named = volume.name == claim["spec"].get("volumeName")
        if is_named and volume.status != ORPHANED and not volume.trashed and belongs_to(volume.document, claim):
            return volume
    return None


def _copy_of(listing: Listing, volume: Volume, node: str) -> Volume | None:
    return next((copy for copy in listing.volumes if copy.node == node and can_switch(volume, copy)), None)


async def _claims_of_group(client: AsyncClient, key: str) -> list[Document]:
    """Return the named claim, followed by its companions and the claims that an interrupted run has held with it."""
    namespace, _, name = key.partition("/")
    named = await client.get(CLAIMS, name, namespace)
    claims = {claim["metadata"]["name"]: claim for claim in (await client.list(CLAIMS, namespace)).items}
    names = await companions.used_together(client, namespace, name, claims)
    if _is_switching(named):
        reason = annotations_of(named)[HELD]
        names |= {other for other, claim in claims.items() if annotations_of(claim).get(HELD) == reason}
    return [named, *(claims[other] for other in sorted(names - {name}))]


def _members(listing: Listing, claims: Sequence[Document], node: str) -> list[Member]:
    members = []
    for claim in claims:
        if volume := _volume_of(listing, claim):
            members.append(Member(claim, volume, _copy_of(listing, volume, node)))
    return members


def _check(group: Sequence[Member], key: str, node: str) -> None:
    """Raises VolumeError if the switch would leave a working application without a node that has all its claims."""
    named = next((member for member in group if member.volume.claim == key), None)
    if named is None or not (named.copy or (named.volume.node == node and _is_switching(named.claim))):
        raise VolumeError(f"the copies of claim {key} have just changed: see `steer volume list`")
    is_working = named.volume.status != MISSING and HELD not in annotations_of(named.claim)
    for member in group:
        volume = member.volume
        if member.copy and "deletionTimestamp" in member.claim["metadata"]:
            raise VolumeError(f"the claim {volume.claim} is being deleted. Repeat the command when it is gone")
        if member.copy or volume.node in ("", node) or volume.status == MISSING or not is_working:
            continue
        advice = "That volume is hand-made, so put it on that node yourself"
        if is_provisioned(volume.document) or inplace.is_in_place(volume.document):
            command = shell_command("steer volume move {} --to {}", volume.claim, node)
            advice = f"To use its present data with the copy of {key}, first run `{command}`"
        raise VolumeError(
            f"nothing was changed: pods use {key} together with the claim {volume.claim}, which is on {volume.node} "
            f"and has no copy on {node}. {advice}"
        )


def _warnings(listing: Listing, group: Sequence[Member], node: Node) -> Iterator[str]:
    """Yield what the user must know before the application starts again."""
    for member in group:
        volume = member.volume
        if member.copy:
            if relation_of(member.copy, volume) == Relation.OLDER:
                yield f"the copy of claim {volume.claim} on {node.name} is older than the one that it replaces"
            if backup_id := annotations_of(member.claim).get(SALVAGED_FROM):
                yield (
                    f"the claim {volume.claim} was salvaged from the damaged backup {backup_id}, and is not held after "
                    f"this switch. If its copy on {node.name} is from that salvage, it lacks files. Otherwise remove "
                    f"the claim's annotation {SALVAGED_FROM}"
                )
        elif volume.node not in ("", node.name):
            yield (
                f"the claim {volume.claim} has no copy on {node.name}, and stays on {volume.node}. A pod that also "
                f"uses {group[0].volume.claim} cannot start until both are on one node"
            )
        elif not _is_switching(member.claim):
            yield f"the claim {volume.claim} keeps its present data, which may not match {group[0].volume.claim}"
    keys = {member.volume.claim for member in group}
    namespace = group[0].claim["metadata"]["namespace"]
    for volume in listing.volumes:
        if volume.phase != "Bound" or volume.claim in keys or not volume.claim.startswith(f"{namespace}/"):
            continue
        if (copy := _copy_of(listing, volume, node.name)) and copy.claim == volume.claim:
            yield (
                f"{node.name} also has a copy of claim {volume.claim}, which was not switched. If it belongs to the "
                f"same application, run `{switch_command(copy.name, node.name, volume.claim)}` before you start that"
            )


async def _hold_and_switch(
    client: AsyncClient, members: Sequence[Member], reason: str, node: Node, progress: Progress
) -> None:
    """Hold all claims, and point their volumes to the node. A refusal leaves the claims as they were."""
    moves = [(member.volume, member.copy) for member in members if member.copy]
    for volume, _ in moves:
        if volume.status != MISSING:
            await usage.check_unused(client, volume)
    async with AsyncExitStack() as blocked:
        async with AsyncExitStack() as on_failure:
            for member in members:
                on_failure.push_async_callback(_restore_hold, client, member.claim)
                await _set_hold(client, member.claim, reason)
            for volume, _ in moves:
                await blocked.enter_async_context(rehoming.mounts_blocked(client, volume, node.name))
            on_failure.pop_all()
        for volume, copy in moves:
            layout = copy.document.get("layout", local.DIRECTORY)
            await rehoming.rehome(client, volume, node, rehoming.Stored(layout, copy.data_id), progress)


async def _finish(client: AsyncClient, member: Member, progress: Progress) -> None:
    """Do what an interrupted run has left undone, and wait until the claim is bound to its copy."""
    volume, metadata = member.volume, member.claim["metadata"]
    if member.copy is None:
        await client.patch(VOLUMES, volume.name, {"metadata": {"annotations": {local.MOVING_TO: None}}})
        await usage.reschedule_pods(client, volume, volume.node, progress)
    data_id = member.copy.data_id if member.copy else ""
    await datacheck.verify(client, metadata["namespace"], metadata["name"], data_id or volume.data_id)


def _results(listing: Listing, members: Sequence[Member]) -> list[Switch]:
    switches = []
    for member in members:
        if (volume := _volume_of(listing, member.claim)) is None:
            raise VolumeError(f"another command has just changed the volume of claim {member.volume.claim}")
        left_on = (
            [member.volume.node] if member.copy else annotations_of(volume.document).get(local.LEFT_ON, "").split()
        )
        orphans = {copy.node for copy in listing.volumes if (copy.status, copy.path) == (ORPHANED, volume.path)}
        unconfirmed = [node for node in left_on if node in listing.gaps or node not in listing.nodes]
        kept_on = [node for node in left_on if node in orphans]
        switches.append(Switch(volume, kept_on, [node for node in unconfirmed if node not in kept_on]))
    return switches


async def _set_hold(client: AsyncClient, claim: Document, reason: str | None) -> Document:
    metadata = claim["metadata"]
    patch = {"metadata": {"uid": metadata["uid"], "annotations": {HELD: reason}}}
    patched: Document = await client.patch(CLAIMS, metadata["name"], patch, metadata["namespace"])
    return patched


async def _restore_hold(client: AsyncClient, claim: Document) -> None:
    """Give a claim the hold that it had when it was read."""
    with suppress(ApiError):
        await _set_hold(client, claim, annotations_of(claim).get(HELD))
