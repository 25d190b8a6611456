"""Scheduler extenders: external rules that are queried before each batch of pods and applied like filters and scores.

Asking may take long, and waits beside the loop; deciding does not wait. What is not answered in time is left out.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, Protocol

import numpy as np

from control.scheduler.decide import Profile
from control.scheduler.nodes import Mask, NodeTable, Scores
from control.scheduler.plugin import ClusterEvent, Filter, Refusal, Score
from control.scheduler.pod import PodInfo

NAME: Final = "Extender"


@dataclass(frozen=True, slots=True)
class Opinion:
    """About one pod, by node: why it may not go there, and how good the node is for it, from 0 to 100."""

    refused: Mapping[str, str] = field(default_factory=dict)
    scores: Mapping[str, float] = field(default_factory=dict)


class Extender(Protocol):
    """A source of opinions."""

    async def opinions(self, pods: Sequence[PodInfo]) -> Mapping[str, Opinion]:
        """By the pods' uids; never raises."""
        ...


class Opinions:
    """Those about the pods of the present batch."""

    def __init__(self, extender: Extender) -> None:
        self._extender = extender
        self._known: Mapping[str, Opinion] = {}

    async def ask(self, pods: Sequence[PodInfo]) -> None:
        """Fetch opinions about these pods."""
        self._known = await self._extender.opinions(pods)

    def extended(self, profile: Profile) -> Profile:
        """A profile that heeds them."""
        rule = Filter(NAME, self._refuse, requeue_on=~ClusterEvent(0))
        return replace(profile, filters=(*profile.filters, rule), scores=(*profile.scores, Score(NAME, self._rate)))

    def _refuse(self, pod: PodInfo, nodes: NodeTable) -> Sequence[Refusal]:
        opinion = self._known.get(pod.uid)
        masks: dict[str, Mask] = {}
        for node, reason in (opinion.refused if opinion is not None else {}).items():
            if reason and node in nodes.rows:
                masks.setdefault(reason, np.zeros(nodes.size, np.bool_))[nodes.rows[node]] = True
        return [Refusal(reason, mask, kind="refused by a policy") for reason, mask in masks.items()]

    def _rate(self, pod: PodInfo, nodes: NodeTable, _among: Mask) -> Scores | float:
        opinion = self._known.get(pod.uid)
        if opinion is None or not opinion.scores:
            return 0.0
        rated = np.zeros(nodes.size, np.float64)
        for node, score in opinion.scores.items():
            if node in nodes.rows:
                rated[nodes.rows[node]] = score
        return rated
