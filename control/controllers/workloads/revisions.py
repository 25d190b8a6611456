"""The history of a StatefulSet's or DaemonSet's pod template: a ControllerRevision for each template it had.

A revision's data is the strategic merge patch that brings its template back; `rollout undo` sends it as it is. Its name
is made of its owner's name and the template's hash, so a pod can be labelled with it in the same round in which it is
stored. A template that comes back gets its old revision with a new number. Source of the rules:
k8s.io/kubernetes/pkg/controller/history.
"""

from __future__ import annotations

from collections.abc import Container, Sequence
from dataclasses import dataclass
from typing import Any, Final

import msgspec

from control.controllers.framework.dependents import selector_of
from control.controllers.framework.ownerreferences import claim, controller_reference
from control.controllers.workloads.rollout import NAME_MAX, template_hash
from control.views import ControllerRevision, DaemonSet, StatefulSet
from steersman._reconciliation.intents import Create, Delete, Patch, Plan
from steersman_common.changes import LAST_APPLIED
from steersman_common.names import LABEL_MAX

HASH_LABEL: Final = "controller-revision-hash"  # of pods: which revision they are of

Document = dict[str, Any]


@dataclass(frozen=True, slots=True)
class History:
    """The ControllerRevisions of one owner, and which of them is current.

    Attributes:
    name, hash: of the revision that has the present template.
    collisions: how often its name was taken by something else.
    revisions: those that are stored.
    """

    name: str
    hash: str
    collisions: int
    revisions: tuple[ControllerRevision, ...]

    def template(self, name: str) -> Document | None:
        """The pod template of a revision that is stored."""
        found = next((one for one in self.revisions if one.name == name), None)
        return template_in(found) if found is not None else None


def revision_name(owner: StatefulSet | DaemonSet) -> str:
    """The name that a revision with the owner's present template gets."""
    return _name(owner, owner.status.collision_count or 0)[0]


def _name(owner: StatefulSet | DaemonSet, collisions: int) -> tuple[str, str]:
    digest = template_hash(owner.spec.template, collisions)
    return f"{owner.name[: _name_limit(owner) - len(digest) - 1]}-{digest}", digest


def _name_limit(owner: StatefulSet | DaemonSet) -> int:
    """A StatefulSet's pods carry their revision's whole name as a label value."""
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
    """Make sure that the owner's present template has the newest revision.

    `candidates` are those that the owner controls or could adopt, `same_name` is whatever has the name `revision_name`.
    """
    # Earlier releases stored revisions whose names were too long for any pod to use.
    owned = [one for one in claim(owner, selector_of(owner), candidates, plan) if len(one.name) <= _name_limit(owner)]
    template = msgspec.json.decode(owner.spec.template)
    newest = max((one.revision for one in owned), default=0)
    same = [one for one in owned if template_in(one) == template]
    if same:
        current = max(same, key=lambda one: one.revision)
        if current.revision < newest:
            patch = {"revision": newest + 1}
            plan.add(
                Patch(ControllerRevision, current.name, patch, current.namespace, uid=current.uid),
                f"revision {current.revision} is current again",
            )
        digest = current.metadata.labels.get(HASH_LABEL, current.name)
        return History(current.name, digest, owner.status.collision_count or 0, tuple(owned))
    collisions = owner.status.collision_count or 0
    if same_name is not None:  # with another template, or of another owner
        collisions += 1
    name, digest = _name(owner, collisions)
    if not owner.deleting:
        document = _document(owner, name, digest, newest + 1, template)
        plan.add(Create(document, owner.namespace), f"store revision {newest + 1}, {name}: the template is new")
    return History(name, digest, collisions, tuple(owned))


def _document(owner: StatefulSet | DaemonSet, name: str, digest: str, number: int, template: Document) -> Document:
    labels = (template.get("metadata") or {}).get("labels") or {}
    annotations = {key: value for key, value in owner.metadata.annotations.items() if key != LAST_APPLIED}
    return {
        "apiVersion": ControllerRevision.API_VERSION,
        "kind": ControllerRevision.KIND,
        "metadata": {
            "name": name,
            "namespace": owner.namespace,
            "labels": {**labels, HASH_LABEL: digest},
            "annotations": annotations,
            "ownerReferences": [controller_reference(owner)],
        },
        "revision": number,
        "data": {"spec": {"template": _sorted({**template, "$patch": "replace"})}},
    }


def _sorted(template: Document) -> Document:
    """A template with its fields sorted by name, as Kubernetes stores it: kubectl compares the bytes to tell whether a
    revision is the present one.
    """
    ordered: Document = msgspec.json.decode(msgspec.json.encode(template, order="sorted"))
    return ordered


def clean_up(owner: StatefulSet | DaemonSet, history: History, in_use: Container[str], plan: Plan) -> None:
    """Delete the oldest revisions over the limit; `in_use` has the names and hashes of those that pods have."""
    old = [
        one
        for one in sorted(history.revisions, key=lambda one: one.revision)
        if one.name != history.name
        and one.name not in in_use
        and one.metadata.labels.get(HASH_LABEL) not in in_use
        and not one.deleting
    ]
    for one in old[: max(len(old) - owner.spec.revision_history_limit, 0)]:
        plan.add(
            Delete(ControllerRevision, one.name, one.namespace, uid=one.uid),
            f"delete revision {one.revision}: revisionHistoryLimit is {owner.spec.revision_history_limit}",
        )
