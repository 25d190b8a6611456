"""Computes the inverse of a change: deleted objects are recreated, fields reverted, and created objects deleted.

A plan contains only the writes that are still missing, so planning again continues an interrupted undo.

Dependents are recreated before their owners, or a controller would create empty replacements first. Their owner
references follow in a patch, when the owners' new UIDs are known. A custom resource is created with its status, so its
operator never sees it without one.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, Final

import msgspec

from steersman.document import Document
from steersman.undoing import Step
from steersman_common import scaledtozero
from steersman_common.backups.savedobjects import first_version, has_operator_status, with_saved_status
from steersman_common.managers import git_manager_of
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_common.text.shell import shell_command
from steersman_control.insight import helmreleases
from steersman_control.insight.changes import Change
from steersman_control.insight.undo import fields, statuses
from steersman_control.insight.undo.actors import change_undone_by
from steersman_control.insight.undo.cascade import cascade, lost_owners
from steersman_control.insight.undo.entry import Inverse
from steersman_control.insight.undo.timeline import (
    CLAIMS,
    JOBS,
    LEASES,
    VOLUMES,
    Timeline,
    Version,
    is_terminating,
    owners_of,
    timeline_of,
    versions_of,
)
from steersman_control.insight.why.clues.story import is_person
from steersman_control.insight.why.cluster.view import View
from steersman_control.registry import copy
from steersman_control.registry.deletion import FOREGROUND, ORPHAN

TRASH: Final = "trashedvolumes.storage.steersman.io"
MAX_CONFLICTS: Final = 3  # the most conflicting writes that are reported for one object


def inverse(view: View, change: Change, attempt: Change | None = None) -> list[Inverse]:
    """The inverse of a change. `attempt` is an earlier undo of it that was interrupted."""
    return _Planner(view, change, attempt).plan()


def entry_for(timeline: Timeline, action: str, **values: Any) -> Inverse:
    """An entry without writes."""
    return Inverse(timeline.key, Step(object=timeline.reference, action=action, **values))


class _Planner:
    """Plans the undo of one change, from the writes that the change made to each object."""

    def __init__(self, view: View, change: Change, attempt: Change | None) -> None:
        self._view = view
        self._change = change
        self._attempted = {write.revision for write in attempt.writes} if attempt else set()
        self._objects: dict[str, tuple[Timeline, list[Version]]] = {}
        keys = {write.revision: write.keys for write in change.writes}
        for timeline, version in (*versions_of(view, change.writes), *cascade(view, change)):
            if not _is_incidental(timeline, version, keys.get(version.revision, ())):
                self._objects.setdefault(timeline.key, (timeline, []))[1].append(version)

    def plan(self) -> list[Inverse]:
        entries = (self._of_object(timeline, writes) for timeline, writes in self._objects.values())
        plan = [self._with_git_warning(_sparing_release(entry)) for entry in entries if entry is not None]
        earlier = self._change.writes[0].cause.revision
        if plan and 0 < earlier < self._change.revision and self._view.written(earlier) is None:
            plan[0] = plan[0].with_step(conflicts=("the beginning of its change is no longer in the history",))
        deletions = [entry for entry in reversed(plan) if entry.step.action == "delete"]
        return [entry for entry in plan if entry.step.action != "delete"] + deletions

    def _with_git_warning(self, entry: Inverse) -> Inverse:
        """Warn if a tool syncs the object from Git, because that tool will revert the undo."""
        timeline, writes = self._objects[entry.key]
        document = timeline.now or writes[0].before
        manager = git_manager_of(document) if document and entry.is_due else None
        return entry.with_step(warnings=(*entry.step.warnings, manager.warning)) if manager else entry

    def _of_object(self, timeline: Timeline, writes: list[Version]) -> Inverse | None:
        """Choose whether to delete, revert or recreate an object. `writes` are the change's writes to that object."""
        writes.sort(key=lambda write: write.revision)
        before = writes[0].before
        if writes[0].creates:
            return self._delete(timeline, writes)
        if before is None:
            return entry_for(timeline, "change", conflicts=("its previous state is no longer in the history",))
        if not any(write.starts_deletion or write.after is None for write in writes):
            return self._revert(timeline, writes)
        if replacement := next((write for write in writes if write.creates), None):
            if timeline.resource.qualified == CLAIMS:
                reason = "the change replaced it with a new claim. Look for the old data in `steer volume list`"
                return entry_for(timeline, "change", conflicts=(reason,))
            later = [write for write in writes if write.revision > replacement.revision]
            return self._revert(timeline, [Version(replacement.write, writes[0].previous_write), *later])
        return None if timeline.is_generated(before) else self._recreate(timeline, before, writes[0].revision)

    def _delete(self, timeline: Timeline, writes: Sequence[Version]) -> Inverse:
        """Delete a created object, unless later edits would be lost."""
        now, resource = timeline.now, timeline.resource
        if now is None or is_terminating(now):
            return entry_for(timeline, "none")
        own_revisions = {write.revision for write in writes}
        edits = [edit for edit in timeline.edits_after(writes[0].revision) if edit.revision not in own_revisions]
        if (
            timeline.creation is not None
            and timeline.creation.revision not in own_revisions
            and not timeline.is_restored
        ):
            if not is_person(timeline.creation.actor):
                return entry_for(timeline, "none")
            return entry_for(timeline, "delete", conflicts=(timeline.creation.blame(),))
        edits = [edit for edit in edits if edit.before and edit.after]
        paths = fields.changed_paths(resource, writes[0].after, now)
        blamed = {edit.blame() for path in paths if (edit := fields.last_writer(resource, path, edits))}
        entry = entry_for(timeline, "delete", conflicts=tuple(sorted(blamed)[:MAX_CONFLICTS]))
        return msgspec.structs.replace(entry, uid=now["metadata"]["uid"])

    def _revert(self, timeline: Timeline, writes: Sequence[Version]) -> Inverse | None:
        """Revert the fields that the change wrote, and restore the owner references that it removed."""
        now, resource, result = timeline.now, timeline.resource, writes[-1].after
        edits = [write for write in writes if is_person(write.actor)]
        if not edits and (now is None or timeline.is_generated(writes[0].before or now)):
            return None  # an orphan that is gone, or that its controller adopts again
        if now is None or result is None or (is_terminating(now) and not is_terminating(result)):
            return entry_for(timeline, "none", conflicts=("it has been deleted since",))
        uid = now["metadata"]["uid"]
        if uid != result["metadata"]["uid"] and not timeline.is_restored:
            return entry_for(timeline, "none", conflicts=("it has been deleted and created again since",))
        # If an interrupted undo has already written this object, its fields are not reverted a second time.
        attempted = next((version for version in timeline.versions if version.revision in self._attempted), None)
        conflicting_paths: list[str] = []
        reverted = current = fields.user_fields(resource, now)
        if not attempted:
            for edit in reversed(edits):
                before, after = fields.user_fields(resource, edit.before), fields.user_fields(resource, edit.after)
                reverted = fields.revert(before, after, reverted, conflicting_paths)
        later = [version for version in timeline.versions if version.revision > writes[0].revision]
        conflicts = [
            f"{path}: {(fields.last_writer(resource, path, later) or timeline.versions[-1]).blame()}"
            for path in conflicting_paths
        ]
        orphaned_from = [owner for write in writes if not is_person(write.actor) for owner in lost_owners(write)]
        owners = self._owners(timeline, orphaned_from, conflicts)
        managers = fields.reverted_managers(edits, (attempted and attempted.before) or now)
        document = fields.with_user_fields(now, reverted) if reverted != current else None
        if attempted and self._was_edited(timeline, attempted.revision):
            managers = []
        patch = _metadata_patch(document or now, owners, managers, {}, rewritten=document is not None)
        changed = fields.changed_paths(resource, current, reverted) or _patched_paths(patch)
        step = Step(
            object=timeline.reference,
            action="change" if document or patch or conflicts else "none",
            fields=changed,
            conflicts=tuple(conflicts),
            error="undo does not revert a status" if edits and all(_is_status(timeline, e) for e in edits) else "",
        )
        return Inverse(timeline.key, step, uid, document, patch)

    def _recreate(self, timeline: Timeline, saved: Document, revision: int) -> Inverse:
        """Create a deleted object again, as it was."""
        now, uid = timeline.now, saved["metadata"]["uid"]
        if now is not None and is_terminating(now):
            return entry_for(timeline, "create", conflicts=("it is still terminating: try again when it is gone",))
        if problem := _why_not_recreated(timeline, saved):
            return entry_for(timeline, "none", error=problem)
        conflicts: list[str] = []
        owners = self._owners(timeline, owners_of(saved), conflicts)
        managers = saved["metadata"].get("managedFields", [])
        if now is None or (timeline.is_namespace_default and timeline.is_generated(now)):
            document = with_saved_status(_creatable(timeline, saved), saved)
            if timeline.resource.qualified == "horizontalpodautoscalers.autoscaling":
                scaledtozero.carry_over(saved, document)
            warnings = _side_effects(timeline, document)
            step = Step(object=timeline.reference, action="create", conflicts=tuple(conflicts), warnings=warnings)
            patch = _metadata_patch(document, owners, managers, _uid_labels(saved, document), rewritten=True)
            if has_operator_status(saved) and fields.applied_fields(managers, "status"):
                patch = {"metadata": (patch["metadata"] if patch else {}) | {"managedFields": managers}}
            return Inverse(timeline.key, step, uid, document, patch, timeline.is_namespace_default)
        if not self._is_back(timeline, saved, revision):
            return entry_for(timeline, "create", conflicts=("another object with this name has been created since",))
        since = timeline.creation.revision if timeline.creation else revision
        managers = [] if self._was_edited(timeline, since) else managers
        patch = _metadata_patch(now, owners, managers, _uid_labels(saved, now), rewritten=False)
        step = Step(
            object=timeline.reference,
            action="change" if patch else "none",
            fields=_patched_paths(patch),
            conflicts=tuple(conflicts) if patch else (),
            warnings=(statuses.advice(timeline),) if statuses.has_lost_status(timeline, saved) else (),
        )
        return Inverse(timeline.key, step, now["metadata"]["uid"], patch=patch)

    def _is_back(self, timeline: Timeline, saved: Document, revision: int) -> bool:
        """Return whether an undo or a controller has already recreated the deleted object."""
        creation, now = timeline.creation, timeline.now
        if creation is None or now is None:
            return False
        edits = timeline.edits_after(revision) if timeline.is_namespace_default else [creation]
        if any(change_undone_by(edit.actor) == self._change.revision for edit in edits):
            return True
        is_same = _creatable(timeline, now) == _creatable(timeline, saved)
        return is_same and (timeline.is_restored or not is_person(creation.actor))

    def _was_edited(self, timeline: Timeline, since: int) -> bool:
        """Whether a user changed an object after a revision. Status writes and the interrupted undo do not count."""
        edits = timeline.edits_after(since)
        return any(edit.revision not in self._attempted and not _is_status(timeline, edit) for edit in edits)

    def _owners(self, dependent: Timeline, references: Sequence[Document], conflicts: list[str]) -> list[Document]:
        """Owner references for the owners as they are after the undo."""
        owners = []
        for reference in references:
            owner = self._find(reference, dependent.namespace)
            now = owner.now if owner and owner.now and not is_terminating(owner.now) else None
            saved = self._objects[owner.key][1][0].before if owner and owner.key in self._objects else None
            if owner is None and self._view.resource(f"{reference['apiVersion']}/{reference['kind']}") is None:
                owners.append(reference)  # the garbage collector ignores kinds that are not served
            elif now and now["metadata"]["uid"] == reference["uid"]:
                owners.append(reference)
            elif owner and saved and (owner.is_generated(saved) or _why_not_recreated(owner, saved)):
                continue  # the undo does not recreate this owner
            elif owner and now and (saved or owner.is_restored):
                owners.append(reference | {"uid": now["metadata"]["uid"]})  # the owner has already been recreated
                if saved and statuses.has_lost_status(owner, saved):
                    conflicts.append(f"its owner {statuses.advice(owner)}")
            elif saved and saved["metadata"]["uid"] == reference["uid"]:
                owners.append(reference)  # the UID is replaced once the owner is recreated
            elif reference["kind"] != "Pod":
                conflicts.append(f"its owner {reference['kind']} {reference['name']} has been deleted: undo that first")
        return owners

    def _find(self, owner: Mapping[str, Any], namespace: str) -> Timeline | None:
        """Return an owner's timeline. If its kind is not served, search the change's objects for its UID."""
        if resource := self._view.resource(f"{owner['apiVersion']}/{owner['kind']}"):
            return timeline_of(self._view, resource.key(namespace, owner["name"]))
        for timeline, writes in self._objects.values():
            if writes[0].before is not None and writes[0].before["metadata"]["uid"] == owner["uid"]:
                return timeline
        return None


