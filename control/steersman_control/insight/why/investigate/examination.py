"""Examines an object, and investigates the most severe result. Single answers and the list of problems share this.

An answer has the state of the object's health. Only evidence from the nodes, the logs or the history makes it worse.
"""

from __future__ import annotations

from dataclasses import replace

from steersman.document import Document
from steersman_control.insight.health import Health, Reason, State
from steersman_control.insight.health.result import is_effect_of_node
from steersman_control.insight.why.cause import quoted
from steersman_control.insight.why.clues import graph
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Grade, as_clause
from steersman_control.insight.why.investigate import evidence, operators, quiet, servers
from steersman_control.insight.why.observe import examiners
from steersman_control.insight.why.ranking import by_severity


def examination(view: View, key: graph.Key, document: Document, *, thorough: bool = True) -> list[Explanation]:
    """Examine an object, for its own answer and for the list of all problems. The first result has its evidence.

    Without `thorough`, the logs and dependencies of ready pods are left out, because they need the nodes.
    """
    results = completed(view, key, explanations(view, key, document), thorough=thorough)
    first = with_producer(view, key, results[0])
    if thorough:
        first = _with_servers(view, first)
    health = graph.health_of(view, key, document)
    if first.grade <= Grade.WAITING and first.health.is_worse_than(health.state):
        return [replace(first, reason=Reason.DIAGNOSED.value), *results[1:]]
    origin = health.origin if is_effect_of_node(health) else first.origin or health.origin
    return [replace(first.explaining(health), reason=health.reason.value, origin=origin), *results[1:]]


def completed(view: View, key: graph.Key, results: list[Explanation], *, thorough: bool = True) -> list[Explanation]:
    first, *others = results
    explained = investigated(view, key, first)
    if others and others[0].grade < explained.grade:
        return [*completed(view, key, others, thorough=thorough), explained]
    if thorough and explained.grade >= Grade.WAITING:
        state = next((result.state for result in results if result.grade is Grade.FINE), "runs")
        if (doubt := quiet.examine(view, key, state)) and doubt.grade < explained.grade:
            return [investigated(view, key, doubt), *([explained] if explained.cause else []), *others]
    return [explained, *others]


def explanations(view: View, key: graph.Key, document: Document, depth: int = 0) -> list[Explanation]:
    """The explanations of an object, the most severe first. There is at least one."""
    health = graph.health_of(view, key, document)
    observed = (result.about(key.ref) for result in examiners.examine(view, key.resource, document, health))
    results = by_severity(_if_needed(view, key, result, health) for result in observed)
    results = results or [Explanation(grade=Grade.FINE, state="exists")]
    if depth < evidence.MAX_DEPTH and (fault := operators.failing_part(view, key, results[0], _deeper(view, depth))):
        results.insert(0, fault)
    first = results[0]
    if health.state.is_worse_than(first.health):
        if first.grade > Grade.WAITING:  # no examiner knows more than the health rule
            state = "is failing" if health.state is State.WRONG else "is not ready"
            cause = quoted("unhealthy", as_clause(health.message)).about(key.ref)
            results.insert(0, Explanation(grade=Grade.NOTE, state=state, cause=cause))
        results[0] = results[0].explaining(health)
    results[0] = replace(results[0], origin=results[0].origin or health.origin)
    return results


def with_producer(view: View, key: graph.Key, result: Explanation) -> Explanation:
    """If an operator should have written the missing object of a result, explain why it has not."""
    return operators.failing_producer(view, key, result, _deeper(view, 0)) or result


def _with_servers(view: View, result: Explanation, depth: int = 0) -> Explanation:
    """If a result is about a client's errors, examine the pods of its servers too."""

    def explain(key: graph.Key, document: Document) -> Explanation:
        return _with_servers(view, completed(view, key, explanations(view, key, document))[0], depth + 1)

    return servers.follow(view, result, explain) if depth < servers.MAX_DEPTH else result


def _deeper(view: View, depth: int) -> operators.Explain:
    return lambda key, document: explanations(view, key, document, depth + 1)[0]


def _if_needed(view: View, key: graph.Key, result: Explanation, health: Health) -> Explanation:
    """Count the fault of a Service that seems unused as harm if a recent change has caused it."""
    if not result.if_needed or not result.health.is_worse_than(health.state):
        return result
    return result if key.kind == "v1/Service" and evidence.follows_change(view, key, result) else result.within(health)


def investigated(view: View, key: graph.Key, result: Explanation) -> Explanation:
    """Add the evidence to harm, to a symptom, or to a note about a setting."""
    is_open = result.grade <= Grade.DEGRADED or result.is_symptom or result.fields or result.error
    return evidence.investigate(view, key, result) if is_open else result
