"""Deletions of one object with all options, and writes to it while it is terminating."""

from __future__ import annotations

from tests.differential.engine.documents import Json
from tests.differential.engine.steps import Sequence, Step
from tests.differential.inputs.choices import some
from tests.differential.inputs.subject import Subject

OPTIONS = {
    "propagationPolicy": ["Background", "Foreground", "Orphan"],
    "gracePeriodSeconds": [0, 1, 60],
    "preconditions": [{"uid": "$UID:id"}, {"uid": "other"}, {"resourceVersion": "1"}],
    "dryRun": [["All"]],
}
ODD_OPTIONS = OPTIONS | {"gracePeriodSeconds": [0, 1, 60, -1], "orphanDependents": [True, False]}


def sequence(subject: Subject) -> Sequence:
    rng = subject.editor.rng
    if rng.random() < 0.7:
        subject.manifest["metadata"]["finalizers"] = ["example.test/a"]
    live = yield from subject.create()
    if live is None:
        return
    for _ in range(rng.randint(2, 4)):
        yield Step("delete", subject.path, some(rng, 0.3, **(ODD_OPTIONS if subject.editor.odd else OPTIONS)))
        yield _step_after_delete(subject, live)
    yield Step("get", subject.path)


def _step_after_delete(subject: Subject, live: Json) -> Step:
    rng, path = subject.editor.rng, subject.path
    finalizers = rng.choice((None, [], ["example.test/a", "example.test/b"]))
    deletion_field = rng.choice(("deletionTimestamp", "deletionGracePeriodSeconds"))
    steps = (
        Step("get", path),
        Step("edit", path, [subject.editor.edit(live)]),
        Step("merge", path, {"metadata": {"finalizers": finalizers}}),
        Step("merge", path, {"metadata": {deletion_field: None}}),
        Step("apply", path, subject.manifest, {"fieldManager": "manager-a"}),
        Step("create", subject.kind.collection, subject.manifest),
    )
    return rng.choice(steps)