def _is_status(timeline: Timeline, version: Version) -> bool:
    """Whether a write changed only the status."""
    before, after = version.before, version.after
    if before is None or after is None or before.get("status") == after.get("status"):
        return False
    return not fields.changed_paths(timeline.resource, before, after)


def _is_incidental(timeline: Timeline, version: Version, keys: Sequence[str]) -> bool:
    """Return whether a write is bookkeeping for another object. `keys` are all keys of the write's transaction."""
    resource = timeline.resource.qualified
    if resource == LEASES:  # the lock of a Compose project belongs to a running command, and not to its change
        return COMPOSE_PROJECT in (version.after or version.before or {}).get("metadata", {}).get("labels", {})
    if resource == TRASH:
        return change_undone_by(version.actor) > 0 or not is_person(version.actor)
    if resource == VOLUMES and change_undone_by(version.actor):
        return fields.changed_paths(timeline.resource, version.before, version.after) == ("spec.claimRef.uid",)
    if timeline.is_namespace_default:
        return f"/core/namespaces/{timeline.namespace}" in keys
    is_accounting = resource == "ipaddresses.networking.k8s.io" or _is_status(timeline, version)
    return is_accounting and any(key != timeline.key and not key.startswith("/allocations/") for key in keys)


def _why_not_recreated(timeline: Timeline, saved: Document) -> str:
    resource = timeline.resource.qualified
    if resource == "pods" and saved.get("status", {}).get("phase") in ("Succeeded", "Failed"):
        return "not recreated, because it had finished and would run again"
    if resource == "certificatesigningrequests.certificates.k8s.io":
        return "not recreated, because it would be a new request in your name"
    return "not recreated, because its data has been erased" if resource == TRASH else ""


