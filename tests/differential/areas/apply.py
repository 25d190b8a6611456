"""Server-side apply of one object by several field managers, mixed with updates and scaling."""

from __future__ import annotations

import json

from tests.differential.engine.documents import ABSENT, Json, edited, lookup, setting
from tests.differential.engine.steps import Sequence, Step
from tests.differential.inputs.choices import some
from tests.differential.inputs.subject import Subject, live_object

LAST_APPLIED = ["metadata", "annotations", "kubectl.kubernetes.io/last-applied-configuration"]


def sequence(subject: Subject) -> Sequence:
    rng, manifest, path = subject.editor.rng, subject.manifest, subject.path
    owner = "manager-a"
    if rng.random() < 0.2:  # migrate from client-side apply
        owner = rng.choice(("kubectl", "kubectl", owner))
        annotated = edited(manifest, setting(LAST_APPLIED, json.dumps(manifest)))
        response = yield Step(
            "create", subject.kind.collection, annotated, {"fieldManager": "kubectl-client-side-apply"}
        )
    else:
        response = yield Step("apply", path, manifest, {"fieldManager": owner})
    if not response.ok:
        return
    live, applied = live_object(response), {owner: manifest}
    for _ in range(rng.randint(3, 7)):
        step = _next_write(subject, live, applied, owner)
        if step.verb == "apply":
            step.query |= some(rng, 0.4, force=["true"]) | some(rng, 0.08, dryRun=["All"])
        response = yield step
        if response.ok and step.path == path and not step.is_dry_run:
            live = live_object(response)
            if step.verb == "apply":
                applied[step.query["fieldManager"]] = step.body
    yield Step("again")
    yield Step("get", path)


def _next_write(subject: Subject, live: Json, applied: dict[str, Json], owner: str) -> Step:
    editor, rng, path = subject.editor, subject.editor.rng, subject.path
    roll = rng.random()
    if roll < 0.4:
        return Step("apply", path, edited(applied[owner], editor.edit(applied[owner])), {"fieldManager": owner})
    if roll < 0.7:
        return _apply_by_other_manager(subject, live, applied)
    if roll < 0.8 and subject.has_writable_status:
        status = subject.partial_manifest(subject.random_status())
        return Step("apply", f"{path}/status", status, {"fieldManager": rng.choice((owner, "manager-s"))})
    if roll < 0.87 and "scale" in subject.kind.subresources:
        scale = {
            "apiVersion": "autoscaling/v1",
            "kind": "Scale",
            "metadata": {"name": "$ID"},
            "spec": {"replicas": rng.randint(0, 2)},
        }
        return Step(rng.choice(("apply", "merge", "put")), f"{path}/scale", scale, {"fieldManager": "manager-h"})
    if roll < 0.97:
        return Step("edit", path, [editor.edit(live)], {"fieldManager": "manager-u"})
    return Step("merge", path, {"metadata": {"managedFields": [{}]}}, {"fieldManager": "manager-u"})


def _apply_by_other_manager(subject: Subject, live: Json, applied: dict[str, Json]) -> Step:
    """Share a value, change it, or give up all fields."""
    editor, rng = subject.editor, subject.editor.rng
    manager = rng.choice(("manager-b", "manager-c"))
    edit = editor.edit(live)
    if "to" in edit and rng.random() < 0.6:
        live = edited(live, edit)
    gives_up = manager in applied and rng.random() < 0.5
    fields = {} if gives_up or lookup(live, edit["at"]) == ABSENT else editor.patch_for(live, edit["at"], "apply")
    return Step("apply", subject.path, subject.partial_manifest(fields), {"fieldManager": manager})
