"""Ranks the recent changes to related objects, by how likely each is to have caused a problem.

A change after the trouble began, such as an attempted repair, is no suspect.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from steersman_common.changes import Change
from steersman_control.insight.why.clues import errors, graph, timeline
from steersman_control.insight.why.clues.graph import Key
from steersman_control.insight.why.clues.places import Place
from steersman_control.insight.why.clues.timeline import Edit
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation

SHORTLY_S: Final = 900  # an earlier change is suspected only if the problem mentions it
SETUP_S: Final = 10  # objects that were created this close together belong to one installation
# These decide whether and where a pod starts, so their changes do not explain a pod that has a node.
ADMITTING: Final = ("Node", "Namespace", "ResourceQuota", "LimitRange")
REACHING_PODS: Final = ("spec.template", "spec.jobTemplate", "spec.replicas")  # of a workload's fields
CODES_OF_ONE_SETTING: Final = ("not-found", "key-not-found", "image-not-found", "no-node-matches")
MAX_EDITS: Final = 5  # of one object
MAX_FIELDS: Final = 20  # of one edit


class Suspects:
    """`likely` has the changes that may have caused a problem, the most likely first. `others` has the rest.

    `is_open` says that any change may be behind the problem.
    """

    def __init__(self, view: View, subject: Key, problem: Explanation, places: Sequence[Place] = ()) -> None:
        failing = graph.key(view, "Pod", problem.pod.namespace, problem.pod.name) if problem.pod else subject
        self._view = view
        self._now = view.now
        self._problem = problem
        self._places = places
        self.is_open = problem.is_symptom or problem.cause.code == "program-error"
        self._onset = timeline.onset(view, failing)
        self._said = errors.words(" ".join((*problem.cause.terms(), problem.error)))
        self._workload, _ = graph.template_of(view, failing)
        created = graph.last_state(view, self._workload).get("metadata", {}).get("creationTimestamp")
        self._workload_age_s = view.seconds_since(created)
        keys = graph.related(view, [failing, subject, *(place.key for place in places)])
        edits = (edit for key in keys for edit in timeline.edits(view, key)[:MAX_EDITS] if not self._is_setup(edit))
        ranked = sorted(map(self._ranked, edits), key=lambda entry: (-entry[0], -entry[1].revision))
        self.likely: list[Edit] = []
        self.others: list[Edit] = []
        for rank, edit in ranked:
            is_likely = rank > 0 and not timeline.follows_failure(view, failing, edit.write)
            (self.likely if is_likely else self.others).append(edit)

    def _seconds_after_creation(self, edit: Edit) -> float:
        return self._workload_age_s - (self._now - edit.write.time).total_seconds()

    def _is_setup(self, edit: Edit) -> bool:
        """A new object changes nothing for the others, unless it is a policy that came later."""
        is_new_policy = edit.key.resource.kind in graph.POLICIES and self._seconds_after_creation(edit) > SETUP_S
        return edit.verb == "created" and not is_new_policy

    def _ranked(self, edit: Edit) -> tuple[int, Edit]:
        """Give two points for a mention in the problem, and one for the timing. The mentioned fields come first."""
        kind = edit.key.resource.kind
        name = edit.key.name
        has_worked = edit.key == self._workload and timeline.has_worked_since(self._view, self._workload, edit)
        if has_worked and self._problem.is_symptom:  # whose settings are only the usual suspects
            return 0, edit
        mentioned = [change for change in edit.differences[:MAX_FIELDS] if self._mentions(edit.key, change)]
        edit = edit._replace(
            differences=sorted(edit.differences, key=lambda change: (change not in mentioned, not change.after))
        )
        if kind == "Node" and not self._problem.is_symptom and name not in self._said:
            # The cause is known, and concerns this node only if it lacks something that the node had.
            return 2 * any(str(change.before) in self._said for change in mentioned), edit
        names_object = {kind, name} <= self._said and (kind not in graph.WORKLOADS or not edit.differences)
        is_timely = not has_worked and self._precedes(edit) and self._can_reach(edit)
        return 2 * (names_object or bool(mentioned)) + is_timely, edit

    def _mentions(self, key: Key, change: Change) -> bool:
        """Whether the problem has a changed field's place, its name, or its old or new value."""
        paths = (place.path for place in self._places if place.key == key)
        if any(path.startswith(change.path) or change.path.startswith(path) for path in paths):
            return True
        name = change.path.rpartition(".")[2]
        changed_words = errors.words(str(change.before)[:1024]) ^ errors.words(str(change.after)[:1024])
        return bool(changed_words & self._said) or (name in self._said and not name.islower())

    def _precedes(self, edit: Edit) -> bool:
        """Whether an edit came shortly before the trouble, and after a lasting workload was created."""
        lead_s = ((self._onset.time if self._onset else self._now) - edit.write.time).total_seconds()
        is_disposable = self._workload.resource.kind in ("Pod", "Job")
        return 0 <= lead_s < SHORTLY_S and (is_disposable or self._seconds_after_creation(edit) >= 0)

    def _can_reach(self, edit: Edit) -> bool:
        """Whether an edit that the problem does not mention can have led to it."""
        problem = self._problem
        pod = self._problem.pod
        kind = edit.key.resource.kind
        if kind in ADMITTING:
            return pod is not None and not pod.spec.node_name
        if kind in graph.WORKLOADS and edit.differences:
            effective = REACHING_PODS if problem.is_symptom or (pod and pod.spec.node_name) else "spec.replicas"
            if not any(change.path.startswith(effective) for change in edit.differences):
                return False
        is_concerned = kind in self._said and kind not in graph.WORKLOADS and edit.verb == "deleted"
        if edit.key != self._workload:
            return self.is_open or is_concerned
        # One setting decides these causes, and the edit has not touched it.
        is_elsewhere = bool(self._places) and problem.cause.code in CODES_OF_ONE_SETTING
        return self.is_open or (self._onset is not None and not is_elsewhere)