def _side_effects(timeline: Timeline, document: Document) -> tuple[str, ...]:
    resource, name = timeline.resource.qualified, timeline.name
    if resource == JOBS and not document["spec"].get("suspend"):
        return (f"Job {name} had not finished, so it starts again",)
    if resource == "deployments.apps" and document["spec"].get("paused"):
        return (f"Deployment {name} is paused, so it starts no pods until you run `steer rollout resume`",)
    return ()


def _creatable(timeline: Timeline, saved: Document) -> Document:
    """A deleted object without the fields that the server generated for it, and without its owners."""
    resource = timeline.resource.qualified
    document = copy(fields.user_fields(timeline.resource, saved))
    if resource in ("pods", JOBS, "secrets"):
        document = first_version(saved)
    metadata = document["metadata"]
    metadata |= {key: value for key, value in saved["metadata"].items() if key in ("name", "namespace", "generateName")}
    metadata["finalizers"] = [f for f in saved["metadata"].get("finalizers", ()) if f not in (ORPHAN, FOREGROUND)]
    metadata.pop("ownerReferences", None)
    if timeline.resource.kind == timeline.resource.plural and "status" in saved:
        document["status"] = saved["status"]  # the CRD is deleted, and may not have had a status subresource
    if resource == VOLUMES:
        document["spec"].get("claimRef", {}).pop("uid", None)
    return document


