"""Reads the annotation with which an owner turns off rules of `steer why`."""

from __future__ import annotations

from typing import Final

from steersman.document import Document, annotations_of
from steersman.types import Pod
from steersman_control.insight.why.clues import graph
from steersman_control.insight.why.cluster.view import View

IGNORE: Final = "steersman.io/why-ignore"  # an annotation with the names of hazards, separated by commas


def rules_of(document: Document) -> set[str]:
    return set(annotations_of(document).get(IGNORE, "").replace(",", " ").split())


def ignores_lookups(view: View, key: graph.Key) -> bool:
    document = view.get(key.kind, key.namespace, key.name)
    return document is not None and "failed-lookups" in rules_of(document)


def has_intended_lookups(view: View, pod: Pod) -> bool:
    """Whether a pod is ready, and it or its workload says that its failing lookups are intended."""
    if not pod.ready:
        return False
    key = graph.key(view, "Pod", pod.namespace, pod.name)
    workload, _ = graph.template_of(view, key)
    return ignores_lookups(view, key) or ignores_lookups(view, workload)
