"""Updates of one object, of its status, and of a pod's resources."""

from __future__ import annotations

from tests.differential.engine.documents import Json, edited, setting
from tests.differential.engine.steps import Sequence, Step
from tests.differential.inputs.subject import Subject, live_object

OPTIONS = ({"dryRun": "All"}, {"fieldManager": "manager-b"})


def sequence(subject: Subject) -> Sequence:
    rng = subject.editor.rng
    live = yield from subject.create()
    if live is None:
        return
    for _ in range(rng.randint(3, 7)):
        step = _next_update(subject, live)
        step.query = rng.choice(OPTIONS) if rng.random() < 0.4 else {}
        response = yield step
        if response.ok and not step.is_dry_run:
            live = live_object(response)
    yield Step("again")
    yield Step("get", subject.path)


def _next_update(subject: Subject, live: Json) -> Step:
    editor, rng = subject.editor, subject.editor.rng
    roll = rng.random()
    if roll < 0.2 and subject.has_writable_status:
        status = subject.random_status().get("status") or {}
        if isinstance(status, dict):
            edits = [setting(["status", key], value) for key, value in status.items()]
        else:
            edits = [setting(["status"], status)]
        if rng.random() < 0.3:  # the server must ignore this one
            edits.append(editor.edit(live))
        return Step("edit", f"{subject.path}/status", edits)
    if roll > 0.9:  # without a resourceVersion, as `kubectl replace` can
        return Step("put", subject.path, edited(subject.manifest, editor.edit(subject.manifest)))
    if roll > 0.85 and subject.manifest["kind"] == "Pod":
        field = [
            "spec",
            "containers",
            0,
            "resources",
            rng.choice(("requests", "limits")),
            rng.choice(("cpu", "memory")),
        ]
        return Step("edit", f"{subject.path}/resize", [setting(field, rng.choice(("1", "100m", "1Gi")))])
    return Step("edit", subject.path, [editor.edit(live)])
