"""Carries out a migration plan: stops the source cluster's workloads, copies all data, and only then creates workloads.

As in a restore, a claim names a PersistentVolume that is created only when the data is on the node. Once that volume
exists, pods may have written to it, so the migration never writes to it again. The first failure ends the run.

A namespace that was migrated completely is only verified: the run fails if a claim has lost its data, or if the
source's files have changed. In any other namespace, each run creates the missing objects.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing, contextmanager
from dataclasses import replace
from typing import Final

from steersman._mergepatch import merge_patch
from steersman.client import AsyncClient
from steersman.clock import SystemClock, SystemEntropy
from steersman.document import Document, annotations_of
from steersman.errors import ApiError
from steersman.types import Node
from steersman_cli.migration import planner, reader, selection, stopping
from steersman_cli.migration.inventory import CLAIM, Inventory, labels_of, name, namespace, title, uid
from steersman_cli.migration.plan import COMPLETED, DATA_NODE, EXCLUDED, MIGRATED_FROM, Copy, Level, Plan
from steersman_cli.migration.reader import Contents, Reader
from steersman_cli.migration.source import MigrationError, Source
from steersman_common.notfound import or_none
from steersman_common.text.shell import shell_command
from steersman_common.volumes import data as volumedata
from steersman_common.volumes import local
from steersman_common.volumes.builder import build_volume, request_of
from steersman_common.volumes.local import FINGERPRINT
from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.backup.restoring.writer import ObjectWriter
from steersman_storage.volumes import datacheck, transfer
from steersman_storage.volumes.orphaned import CLAIMS, VOLUMES, VolumeError
from steersman_storage.volumes.transfer import Progress, format_size

BYTES_PER_INODE: Final = 4096  # in a disk image
POLL_S: Final = 1.0


@contextmanager
def _about(document: Document) -> Iterator[None]:
    """Prefix the errors of the block with an object's name, and raise them as MigrationError."""
    try:
        yield
    except (ApiError, BackupError, MigrationError, VolumeError) as error:
        raise MigrationError(f"{title(document)}: {error}") from None


