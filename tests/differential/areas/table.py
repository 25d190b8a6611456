"""One object as `kubectl get` shows it, before and after an edit."""

from __future__ import annotations

from tests.differential.engine.steps import Sequence, Step
from tests.differential.inputs.subject import Subject

CONTROLLERS_S = 1.5


def sequence(subject: Subject) -> Sequence:
    writes = (
        Step("create", subject.kind.collection, subject.manifest),
        Step("edit", subject.path, [subject.editor.edit(subject.manifest)]),
    )
    for write in writes:
        response = yield write
        if not response.ok:
            return
        yield Step("wait", body=CONTROLLERS_S)
        yield Step("table", subject.path)