def _uid_labels(saved: Document, recreated: Document) -> Document:
    """Return the labels that held a Job's own UID and that the recreated Job lacks, with the new UID if known."""
    old, new = saved["metadata"], recreated["metadata"]
    missing = old.get("labels", {}).keys() - new.get("labels", {}).keys()
    return {key: new.get("uid", old["uid"]) for key in sorted(missing) if old["labels"][key] == old["uid"]}


def _metadata_patch(
    document: Document, owners: list[Document], managers: list[Document], labels: Document, *, rewritten: bool
) -> Document | None:
    """Add missing owners, and restore server-side apply's managers, whose next apply would otherwise conflict."""
    patch: Document = {"labels": labels} if labels else {}
    if missing := [owner for owner in owners if owner not in owners_of(document)]:
        patch["ownerReferences"] = owners_of(document) + missing
    applied = fields.applied_fields(managers)
    if applied and (rewritten or applied != fields.applied_fields(document["metadata"].get("managedFields", ()))):
        patch["managedFields"] = managers
    return {"metadata": patch} if patch else None


def _patched_paths(patch: Document | None) -> tuple[str, ...]:
    return tuple(f"metadata.{field}" for field in patch["metadata"]) if patch else ()


def _sparing_release(entry: Inverse) -> Inverse:
    """Add a conflict to an entry that would change a Helm release record.

    A deleted record may be recreated, unless it would block upgrades.
    """
    reference, action = entry.step.object, entry.step.action
    release = helmreleases.release_of(reference.name) if reference.kind in ("Secret", "ConfigMap") else ""
    labels = entry.document["metadata"].get("labels", {}) if entry.document else {}
    if not release or action == "none" or (action == "create" and not helmreleases.is_pending(labels)):
        return entry
    reason = (
        f"it stores the Helm release {release}, which undo would leave inconsistent. Use "
        f"`{shell_command('steer package rollback {}', release, namespace=reference.namespace)}`, "
        "or `steer package uninstall` after a first install"
    )
    return entry.with_step(conflicts=(reason,))
