"""Carries out the plan for a dead node. Every step can be interrupted and repeated.

A group is switched like the claims of a restore with `overwrite`: all its data is unpacked on the new node first. Until
then nothing has changed, so a damaged copy can be passed over, and the pods continue if the node returns. Then the
claims are held (`switching`), and the node is checked for the last time. From there on, the group is finished even if
the node returns.

A volume gets data only while it still belongs to the dead node, and then points to its new node in one step. So a repeat
cannot overwrite what an application has written since. Before the first volume of a group moves, all get the annotation
RECOVERY, from which a repeat takes the same backup, and learns what each volume has lost.
"""

from __future__ import annotations

from contextlib import AsyncExitStack, suppress
from dataclasses import replace
from typing import Final

import msgspec

from steersman.client import AsyncClient
from steersman.clock import Clock
from steersman.errors import ApiError
from steersman.types import Node
from steersman.v1 import cluster_pb2 as pb
from steersman_common.notfound import ignoring, or_none
from steersman_common.volumes.data import State, data_id, volume_state
from steersman_storage.backup.contents.catalog import DamagedError
from steersman_storage.backup.noderecovery import liveness
from steersman_storage.backup.noderecovery.datachoice import choose_data
from steersman_storage.backup.noderecovery.plans import GroupPlan, Recovery, rounded_up_now
from steersman_storage.backup.noderecovery.repository import Repository
from steersman_storage.backup.noderecovery.survey import (
    RECOVERY,
    Claim,
    Marker,
    begun_with,
    is_stuck,
    marker_of,
)
from steersman_storage.backup.repository.restic import BackupError, ResticError
from steersman_storage.backup.restoring import switching
from steersman_storage.backup.restoring.claimrestore import ClaimRestorer
from steersman_storage.backup.restoring.restoreplan import RESTORED_TO, RestoreOptions
from steersman_storage.backup.restoring.restoresource import Source
from steersman_storage.volumes import datacheck
from steersman_storage.volumes.companions import claims_of
from steersman_storage.volumes.orphaned import VOLUMES, VolumeError
from steersman_storage.volumes.rehoming import Promote, StartEmpty
from steersman_storage.volumes.transfer import Progress

ATTACHMENTS: Final = "storage.k8s.io/v1/VolumeAttachment"
READ_ATTEMPTS: Final = 3  # a prune that does not see our lock may repack the files that restic is reading


