"""Carries out the plan of an undo with ordinary writes, in the real cluster or in a simulation.

Objects are recreated first, and deleted last. The first write identifies the undo, and the others name it as their
cause. So an undo is a change like any other, and can be undone in turn.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Awaitable, Callable, Sequence
from itertools import groupby
from typing import Final

import msgspec

from steersman.document import Document
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_common.backups.savedobjects import dependents_first, owner_uids
from steersman_control.insight.undo.actors import undo_actor
from steersman_control.insight.undo.entry import Inverse

Write = Callable[[pb.BatchRequest], Awaitable[pb.BatchResponse]]
Replan = Callable[[], Awaitable[Sequence[Inverse]]]
Request = Callable[[Inverse], pb.BatchRequest.Write]

ATTEMPTS: Final = 20  # during a rollout, controllers write an object's status several times a second
DEFINITION_POLL_S: Final = 0.25  # the delay between attempts to create an object whose kind is not served yet
BATCH_WRITES: Final = 200
BATCH_BYTES: Final = 1 << 20
NOT_FINISHED: Final = "not undone, because another write failed"
_UID: Final = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
# Objects come before the objects that need them, and before the rules that could reject or modify them.
_CREATION_ORDER: Final = (
    ("Namespace", "CustomResourceDefinition"),
    ("PriorityClass", "RuntimeClass", "StorageClass", "PersistentVolume", "ServiceAccount", "Role", "ClusterRole"),
    ("Secret", "ConfigMap", "PersistentVolumeClaim", "Service", "NetworkPolicy", "RoleBinding", "ClusterRoleBinding"),
    ("Pod",),
    ("LimitRange",),
    ("ReplicaSet", "Deployment", "StatefulSet", "DaemonSet", "Job"),
    ("*",),
    ("ResourceQuota", "MutatingWebhookConfiguration", "ValidatingWebhookConfiguration"),
    ("MutatingAdmissionPolicyBinding", "ValidatingAdmissionPolicyBinding"),
)
_STAGES: Final = {kind: stage for stage, kinds in enumerate(_CREATION_ORDER) for kind in kinds}


class UndoWriter:
    """Writes one plan.

    Attributes:
        cause: the revision of the undo's first write; 0 until there is one.
        errors: by key, why an object was not undone.
    """

    def __init__(self, revision: int, plan: Sequence[Inverse], write: Write, replan: Replan, cause: int = 0) -> None:
        self.cause = cause
        self.errors: dict[str, str] = {}
        self._actor = undo_actor(revision)
        self._plan = plan
        self._write = write
        self._replan = replan
        # The new UID of each object to recreate, by its old UID. The value is "" until the object is recreated.
        self._new_uids = {entry.uid: "" for entry in plan if entry.step.action == "create"}

    async def run(self, *, keep_going: bool) -> None:
        """Write the entries without conflicts. Unless `keep_going` is set, stop after a stage in which a write fails."""
        plan = [entry for entry in self._plan if not entry.step.conflicts]
        owners = {entry.uid: owner_uids(entry.patch) for entry in plan if entry.patch and "metadata" in entry.patch}
        documents = [entry for entry in plan if entry.document is not None]
        documents.sort(key=lambda entry: (_stage(entry), dependents_first(entry.uid, owners)))
        stages: list[tuple[Request, list[Inverse]]] = [
            *((self._put, list(entries)) for _, entries in groupby(documents, _stage)),
            (self._patch, [entry for entry in plan if entry.patch is not None]),
            (self._delete, [entry for entry in plan if entry.step.action == "delete"]),
        ]
        for request, entries in stages:
            if self.errors and not keep_going:
                self.errors = {entry.key: NOT_FINISHED for entry in entries} | self.errors
            else:
                await self._write_stage(request, [entry for entry in entries if entry.key not in self.errors])

    async def _write_stage(self, request: Request, entries: Sequence[Inverse]) -> None:
        for _ in range(ATTEMPTS):
            reasons = await self._send(request, entries)
            if request != self._put or not (entries := await self._retries(entries, reasons)):
                return

    async def _retries(self, entries: Sequence[Inverse], reasons: dict[str, str]) -> list[Inverse]:
        """The failed creations and updates that can succeed in another attempt."""
        retries = []
        has_definitions = any(entry.step.object.kind == "CustomResourceDefinition" for entry in self._plan)
        replanned = {entry.key: entry for entry in await self._replan()} if "Conflict" in reasons.values() else {}
        for entry in entries:
            match reasons.get(entry.key), entry.step.action:
                case "AlreadyExists", "create" if entry.overwrites:
                    retries.append(entry.with_step(action="change"))
                case "NotFound", "create" if has_definitions:
                    retries.append(entry)
                case "Conflict", "change" if fresh := replanned.get(entry.key):
                    if fresh.document is not None and not fresh.step.conflicts:
                        retries.append(fresh)
        if retries and "NotFound" in reasons.values():
            await asyncio.sleep(DEFINITION_POLL_S)
        return retries

    async def _send(self, request: Request, entries: Sequence[Inverse]) -> dict[str, str]:
        """Write entries in batches. Return the reasons of the API's refusals, by key."""
        reasons: dict[str, str] = {}
        batch: list[tuple[Inverse, pb.BatchRequest.Write]] = []
        size = 0
        for entry in entries:
            try:
                batch.append((entry, request(entry)))
            except ApiError as error:
                self.errors[entry.key] = error.message
                continue
            size += batch[-1][1].ByteSize()
            # The first write is sent alone, because later writes name its revision as their cause.
            if not self.cause or len(batch) >= BATCH_WRITES or size >= BATCH_BYTES:
                reasons |= await self._commit(batch)
                batch, size = [], 0
        return reasons | await self._commit(batch) if batch else reasons

    async def _commit(self, batch: Sequence[tuple[Inverse, pb.BatchRequest.Write]]) -> dict[str, str]:
        response = await self._write(pb.BatchRequest(writes=[write for _, write in batch]))
        reasons = {}
        for (entry, write), result in zip(batch, response.results, strict=True):
            if not result.HasField("error"):
                self.errors.pop(entry.key, None)
                if entry.uid in self._new_uids:
                    self._new_uids[entry.uid] = result.response.object.uid
                if result.response.outcome != pb.WriteResponse.UNCHANGED:
                    self.cause = self.cause or result.response.object.revision
            elif not (write.HasField("delete") and result.error.reason == "NotFound"):
                self.errors[entry.key], reasons[entry.key] = result.error.message, result.error.reason
        return reasons

    def _put(self, entry: Inverse) -> pb.BatchRequest.Write:
        assert entry.document is not None
        document, options = entry.document, self._options()
        if owners := document["metadata"].get("ownerReferences"):
            metadata = document["metadata"] | {"ownerReferences": msgspec.Raw(self._with_new_uids(owners))}
            document = document | {"metadata": metadata}
        body = pb.Object(json=msgspec.json.encode(document))
        if entry.step.action == "create":
            namespace = entry.step.object.namespace
            return pb.BatchRequest.Write(create=pb.CreateRequest(object=body, namespace=namespace, options=options))
        return pb.BatchRequest.Write(update=pb.UpdateRequest(object=body, options=options))

    def _patch(self, entry: Inverse) -> pb.BatchRequest.Write:
        assert entry.patch is not None
        patch = self._with_new_uids(entry.patch | {"metadata": entry.patch.get("metadata", {}) | {"uid": entry.uid}})
        request = pb.PatchRequest(**_target(entry), format=pb.PatchRequest.MERGE, patch=patch, options=self._options())
        return pb.BatchRequest.Write(patch=request)

    def _delete(self, entry: Inverse) -> pb.BatchRequest.Write:
        request = pb.DeleteRequest(
            **_target(entry),
            preconditions=pb.Preconditions(uid=entry.uid),
            propagation=pb.DeleteRequest.BACKGROUND,  # by default, a Job's pods would keep running
            options=self._options(),
        )
        return pb.BatchRequest.Write(delete=request)

    def _with_new_uids(self, value: object) -> bytes:
        """Encode a value, and replace the old UIDs of recreated objects with their new UIDs.

        Raises ApiError if an owner could not be recreated, because the garbage collector would then delete the object.
        """

        def new_uid(match: re.Match[str]) -> str:
            if uid := self._new_uids.get(match[0], match[0]):
                return uid
            raise ApiError("Conflict", "it belongs to an object that could not be recreated")

        return _UID.sub(new_uid, msgspec.json.encode(value).decode()).encode()

    def _options(self) -> pb.WriteOptions:
        cause = pb.Cause(revision=self.cause, actor=self._actor)
        return pb.WriteOptions(field_validation=pb.WriteOptions.IGNORE, field_manager="steer", cause=cause)


def _stage(entry: Inverse) -> int:
    if entry.step.action != "create":
        return len(_CREATION_ORDER)
    return _STAGES.get(entry.step.object.kind, _STAGES["*"])


def _target(entry: Inverse) -> Document:
    reference = entry.step.object
    kind = pb.Type(api_version=reference.api_version, kind=reference.kind)
    return {"type": kind, "namespace": reference.namespace, "name": reference.name}
