"""Reads the annotation with which an owner turns off rules of `steer why`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from control.insight.why.clues import errors, graph
from control.insight.why.cluster.view import View
from steersman.document import Document, annotations_of
from steersman.types import Pod

IGNORE: Final = "steersman.io/why-ignore"  # an annotation with the names of hazards, separated by commas


def rules_of(document: Document) -> set[str]:
    return set(annotations_of(document).get(IGNORE, "").replace(",", " ").split())


def has_intended_lookups(view: View, pod: Pod) -> bool:
    """Whether a pod is ready, and it or its workload says that its failing lookups are intended."""
    if not pod.ready:
        return False
    key = graph.key(view, "Pod", pod.namespace, pod.name)
    workload, _ = graph.template_of(view, key)
    documents = (view.get(owner.kind, owner.namespace, owner.name) for owner in (key, workload))
    return any(document and "failed-lookups" in rules_of(document) for document in documents)


def without_intended_lookups(view: View, pod: Pod, lines: Sequence[str]) -> Sequence[str]:
    if not has_intended_lookups(view, pod):
        return lines
    return [line for line in lines if not errors.unresolved_host(line)]
