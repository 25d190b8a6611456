"""The history of a StatefulSet's or DaemonSet's pod template: a ControllerRevision for each template it had.

A revision's data is a strategic merge patch that restores its template, which `rollout undo` sends unchanged. Its name
consists of the owner's name and the template's hash, so pods can be labelled with it in the round that creates it. If an
earlier template is restored, its revision is reused with a new number.

Source of the rules: k8s.io/kubernetes/pkg/controller/history.
"""

from __future__ import annotations

from collections.abc import Container, Sequence
from dataclasses import dataclass
from typing import Final

import msgspec

from steersman._reconciliation.intents import Create, Delete, Patch, Plan
from steersman.document import Document
from steersman_common.changes import LAST_APPLIED
from steersman_common.text.names import LABEL_MAX
from steersman_common.wellknown import CONTROLLER_REVISION_HASH
from steersman_control.controllers.framework.dependents import selector_of
from steersman_control.controllers.framework.ownerreferences import claim, controller_reference
from steersman_control.controllers.workloads.rollout import NAME_MAX, template_hash
from steersman_control.views.kinds import ControllerRevision, DaemonSet, StatefulSet

STATEFUL_HASH_LABEL: Final = "controller.kubernetes.io/hash"  # labels a StatefulSet's revisions, and is never read


@dataclass(frozen=True, slots=True)
class History:
    """The ControllerRevisions of one owner, and which of them is current.

    Attributes:
        name, hash: identify the revision of the current template. StatefulSets use the name, DaemonSets the hash.
        collisions: the number of name collisions so far.
        revisions: the stored revisions.
    """

    name: str
    hash: str
    collisions: int
    revisions: tuple[ControllerRevision, ...]

    def template(self, name: str) -> Document | None:
        """Return the pod template of a stored revision, or None if there is no such revision."""
        stored = next((revision for revision in self.revisions if revision.name == name), None)
        return template_in(stored) if stored is not None else None


def revision_name(owner: StatefulSet | DaemonSet) -> str:
    """Return the revision name for the owner's current template."""
    return _name(owner, owner.status.collision_count or 0)[0]


def _name(owner: StatefulSet | DaemonSet, collisions: int) -> tuple[str, str]:
    digest = template_hash(owner.spec.template, collisions)
    return f"{owner.name[: _name_limit(owner) - len(digest) - 1]}-{digest}", digest


def _name_limit(owner: StatefulSet | DaemonSet) -> int:
    """Return the maximum length of a revision's name. A StatefulSet's pods use the whole name as a label value."""
    return LABEL_MAX if isinstance(owner, StatefulSet) else NAME_MAX


def template_in(revision: ControllerRevision) -> Document:
    """The pod template that a revision holds."""
    template: Document = msgspec.json.decode(revision.data)["spec"]["template"]
    return {key: value for key, value in template.items() if key != "$patch"}


def record(
    owner: StatefulSet | DaemonSet,
    candidates: Sequence[ControllerRevision],
    same_name: ControllerRevision | None,
    plan: Plan,
) -> History:
    """Create or renumber a revision, so that the current template has the newest one.

    `candidates` are the revisions that the owner controls or could adopt. `same_name` is the revision, if any, that
    already has the name `revision_name(owner)`.
    """
    # Earlier releases stored revisions whose names were too long for any pod to use.
    owned = [
        revision
        for revision in claim(owner, selector_of(owner), candidates, plan)
        if len(revision.name) <= _name_limit(owner)
    ]
    template = msgspec.json.decode(owner.spec.template)
    newest = max((revision.revision for revision in owned), default=0)
    matching = [revision for revision in owned if template_in(revision) == template]
    if matching:
        current = max(matching, key=lambda revision: revision.revision)
        if current.revision < newest:
            patch = {"revision": newest + 1}
            plan.add(Patch.of(current, patch), f"revision {current.revision} is current again")
        digest = current.metadata.labels.get(CONTROLLER_REVISION_HASH, current.name)
        return History(current.name, digest, owner.status.collision_count or 0, tuple(owned))
    collisions = owner.status.collision_count or 0
    if same_name is not None:  # a revision with another template or owner already has the name
        collisions += 1
    name, digest = _name(owner, collisions)
    if not owner.deleting:
        document = _document(owner, name, digest, newest + 1, template)
        plan.add(Create(document, owner.namespace), f"store revision {newest + 1}, {name}: the template is new")
    return History(name, digest, collisions, tuple(owned))


def _document(owner: StatefulSet | DaemonSet, name: str, digest: str, number: int, template: Document) -> Document:
    labels = (template.get("metadata") or {}).get("labels") or {}
    hash_label = STATEFUL_HASH_LABEL if isinstance(owner, StatefulSet) else CONTROLLER_REVISION_HASH
    annotations = {key: value for key, value in owner.metadata.annotations.items() if key != LAST_APPLIED}
    return {
        "apiVersion": ControllerRevision.API_VERSION,
        "kind": ControllerRevision.KIND,
        "metadata": {
            "name": name,
            "namespace": owner.namespace,
            "labels": {**labels, hash_label: digest},
            "annotations": annotations,
            "ownerReferences": [controller_reference(owner)],
        },
        "revision": number,
        "data": {"spec": {"template": _sorted({**template, "$patch": "replace"})}},
    }


def _sorted(template: Document) -> Document:
    """Sort a template's fields as Kubernetes does, because kubectl compares bytes to find the current revision."""
    ordered: Document = msgspec.json.decode(msgspec.json.encode(template, order="sorted"))
    return ordered


def clean_up(owner: StatefulSet | DaemonSet, history: History, in_use: Container[str], plan: Plan) -> None:
    """Delete the oldest revisions above revisionHistoryLimit, except those whose name or hash is `in_use`.

    Old revisions that are in use count towards a DaemonSet's limit, but not towards a StatefulSet's.
    """
    limit = owner.spec.revision_history_limit
    if limit < 0:
        return
    old = [revision for revision in history.revisions if revision.name != history.name and not revision.deleting]
    unused = [
        revision
        for revision in sorted(old, key=lambda revision: revision.revision)
        if revision.name not in in_use and revision.metadata.labels.get(CONTROLLER_REVISION_HASH) not in in_use
    ]
    counted = unused if isinstance(owner, StatefulSet) else old
    for revision in unused[: max(len(counted) - limit, 0)]:
        plan.add(Delete.of(revision), f"delete revision {revision.revision}: revisionHistoryLimit is {limit}")