class Migrator:
    """Runs one plan. `image` is for the reader pods. Its methods raise ApiError and MigrationError."""

    def __init__(self, client: AsyncClient, source: Source, plan: Plan, image: str, progress: Progress) -> None:
        self._client, self._source, self._plan, self._image, self._progress = client, source, plan, image, progress
        self._writer = ObjectWriter(client, progress.warn)

    async def preflight(self) -> None:
        """Check that the reader pods work and that the nodes here have the storage, while the applications still run."""
        plan = self._plan
        await reader.delete_readers(self._source, plan.namespaces)
        for entry in plan.copies:
            claim, users = entry.claim, plan.source.users_of(entry.claim)
            self._progress.begin(f"trying the pod that will read {title(claim)}")
            # With SELinux, a second mount relabels the files, which locks out the running pod.
            mounts = not users or (entry.is_done and "ReadWriteOncePod" not in claim["spec"]["accessModes"])
            node = _reader_node(entry, plan.source)
            with _about(claim):
                if not entry.is_done:
                    target = await self._client.get(Node, entry.node)
                    trial = _volume_for(entry, claim, f"pvc-{SystemEntropy().uid()}", target)
                    await transfer.check_destination(self._client, target.name, trial)
                async with reader.running(
                    self._source, reader.reader_pod(plan.source, claim, self._image, node, mounts=mounts)
                ) as pod:
                    await pod.check_tools()
                    if entry.is_done and mounts:
                        await self._is_copied(await self._claim(entry), await pod.measure())
                if entry.pinned_to:  # once the claim's pods have stopped, nothing else records which node has the data
                    await self._source.patch(claim, {"metadata": {"annotations": {DATA_NODE: entry.pinned_to}}})

    async def run(self) -> None:
        plan = self._plan
        await self._writer.write_all(plan.stages()[0], {}, _about)
        await stopping.stop(self._source, plan.workloads, self._progress)
        for entry in plan.copies:
            with _about(entry.claim):
                await self._copy(entry)
        await reader.delete_readers(self._source, plan.namespaces)
        final = await self._final_plan()
        self._progress.begin(f"creating {len(final.objects)} objects")
        for documents in final.stages():
            await self._writer.write_all(documents, final.objects, _about, with_status=True)
        unfinished = {finding.subject.partition("/")[0] for finding in plan.at(Level.PROBLEM)}
        record = {COMPLETED: plan.source.cluster_uid, EXCLUDED: "\n".join(plan.options.exclude) or None}
        if unfinished <= set(plan.namespaces):  # a problem outside the migrated namespaces may affect all of them
            for chosen in sorted(set(plan.namespaces) - unfinished):
                await self._client.patch("namespaces", chosen, {"metadata": {"annotations": record}})

    async def _final_plan(self) -> Plan:
        """Plan again, because the applications may have changed their objects before they stopped."""
        plan, current = self._plan, await self._source.read(self._progress.warn)
        stopping.check_stopped(current, plan.workloads)
        final = await planner.make_plan(self._client, current, replace(plan.options, namespaces=tuple(plan.namespaces)))
        accepted = {finding.subject for finding in plan.at(Level.PROBLEM)}
        changed = [
            *(finding.subject for finding in final.at(Level.BLOCKER)),
            *(finding.subject for finding in final.at(Level.PROBLEM) if finding.subject not in accepted),
            *(title(entry.claim) for entry in final.copies if not entry.is_done or current.writers_of(entry.claim)),
            *(
                title(workload)
                for workload in final.workloads
                if not stopping.is_stopped(current.by_uid[uid(workload)])
            ),
        ]
        if changed:
            raise MigrationError(f"{changed[0]} has changed since the plan was made")
        for document in list(final.objects.values()):
            if title(document) in accepted and uid(document) not in plan.objects:
                final.drop(Level.PROBLEM, document, "refused in the rehearsal")
        return final

    async def _claim(self, entry: Copy) -> Document:
        """Create a claim that waits for its data, unless an earlier run has."""
        if await self._writer.current(entry.claim) is None:
            reservation = {
                "metadata": {"annotations": {DATA_NODE: entry.node}},
                "spec": {"volumeName": f"pvc-{SystemEntropy().uid()}"},
            }
            await self._writer.create(merge_patch(entry.claim, reservation))
        claim: Document = await self._client.get(CLAIMS, name(entry.claim), namespace(entry.claim))
        if annotations_of(claim).get(MIGRATED_FROM) != self._plan.source.cluster_uid or DATA_NODE not in annotations_of(
            claim
        ):
            raise MigrationError("the claim here was not created for this data: delete it, or keep it with --exclude")
        return claim

    async def _is_copied(self, claim: Document, contents: Contents) -> bool:
        """Whether an earlier run has copied the data. Raises MigrationError if that copy is outdated or lost."""
        volume = await or_none(self._client.get(VOLUMES, claim["spec"]["volumeName"]))
        if volume is None and claim["status"]["phase"] != "Pending":
            raise MigrationError("the claim here has lost its volume: see `steer volume list`")
        if volume is not None and annotations_of(volume).get(FINGERPRINT) != contents.fingerprint:
            raise MigrationError(
                "the source's files have changed since they were copied, and the copy is never overwritten. To keep the "
                f"copy, add --exclude {title(claim)}. To discard it with any changes made here, run "
                f"`{shell_command('steer delete pvc {}', name(claim), namespace=namespace(claim))}`"
            )
        return volume is not None

    async def _copy(self, entry: Copy) -> None:
        self._progress.begin(f"measuring {title(entry.claim)}")
        node = _reader_node(entry, Inventory(await self._source.get("pods")))
        async with reader.running(
            self._source, reader.reader_pod(self._plan.source, entry.claim, self._image, node)
        ) as pod:
            await self._check_no_writer(entry.claim)
            contents, claim = await pod.measure(), await self._claim(entry)
            if contents.files == 1:
                self._progress.warn(f"{title(claim)} is empty in the source")
            if await self._is_copied(claim, contents):
                self._progress.begin(f"{title(claim)} was already copied")
            else:
                await self._transfer(entry, claim, pod, contents)
        await self._verify(entry.claim)

    async def _verify(self, original: Document) -> Document:
        """Check that the claim here has the data of the source's claim, and return its volume."""
        claim, volume = await datacheck.claim_and_volume(self._client, namespace(original), name(original))
        if claim is None or volume is None or volumedata.claim_state(claim, volume) == volumedata.State.LOST:
            problem = "the claim here has no data"
        # File servers' volumes and the copies of version 0.4.0 have no recorded ID.
        elif annotations_of(volume).get(volumedata.DATA_ID, uid(original)) != uid(original):
            problem = "the claim here has other data than the source's"
        else:
            await datacheck.verify(self._client, namespace(claim), name(claim), volumedata.data_id(volume))
            return volume
        delete = shell_command("steer delete pvc {}", name(original), namespace=namespace(original))
        raise MigrationError(
            f"{problem}. To copy the data again, run `{delete}` and repeat the migration. To leave the claim as it is, "
            f"add --exclude {title(original)}"
        )

    async def verify_completed(self) -> None:
        """Check that the namespaces of earlier runs have their data, and that the source has no newer data."""
        plan = self._plan
        for original in (claim for chosen in plan.completed for claim in selection.claims_with_data(plan, chosen)):
            with _about(original):
                volume = await self._verify(original)
                if FINGERPRINT in annotations_of(volume):
                    await self._compare(original)
                elif volumedata.is_provisioned(volume):  # both clusters use the same files of a file server
                    self._progress.warn(
                        f"{title(original)} cannot be compared with the source, which may have newer data: its volume "
                        "here does not record what was copied"
                    )

    async def _compare(self, original: Document) -> None:
        """Raise MigrationError unless a claim's files in the source are still those that were copied."""
        plan = self._plan
        self._progress.begin(f"comparing {title(original)} with the source")
        await self._check_no_writer(original)
        users = plan.source.users_of(original)
        if users and "ReadWriteOncePod" in original["spec"]["accessModes"]:
            raise MigrationError(
                f"the source may have newer data, and cannot be read while {title(users[0])} mounts it "
                f"(ReadWriteOncePod). Stop that pod, or add --exclude {title(original)}"
            )
        # A volume that is in use may not attach to a second node.
        node = annotations_of(original).get(DATA_NODE) or next((pod["spec"]["nodeName"] for pod in users), "")
        async with reader.running(self._source, reader.reader_pod(plan.source, original, self._image, node)) as pod:
            await self._is_copied(plan.target.find(CLAIM, name(original), namespace(original)), await pod.measure())

    async def _check_no_writer(self, claim: Document) -> None:
        if writers := Inventory(await self._source.get("pods")).writers_of(claim):
            raise MigrationError(f"{title(writers[0])} writes to it in the source. Pause whatever starts that pod")

    async def _transfer(self, entry: Copy, claim: Document, pod: Reader, contents: Contents) -> None:
        progress, node = self._progress, await self._client.get(Node, annotations_of(claim)[DATA_NODE])
        volume = _volume_for(entry, claim, claim["spec"]["volumeName"], node)
        if enlarged := entry.enlarged_for(max(contents.size, contents.files * BYTES_PER_INODE)):
            volume["spec"]["capacity"] = {"storage": enlarged}
            progress.warn(f"{title(claim)} gets {enlarged} instead of {entry.capacity}, so that its data fits")
        await self._client.create(volume, dry_run=True)

        async def consistent_archive() -> AsyncGenerator[bytes, None]:
            async with aclosing(pod.archive(lambda line: progress.warn(f"{title(claim)}: {line}"))) as archive:
                async for chunk in archive:
                    yield chunk
            await self._check_no_writer(claim)
            if (await pod.measure()).fingerprint != contents.fingerprint:
                raise MigrationError("its files changed during the copy. Stop the program that writes to them")

        progress.begin(f"copying {title(claim)} to {node.name}: {format_size(contents.size)}", contents.size)
        async with aclosing(consistent_archive()) as chunks:
            # The claim was never bound, so any data under its volume's random name is from an interrupted run.
            layout = await transfer.import_volume(self._client, node.name, volume, chunks, progress, overwrite=True)
        volume["metadata"]["annotations"] |= {
            local.LAYOUT: layout,
            FINGERPRINT: contents.fingerprint,
            volumedata.DATA_ID: uid(entry.claim),
        }
        await self._client.create(volume)
        progress.begin(f"copied {contents.files - 1} files and directories, and verified the checksum")

    async def wait_until_ready(self, timeout_s: float) -> list[Document]:
        """Wait for the migrated workloads, and return those that are still not ready."""
        clock, reported = SystemClock(), 0
        deadline, namespaces = clock.monotonic() + timeout_s, {*self._plan.namespaces, *self._plan.completed}
        known_problems = {finding.subject for finding in self._plan.at(Level.PROBLEM)}
        while True:
            unready = [
                workload
                for kind in ("Deployment", "StatefulSet", "DaemonSet")
                for workload in (await self._client.list(f"apps/v1/{kind}", "")).items
                if namespace(workload) in namespaces and MIGRATED_FROM in annotations_of(workload)
                if title(workload) not in known_problems and not _is_ready(workload)
            ]
            if not unready or clock.monotonic() >= deadline:
                return unready
            if len(unready) != reported:
                reported = len(unready)
                self._progress.begin(f"waiting for {title(unready[0])} to be ready ({reported} left)")
            await asyncio.sleep(POLL_S)


def _volume_for(entry: Copy, claim: Document, volume_name: str, node: Node) -> Document:
    volume = build_volume(volume_name, request_of(claim, entry.capacity), entry.settings, node)
    volume["metadata"]["labels"] = labels_of(entry.volume)
    return volume


def _reader_node(entry: Copy, source: Inventory) -> str:
    """The node on which a claim must be read, or "". A volume that is in use may not attach to a second node."""
    return entry.pinned_to or next((pod["spec"]["nodeName"] for pod in source.users_of(entry.claim)), "")


def _is_ready(workload: Document) -> bool:
    status = workload.get("status", {})
    desired = workload["spec"].get("replicas", status.get("desiredNumberScheduled", 0))
    return "observedGeneration" in status and status.get("readyReplicas", status.get("numberReady", 0)) >= desired
