"""Corrects a pod's nodeSelector and tolerations, where the nodes show which value was meant."""

from __future__ import annotations

from collections.abc import Sequence

from steersman.document import Document
from steersman.types import Node, Pod
from steersman.types.core import Taint, Toleration
from steersman_common.images.platforms import Platform
from steersman_common.wellknown import ARCH_LABEL
from steersman_control.insight.why.clues import graph, spelling
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import label
from steersman_control.insight.why.fixes import Fix
from steersman_control.scheduler.taints import tolerates


def of_selector(view: View, pod: Pod, key: str, workload: str) -> Fix | None:
    """Correct a typo in the key or the value of one entry of a nodeSelector."""
    value = pod.spec.node_selector[key]
    labels = {label for node in view.list(Node) for label in node.metadata.labels.items()}
    keys = {name for name, _ in labels}
    meant_key = key if key in keys else spelling.meant(key, keys)
    values = {known for name, known in labels if name == meant_key}
    if value and key.endswith(ARCH_LABEL):
        value = Platform.local(value).architecture
    meant_value = value if value in values else spelling.meant(value, values)
    if not meant_value:
        return None
    patch = {"nodeSelector": {key: None, meant_key: meant_value}}
    return Fix(f"change the nodeSelector to {meant_key}={meant_value}", workload, patch, pod)


def of_tolerations(view: View, pod: Pod, taints: Sequence[Taint], workload: str) -> Fix | None:
    """Tolerate a taint if the pod already tries to, or selects its nodes by a label with the same key and value."""
    document = view.get("Pod", pod.namespace, pod.name)
    if document is None or len({(taint.key, taint.value, taint.effect) for taint in taints}) != 1:
        return None
    taint = taints[0]
    attempts = [entry for entry in document["spec"].get("tolerations") or () if _aims_at(entry, taint)]
    if not attempts and pod.spec.node_selector.get(taint.key) != taint.value:
        return None
    if any(_has_purpose(view, Toleration.from_dict(entry), taint) for entry in attempts):
        return None
    template, path = graph.template_of(view, graph.key(view, "Pod", pod.namespace, pod.name))
    declared = graph.settings(view, template).get(f"{path}.tolerations") or ()  # without those that admission adds
    toleration = {"key": taint.key, "operator": "Exists", "effect": taint.effect}
    if taint.value:
        toleration |= {"operator": "Equal", "value": taint.value}
    if label(template.resource.kind, template.name) != workload or any(entry not in declared for entry in attempts):
        return None
    tolerations = [*(entry for entry in declared if entry not in attempts), toleration]
    patch = graph.pod_spec_patch(template.resource.kind, {"tolerations": tolerations})
    text = f"let the pod tolerate {taint.key}{'=' if taint.value else ''}{taint.value}:{taint.effect}"
    return Fix(text, workload, patch, recreate=template.resource.kind in ("Pod", "Job"))


def _has_purpose(view: View, toleration: Toleration, taint: Taint) -> bool:
    """Whether a toleration that misses a taint may be meant as it is, or the taint is meant to drive its pods out."""
    if toleration.toleration_seconds is not None or (toleration.effect, taint.effect) == ("NoSchedule", "NoExecute"):
        return True
    return any(tolerates(toleration, other) for node in view.list(Node) for other in node.spec.taints)


def _aims_at(toleration: Document, taint: Taint) -> bool:
    """Whether a toleration differs from a taint only by typos, a missing value or its effect."""
    value = toleration.get("value", "")
    is_same_key = spelling.is_similar(toleration.get("key", ""), taint.key)
    return is_same_key and (not value or spelling.is_similar(value, taint.value))
