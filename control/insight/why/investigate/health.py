"""Keeps an answer in line with the object's health. The examiners may find more harm than that shows, but never less."""

from __future__ import annotations

from dataclasses import replace

from control.insight.health import Health, Reason, State, health_of
from control.insight.health.result import is_effect_of_node
from control.insight.why.cause import quoted
from control.insight.why.clues.graph import Key
from control.insight.why.cluster.view import View, cluster_of, per_view
from control.insight.why.explanation import Explanation, Grade, as_clause
from steersman.document import Document


def of(view: View, key: Key, document: Document) -> Health:
    """Judge an object, once for each view. A caller who may only list it could not get its document by the key."""
    results = _results(view)
    if key not in results:
        results[key] = health_of(key.resource, document, cluster_of(view))
    return results[key]


@per_view
def _results(_view: View) -> dict[Key, Health]:
    return {}


def judged(view: View, key: Key, document: Document, results: list[Explanation]) -> list[Explanation]:
    """Give the first explanation at least the state of the object's health, and its reason and origin."""
    health = of(view, key, document)
    first, *others = results
    if health.state.is_worse_than(first.health):
        if first.grade <= Grade.WAITING or (first.grade is Grade.NOTE and health.state is State.UNKNOWN):
            first = _regraded(first, health.state)
        else:
            others.insert(0, first)
            first = _regraded(_observation(health).about(key.ref), health.state)
    origin = first.origin or health.origin
    if is_effect_of_node(health) and not first.health.is_worse_than(health.state):
        origin = health.origin
    reason = health.reason if first.health is health.state else Reason.DIAGNOSED
    return [replace(first, origin=origin, reason=reason.value), *others]


def _regraded(explanation: Explanation, state: State) -> Explanation:
    if state is State.UNKNOWN:
        return replace(explanation, grade=min(explanation.grade, Grade.NOTE), undecided=True)
    return replace(explanation, grade=Grade.WRONG if state is State.WRONG else Grade.WAITING, undecided=False)


def _observation(health: Health) -> Explanation:
    """Explain harm that no examiner has found, in the words of the health rule."""
    state = "is failing" if health.state is State.WRONG else "is not ready"
    return Explanation(grade=Grade.NOTE, state=state, cause=quoted("unhealthy", as_clause(health.message)))
