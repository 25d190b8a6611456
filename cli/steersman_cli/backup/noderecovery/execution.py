"""Carries out the plan for a dead node. Every step can be interrupted and repeated.

A volume gets data only while it still belongs to the dead node, and then points to its new node in one step. So a repeat
cannot overwrite what an application has written since. Nothing is restored with `overwrite` either.

Before the first volume of a group moves, all get the annotation RECOVERY, from which a repeat takes the same backup.
They also get the problem DataMissing, which the user has confirmed for the node. If the node returns, it corrects that.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

import msgspec

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.types import Node
from steersman_cli.backup.claims import RESTORED_TO, VolumeRestorer
from steersman_cli.backup.noderecovery.planning import GroupPlan, Recovery, check_dead
from steersman_cli.backup.noderecovery.survey import RECOVERY, Claim, Marker, begun_with, claims_of, is_stuck
from steersman_cli.backup.restic import BackupError, ResticError
from steersman_cli.volumes import recovery as volumes
from steersman_cli.volumes import verification
from steersman_cli.volumes.recovery import VOLUMES, VolumeError
from steersman_cli.volumes.transfer import Progress
from steersman_common.nodes.recovery import recovering_message
from steersman_common.notfound import ignoring, or_none
from steersman_common.volumes import local
from steersman_common.volumes.data import data_id

ATTACHMENTS: Final = "storage.k8s.io/v1/VolumeAttachment"
READ_ATTEMPTS: Final = 3  # a prune that does not see our lock may repack the files that restic is reading


class Executor:
    """Carries out one recovery. A group that fails gets its `problems`, and the others continue."""

    def __init__(self, client: AsyncClient, recovery: Recovery, progress: Progress) -> None:
        self._client = client
        self._recovery = recovery
        self._node = recovery.node
        self._progress = progress

    async def run(self) -> None:
        """Raises ApiError, or BackupError if the node has returned before anything was changed."""
        await self._check_dead()
        await self._release_pods()
        for attachment in self._recovery.attachments():
            self._progress.begin(f"detaching {attachment['metadata']['name']} from {self._node}")
            with ignoring("NotFound", "Conflict"):
                await self._client.delete(
                    ATTACHMENTS, attachment["metadata"]["name"], uid=attachment["metadata"]["uid"]
                )
        for plan in self._recovery.groups:
            if not plan.problems:
                try:
                    await self._recover(plan)
                except (ApiError, BackupError, VolumeError, OSError) as error:
                    plan.block(str(error))

    async def _check_dead(self) -> None:
        check_dead(await or_none(self._client.get(Node, self._node)))

    async def _release_pods(self, claims: set[str] | None = None) -> None:
        """Delete the node's pods, or those with one of these claims, without waiting for the node."""
        blocked = self._recovery.blocked_claims
        for pod in (await self._client.list("v1/Pod", "", fields=f"spec.nodeName={self._node}")).items:
            used, metadata = claims_of(pod), pod["metadata"]
            if is_stuck(pod, self._node) and not used & blocked and (claims is None or used & claims):
                self._progress.begin(f"deleting the pod {metadata['namespace']}/{metadata['name']} from {self._node}")
                with ignoring("NotFound", "Conflict"):
                    await self._client.delete(
                        "v1/Pod", metadata["name"], metadata["namespace"], uid=metadata["uid"], grace=0
                    )

    async def _recover(self, plan: GroupPlan) -> None:
        await self._check_dead()
        claims = [claim for claim in plan.group.claims if not claim.is_unpinned]
        backup = plan.backup.manifest.id if plan.backup else begun_with(plan.group)
        marker = Marker(self._node, backup, tuple(claim.key for claim in claims))
        waiting = [claim for claim in claims if not claim.moved_to]
        for claim in waiting:
            await self._mark_missing(claim, marker)
        for claim in waiting:
            try:
                await self._move(plan, claim)
            except BaseException:
                moved = waiting[: waiting.index(claim)]
                plan.group.claims = [replace(c, moved_to=plan.node) if c in moved else c for c in plan.group.claims]
                raise
        # A pod that tolerates all taints was scheduled to the dead node again.
        await self._release_pods(set(marker.group))
        for claim in claims:
            volume = await self._client.get(VOLUMES, claim.volume["metadata"]["name"])
            namespace, _, name = claim.key.partition("/")
            await verification.verify(self._client, namespace, name, data_id(volume))
        for claim in claims:
            annotations = {RECOVERY: _encoded(Marker(self._node, backup)), RESTORED_TO: None}
            await self._client.patch(
                VOLUMES, claim.volume["metadata"]["name"], {"metadata": {"annotations": annotations}}
            )

    async def _mark_missing(self, claim: Claim, marker: Marker) -> None:
        annotations = {
            RECOVERY: _encoded(marker),
            local.PROBLEM: local.DATA_MISSING,
            local.PROBLEM_MESSAGE: recovering_message(self._node),
            local.PROBLEM_REASON: None,
        }
        metadata = {"uid": claim.volume["metadata"]["uid"], "annotations": annotations}
        await self._client.patch(VOLUMES, claim.volume["metadata"]["name"], {"metadata": metadata})

    async def _move(self, plan: GroupPlan, claim: Claim) -> None:
        if claim.key in plan.empty:
            self._progress.begin(f"creating an empty volume for claim {claim.key} on {plan.node}")
            await volumes.recreate_on(self._client, await self._unmoved(claim), await self._client.get(Node, plan.node))
            return
        assert plan.backup is not None
        restorer = VolumeRestorer(self._client, plan.backup, self._progress, target=plan.node, renames_orphan=True)
        for attempt in range(1, READ_ATTEMPTS + 1):
            try:
                await restorer.into_volume(plan.copies[claim.key], await self._unmoved(claim))
            except ResticError as error:
                if attempt == READ_ATTEMPTS:
                    raise
                self._progress.warn(f"{error}. Trying again")
            else:
                return

    async def _unmoved(self, claim: Claim) -> Document:
        """Read a claim's volume. A volume that has moved has another UID. Raises ApiError, VolumeError."""
        volume: Document = await self._client.get(VOLUMES, claim.volume["metadata"]["name"])
        if volume["metadata"]["uid"] != claim.volume["metadata"]["uid"]:
            raise VolumeError("another command has just moved its volume")
        return volume


def _encoded(marker: Marker) -> str:
    return msgspec.json.encode(marker).decode()
