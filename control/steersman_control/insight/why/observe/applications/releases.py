"""Reports the last release of a Compose project if it has failed, was interrupted, or was a rollback.

This is a note on the release's record, until the next release. Services that the release has harmed are problems of
their own, and their answers mention the release.
"""

from __future__ import annotations

import textwrap
from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from steersman import selectors
from steersman.document import Document
from steersman_common.pods import composereleases
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_common.pods.composereleases import Release, State
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.cluster.view import View, per_view
from steersman_control.insight.why.explanation import Explanation, Grade, as_clause, note

WORKLOADS: Final = ("Deployment", "DaemonSet", "Job")
MAX_ERROR_LENGTH: Final = 140  # `compose releases -o json` has the whole error


def records(view: View, namespace: str) -> Iterator[Document]:
    """Yield the records that have something to report, in a namespace or in all."""
    resource = view.resource("ConfigMap")
    assert resource is not None
    for document in view.search_kind(resource, namespace, [f'"{composereleases.RELEASE}"'.encode()]):
        if any(examine(view, document)):
            yield document


def examine(view: View, document: Document) -> Iterator[Explanation]:
    """Explain a release's record, or tell a Compose service's workload about its project's last release."""
    metadata = document["metadata"]
    project = metadata.get("labels", {}).get(COMPOSE_PROJECT)
    if project is None or document["kind"] not in ("ConfigMap", *WORKLOADS):
        return
    history = _history(view, metadata["namespace"], project)
    explanation = _of_last(view, metadata["namespace"], history) if history else None
    if explanation is None:
        return
    if document["kind"] in WORKLOADS:
        yield replace(explanation, grade=Grade.PAST, state=f"is in Compose project {project}, {explanation.state}")
    elif metadata["name"] == composereleases.record_name(project, history[-1].number):
        yield replace(explanation, state=f"records Compose project {project}, {explanation.state}")


@per_view
def _history(view: View, namespace: str, project: str) -> list[Release]:
    if not view.may_list("ConfigMap", namespace):
        return []
    selector = selectors.parse(composereleases.selector(project))
    return composereleases.summaries(view.list("ConfigMap", namespace, selector))


def _of_last(view: View, namespace: str, history: list[Release]) -> Explanation | None:
    """The list of problems shows only the cause, so each cause makes sense by itself."""
    last = history[-1]
    state = _state_of(view, namespace, last)
    or_back = ", or go back with `compose rollback`" if composereleases.current(history) else ""
    if state is State.INTERRUPTED:
        cause = Cause(
            "compose-release-interrupted",
            "the command for release {number} was killed, or another one took the project's lock",
            number=last.number,
        )
        remedy = f"some services may run it, so repeat `compose up`{or_back}"
        return note(f"whose {_described(view, last)} was interrupted", cause, remedy)
    if state is State.FAILED:
        remedy = "correct the cause and repeat `compose up`"
        remedy = remedy if last.withdrawn else f"some services may run it, so {remedy}{or_back}"
        return note(f"whose {_described(view, last)} failed", _failure(last), remedy)
    if state is not State.SUCCEEDED or last.restores is None:
        return None
    taken_back = history[-2] if len(history) > 1 else None
    if taken_back is not None and taken_back.state is State.ROLLED_BACK and taken_back.error:
        summary = f"whose {_described(view, taken_back)} was rolled back to release {last.restores}"
        return note(summary, _failure(taken_back), "correct the cause, and run `compose up` again")
    cause = Cause("compose-rolled-back", "{user} asked for a rollback", user=last.user or "a user")
    summary = f"which went back to release {last.restores} {view.age(last.time)} ago"
    return note(summary, cause, "run `compose up` to release the Compose file again")


def _state_of(view: View, namespace: str, release: Release) -> State:
    """A pending release stays pending for a caller who may not read the lock."""
    if release.state is not State.PENDING:
        return release.state
    name = composereleases.lock_name(release.project)
    lock = view.get("Lease", namespace, name)
    if lock is None and not view.is_missing("Lease", namespace, name):
        return release.state
    return composereleases.state_of(release, lock, view.now)


def _described(view: View, release: Release) -> str:
    author = f"by {release.user}, " if release.user else ""
    return f"release {release.number} ({author}{view.age(release.time)} ago)"


def _failure(release: Release) -> Cause:
    first_sentence = (release.error or "a service did not start").partition("\n")[0].partition(". ")[0]
    error = textwrap.shorten(as_clause(first_sentence), MAX_ERROR_LENGTH, placeholder="…")
    return Cause("compose-release-failed", "in release {number}, {error}", number=release.number, error=error)
