"""Scheduler extenders: external rules that are queried before each batch of pods and applied like filters and scores.

The query is asynchronous and finishes before the batch is scheduled, so decisions never block. Late answers are ignored.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final, Protocol

import numpy as np

from steersman_control.scheduler.decide import Profile
from steersman_control.scheduler.nodes import Mask, NodeTable, Scores
from steersman_control.scheduler.plugin import ClusterEvent, Filter, Refusal, Score
from steersman_control.scheduler.pod import PodInfo

NAME: Final = "Extender"


@dataclass(frozen=True, slots=True)
class Opinion:
    """An extender's result for one pod: rejection reasons, and scores from 0 to 100, both by node name."""

    refused: Mapping[str, str] = field(default_factory=dict)
    scores: Mapping[str, float] = field(default_factory=dict)


class Extender(Protocol):
    """An external source of filter results and scores."""

    async def opinions(self, pods: Sequence[PodInfo]) -> Mapping[str, Opinion]:
        """Return an opinion for each pod, by UID. This must not raise."""
        ...

    async def changed(self) -> None:
        """Wait until the extender's rules change."""
        ...


class Opinions:
    """Holds the extender's opinions on the current batch of pods."""

    def __init__(self, extender: Extender) -> None:
        self._extender = extender
        self._by_uid: Mapping[str, Opinion] = {}

    async def ask(self, pods: Sequence[PodInfo]) -> None:
        """Fetch opinions about these pods."""
        self._by_uid = await self._extender.opinions(pods)

    def extended(self, profile: Profile) -> Profile:
        """Return the profile with a filter and a score that apply the opinions."""
        rule = Filter(NAME, self._refuse, requeue_on=~ClusterEvent(0))
        return replace(profile, filters=(*profile.filters, rule), scores=(*profile.scores, Score(NAME, self._rate)))

    def _refuse(self, pod: PodInfo, nodes: NodeTable) -> Sequence[Refusal]:
        opinion = self._by_uid.get(pod.uid)
        masks: dict[str, Mask] = {}
        for node, reason in (opinion.refused if opinion is not None else {}).items():
            if reason and node in nodes.rows:
                masks.setdefault(reason, np.zeros(nodes.size, np.bool_))[nodes.rows[node]] = True
        return [Refusal(reason, mask, kind="refused by a policy") for reason, mask in masks.items()]

    def _rate(self, pod: PodInfo, nodes: NodeTable, _among: Mask) -> Scores | float:
        opinion = self._by_uid.get(pod.uid)
        if opinion is None or not opinion.scores:
            return 0.0
        rated = np.zeros(nodes.size, np.float64)
        for node, score in opinion.scores.items():
            if node in nodes.rows:
                rated[nodes.rows[node]] = score
        return rated