class Executor:
    """Carries out one recovery. A group that fails gets its `problems`, and the others continue."""

    def __init__(
        self,
        client: AsyncClient,
        recovery: Recovery,
        repository: Repository,
        request: pb.RecoverNodeRequest,
        progress: Progress,
        clock: Clock,
    ) -> None:
        self._client = client
        self._recovery = recovery
        self._repository = repository
        self._request = request
        self._node = recovery.node
        self._progress = progress
        self._clock = clock
        # The claims whose pods must stay on the node until their group is switched.
        self._staying = {claim.key for plan in recovery.groups for claim in plan.group.claims}
        self._detached: set[str] = set()

    async def run(self) -> None:
        """Raises ApiError, or BackupError if the node has returned before anything was changed."""
        if not self._recovery.is_running:
            await self._check_dead()
            await self._release_pods()
        for plan in self._recovery.groups:
            if not plan.problems:
                try:
                    await self._recover(plan)
                except (ApiError, BackupError, VolumeError, OSError) as error:
                    plan.block(str(error))

    async def _check_dead(self) -> None:
        node = await or_none(self._client.get(Node, self._node))
        if sign := liveness.sign_of_life(node):
            raise BackupError(liveness.refusal(self._node, sign))

    async def _check_still_lost(self, plan: GroupPlan) -> None:
        """Raise BackupError if a group's data is available again, and no claim has been switched yet."""
        if plan.group.must_finish:
            return
        if not self._recovery.is_running:
            await self._check_dead()
            return
        for claim in plan.waiting:
            if volume_state(await self._client.get(VOLUMES, claim.volume["metadata"]["name"])) != State.LOST:
                raise BackupError(f"{self._node} has found the data of {claim.key} again, so the claim stays there")

    async def _release_pods(self, claims: set[str] | None = None) -> None:
        """Delete the node's pods, or those with one of these claims, without waiting for the node."""
        for pod in (await self._client.list("v1/Pod", "", fields=f"spec.nodeName={self._node}")).items:
            used, metadata = claims_of(pod), pod["metadata"]
            if is_stuck(pod, self._node) and not used & self._staying and (claims is None or used & claims):
                self._progress.begin(f"deleting the pod {metadata['namespace']}/{metadata['name']} from {self._node}")
                with ignoring("NotFound", "Conflict"):
                    await self._client.delete(
                        "v1/Pod", metadata["name"], metadata["namespace"], uid=metadata["uid"], grace=0
                    )
        for attachment in self._recovery.attachments(self._staying):
            metadata = attachment["metadata"]
            if metadata["uid"] not in self._detached:
                self._progress.begin(f"detaching {metadata['name']} from {self._node}")
                with ignoring("NotFound", "Conflict"):
                    await self._client.delete(ATTACHMENTS, metadata["name"], uid=metadata["uid"])
                self._detached.add(metadata["uid"])

    async def _recover(self, plan: GroupPlan) -> None:
        claims = [claim for claim in plan.group.claims if not claim.is_unpinned]
        keys = plan.group.keys
        await self._check_still_lost(plan)
        async with AsyncExitStack() as stack:
            restorer = await self._unpack(plan, stack)
            if plan.problems:
                return
            backup = plan.backup.manifest.id if plan.backup else begun_with(plan.group)
            async with switching.holding(self._client, [claim.volume for claim in claims], backup, self._node):
                await self._check_still_lost(plan)  # a node or disk that returns after this sees the hold
                plan.switched_at = switched_at = rounded_up_now(self._clock)
                group = tuple(claim.key for claim in claims)
                for claim in claims:
                    if not claim.moved_to:
                        await self._mark(claim, Marker(self._node, backup, group, plan.loss_of(claim, switched_at)))
                self._staying -= keys
                await self._release_pods(keys)
            try:
                await self._switch(plan, restorer)
            except BaseException:
                await self._release_if_unchanged(plan)
                raise
        # A pod that tolerates all taints, or whose node has returned, was scheduled there again.
        await self._release_pods(keys)
        for claim in claims:
            volume = await self._client.get(VOLUMES, claim.volume["metadata"]["name"])
            namespace, _, name = claim.key.partition("/")
            await datacheck.verify(self._client, namespace, name, data_id(volume))
        for claim in claims:
            await switching.release(self._client, claim.volume)
        for claim in claims:
            own_backup = marker_of(claim.volume).backup if claim.moved_to else backup
            marker = Marker(self._node, own_backup, loss=plan.loss_of(claim, switched_at))
            annotations = {RECOVERY: _encoded(marker), RESTORED_TO: None}
            await self._client.patch(
                VOLUMES, claim.volume["metadata"]["name"], {"metadata": {"annotations": annotations}}
            )

    async def _unpack(self, plan: GroupPlan, stack: AsyncExitStack) -> ClaimRestorer | None:
        """Unpack a group's copies on its new node. If one is damaged, choose again, which can block the plan."""
        attempts = 0
        while plan.backup is not None and not plan.problems:
            restorer = ClaimRestorer(
                self._client, self._progress, RestoreOptions(target=plan.node, lost_node=self._node)
            )
            targets = [(_source(plan, claim), claim.volume) for claim in plan.waiting if claim.key in plan.copies]
            try:
                await stack.enter_async_context(restorer.prepared(targets))
            except DamagedError as error:
                self._repository.pass_over(error)
                other = await choose_data(
                    plan.group,
                    self._repository,
                    self._request,
                    plan.promotion,
                    has_returned=self._recovery.is_running and plan.group.must_finish,
                )
                plan.backup, plan.copies, plan.problems = other.backup, other.copies, other.problems
                plan.diverged = other.diverged
                for warning in other.warnings:
                    self._progress.warn(warning)
            except ResticError as error:
                attempts += 1
                if attempts == READ_ATTEMPTS:
                    raise
                self._progress.warn(f"{error}. Trying again")
            else:
                return restorer
        return None

    async def _mark(self, claim: Claim, marker: Marker) -> None:
        metadata = {"uid": claim.volume["metadata"]["uid"], "annotations": {RECOVERY: _encoded(marker)}}
        await self._client.patch(VOLUMES, claim.volume["metadata"]["name"], {"metadata": metadata})

    async def _switch(self, plan: GroupPlan, restorer: ClaimRestorer | None) -> None:
        """Put a group's data in place on its new node, and then point each volume to it."""
        if restorer is not None:
            restorer.executor.swap()
            await restorer.executor.swapped()
        waiting = [claim for claim in plan.waiting if not claim.is_unpinned]
        for index, claim in enumerate(waiting):
            try:
                if restorer is not None and claim.key in plan.copies:
                    await restorer.into_volume(_source(plan, claim), claim.volume)
                elif plan.promotion is not None and claim.key == plan.promotion.claim:
                    self._progress.begin(f"promoting the failover copy of claim {claim.key} on {plan.node}")
                    node, epoch = await self._client.get(Node, plan.node), plan.promotion.copy.epoch
                    await switching.leave_lost_node(self._client, claim.volume, node, Promote(epoch))
                else:
                    assert claim.key in plan.empty
                    self._progress.begin(f"creating an empty volume for claim {claim.key} on {plan.node}")
                    node = await self._client.get(Node, plan.node)
                    await switching.leave_lost_node(self._client, claim.volume, node, StartEmpty())
            except BaseException:
                moved = waiting[:index]
                plan.group.claims = [replace(c, moved_to=plan.node) if c in moved else c for c in plan.group.claims]
                raise

    async def _release_if_unchanged(self, plan: GroupPlan) -> None:
        """After a failure that has switched nothing, let a group's pods continue if their node returns."""
        with suppress(ApiError):  # the hold then stays, and its message says what to do
            for claim in plan.group.claims:
                current = await self._client.get(VOLUMES, claim.volume["metadata"]["name"])
                if claim.moved_to or current["metadata"]["uid"] != claim.volume["metadata"]["uid"]:
                    return
            for claim in plan.group.claims:
                await switching.release(self._client, claim.volume)


def _source(plan: GroupPlan, claim: Claim) -> Source:
    assert plan.backup is not None
    return Source(plan.backup, plan.copies[claim.key])


def _encoded(marker: Marker) -> str:
    return msgspec.json.encode(marker).decode()
