"""Compares `steer why`, without nodes, logs and history, with the health of the same objects."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from steersman_control.insight.health import Cluster, health_of
from steersman_control.insight.why.answer import questions
from steersman_control.insight.why.cluster.source import StateSource
from steersman_control.insight.why.cluster.view import View

MAX_OBJECTS = 3  # of each kind; larger scenes repeat themselves


class WithoutHistory(StateSource):
    def writes(self, *_):
        return ()

    def written(self, _revision):
        return None

    def search(self, *_):
        return 0, ()


def disagreements(view: View) -> Iterator[str]:
    """Ask about every object of a view that has only objects."""
    for resource in view.kinds():
        if resource.kind == "Event":
            continue
        for kv in view.stored(resource, "")[:MAX_OBJECTS]:
            document = msgspec.json.decode(kv.value)
            metadata = document["metadata"]
            health = health_of(resource, document, Cluster(view, view.now))
            answer = questions.answer(view, resource, metadata.get("namespace", ""), metadata["name"])
            if (answer.state, answer.reason) != (health.state, health.reason):
                yield f"health is {health.state} ({health.reason}), but why says {answer.state}: {answer.answer}"
