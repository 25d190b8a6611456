"""Describes the first step after which the schedulers disagree."""

from __future__ import annotations

from dataclasses import dataclass

from tests.differential.engine.documents import Json
from tests.differential.scheduling.game import Placement, State
from tests.differential.scheduling.planes import Scores
from tests.differential.scheduling.situations import Situation, Step

ROUNDING = 3  # kube-scheduler rounds each plug-in's score down, so totals that are this close count as a tie


@dataclass(frozen=True)
class Outcome:
    """One scheduler's decision about a pod, and the pods that it evicted in that step."""

    placement: Placement
    victims: tuple[Json, ...]

    def __str__(self) -> str:
        if self.placement.node:
            return self.placement.node
        victims = [victim["metadata"]["name"] for victim in self.victims]
        return f"nominated {self.placement.nominated or 'no node'}, evicted {victims}: {self.placement.message}"


@dataclass(frozen=True)
class Difference:
    """The first pod in the queue about which the schedulers disagree.

    Attributes:
        pods: all pods after the step, as Steersman has them.
        before: the state before the step, on which both agreed.
        their_placements: kube-scheduler's decisions about all pending pods, in the order of their arrival.
        scores: kube-scheduler's scores for the pod.
        their_volumes: the static volumes that Kubernetes bound to the pod's unbound claims.
        retried: kube-scheduler's decision about a new copy of the pod, if the pod still waited after a change.
    """

    situation: Situation
    step: Step
    pod: str
    pods: dict[str, Json]
    before: State
    kubernetes: Outcome
    steersman: Outcome
    their_placements: dict[str, Placement]
    scores: Scores
    their_volumes: tuple[str, ...] = ()
    retried: Placement | None = None

    @property
    def is_tie(self) -> bool:
        """Whether kube-scheduler could have made Steersman's decision too, because it chooses at random."""
        theirs, ours = self.kubernetes.placement.node, self.steersman.placement.node
        if theirs in self.scores and ours in self.scores:
            return sum(self.scores[theirs].values()) - sum(self.scores[ours].values()) <= ROUNDING
        return _are_interchangeable(self.kubernetes.victims, self.steersman.victims)

    def __str__(self) -> str:
        lines = [
            f"{self.pod}, after `{self.step}` ({', '.join(self.situation.themes)})",
            f"Kubernetes: {self.kubernetes}",
            f"Steersman: {self.steersman}",
            *(f"scores of {node}: {scores}" for node, scores in sorted(self.scores.items())),
        ]
        return "\n    ".join(lines)


def priority_of(pod: Json) -> int:
    return pod["spec"].get("priority", 0)


def _are_interchangeable(theirs: tuple[Json, ...], ours: tuple[Json, ...]) -> bool:
    """Whether the victims have the same priorities, and differ only in pods that have no start time to compare."""
    different = [pod for pod in (*theirs, *ours) if pod not in theirs or pod not in ours]
    if not different or any("startTime" in pod["status"] for pod in different):
        return False
    return sorted(map(priority_of, theirs)) == sorted(map(priority_of, ours))


def find_difference(
    situation: Situation, step: Step, before: State, theirs: State, ours: State, scores: dict[str, Scores]
) -> Difference:
    """Describe two unequal states by the pod whose turn came first, because later decisions depend on it."""
    pods = theirs.pods | ours.pods
    in_queue_order = sorted(theirs.placements, key=lambda name: -priority_of(pods[name]))
    different = [name for name in in_queue_order if theirs.placements[name] != ours.placements.get(name)]
    preempting = [name for name in in_queue_order if theirs.placements[name].nominated]
    just_nominated = [name for name in preempting if theirs.placements[name] != before.placements.get(name)]
    pod = (different or just_nominated or preempting or in_queue_order)[0]

    def outcome(state: State) -> Outcome:
        victims = tuple(pods[name] for name in sorted(state.victims - before.victims))
        return Outcome(state.placements.get(pod, Placement(message="the pod is gone")), victims)

    return Difference(
        situation, step, pod, pods, before, outcome(theirs), outcome(ours), theirs.placements, scores.get(pod, {})
    )
