"""Describes Deployments, ReplicaSets, ReplicationControllers, StatefulSets and DaemonSets."""

from __future__ import annotations

from collections import Counter

from steersman.document import Document
from steersman_cli.commands.objects.descriptions.page import (
    Page,
    condition_lines,
    controlled_by,
    header,
    label_lines,
    long_time,
    pairs,
    selector_text,
)
from steersman_cli.commands.objects.descriptions.pods import template_lines
from steersman_common.wellknown import DEPLOYMENT_REVISION


def template_text(template: Document, annotations: dict[str, str]) -> str:
    """Render a pod template as `describe` does, with `annotations` added to its own."""
    page = Page()
    metadata = template.get("metadata") or {}
    merged = {**(metadata.get("annotations") or {}), **annotations}
    template_lines(page, {**template, "metadata": {**metadata, "annotations": merged}})
    return page.render()


def describe_deployment(page: Page, document: Document, replica_sets: list[Document]) -> None:
    spec, status = document["spec"], document.get("status", {})
    header(page, document)
    page.put("CreationTimestamp", long_time(document["metadata"].get("creationTimestamp")))
    label_lines(page, document)
    page.put("Selector", selector_text(spec.get("selector")))
    page.put(
        "Replicas",
        f"{spec.get('replicas', 1)} desired | {status.get('updatedReplicas', 0)} updated | {status.get('replicas', 0)} total | "
        f"{status.get('availableReplicas', 0)} available | {status.get('unavailableReplicas', 0)} unavailable",
    )
    page.put("StrategyType", spec.get("strategy", {}).get("type", ""))
    page.put("MinReadySeconds", spec.get("minReadySeconds", 0))
    if rolling := spec.get("strategy", {}).get("rollingUpdate"):
        page.put(
            "RollingUpdateStrategy",
            f"{rolling.get('maxUnavailable')} max unavailable, {rolling.get('maxSurge')} max surge",
        )
    template_lines(page, spec["template"])
    condition_lines(page, document)
    revision = document["metadata"].get("annotations", {}).get(DEPLOYMENT_REVISION)
    replica_sets_text = {True: [], False: []}  # type: dict[bool, list[str]]
    for replica_set in replica_sets:
        is_new = replica_set["metadata"].get("annotations", {}).get(DEPLOYMENT_REVISION) == revision
        counts = f"{replica_set.get('status', {}).get('replicas', 0)}/{replica_set['spec'].get('replicas', 0)}"
        replica_sets_text[is_new].append(f"{replica_set['metadata']['name']} ({counts} replicas created)")
    page.put("OldReplicaSets", ", ".join(sorted(replica_sets_text[False])) or "<none>")
    page.put("NewReplicaSet", ", ".join(replica_sets_text[True]) or "<none>")


def describe_replica_set(page: Page, document: Document, pods: list[Document]) -> None:
    spec, status = document["spec"], document.get("status", {})
    selector = spec.get("selector")
    if document["kind"] == "ReplicationController":
        selector = {"matchLabels": selector}
    header(page, document)
    page.put("Selector", selector_text(selector))
    label_lines(page, document)
    controlled_by(page, document)
    page.put("Replicas", f"{status.get('replicas', 0)} current / {spec.get('replicas', 1)} desired")
    _pods_status(page, pods)
    template_lines(page, spec["template"])
    condition_lines(page, document)


def _pods_status(page: Page, pods: list[Document]) -> None:
    phases = Counter(pod.get("status", {}).get("phase", "Pending") for pod in pods)
    titles = (("Running", "Running"), ("Pending", "Waiting"), ("Succeeded", "Succeeded"), ("Failed", "Failed"))
    page.put("Pods Status", " / ".join(f"{phases[phase]} {word}" for phase, word in titles))


def describe_stateful_set(page: Page, document: Document, pods: list[Document]) -> None:
    spec, status = document["spec"], document.get("status", {})
    header(page, document)
    page.put("CreationTimestamp", long_time(document["metadata"].get("creationTimestamp")))
    page.put("Selector", selector_text(spec.get("selector")))
    label_lines(page, document)
    page.put("Replicas", f"{spec.get('replicas', 1)} desired | {status.get('replicas', 0)} total")
    page.put("Update Strategy", spec["updateStrategy"]["type"])
    if rolling := spec["updateStrategy"].get("rollingUpdate"):
        page.put("Partition", rolling.get("partition", 0), level=1)
        if rolling.get("maxUnavailable") is not None:
            page.put("MaxUnavailable", rolling["maxUnavailable"], level=1)
    _pods_status(page, pods)
    template_lines(page, spec["template"])
    claims = spec.get("volumeClaimTemplates", ())
    if not claims:
        page.put("Volume Claims", "<none>")
        return
    page.text("Volume Claims:")
    for claim in claims:
        claim_spec = claim["spec"]
        page.put("Name", claim["metadata"]["name"], level=1)
        page.put("StorageClass", claim_spec.get("storageClassName", ""), level=1)
        label_lines(page, claim, level=1)
        page.put("Capacity", claim_spec.get("resources", {}).get("requests", {}).get("storage", "<default>"), level=1)
        page.put("Access Modes", f"[{' '.join(claim_spec.get('accessModes', ()))}]", level=1)


def describe_daemon_set(page: Page, document: Document, pods: list[Document]) -> None:
    spec, status = document["spec"], document.get("status", {})
    header(page, document)
    page.put("Selector", selector_text(spec.get("selector")))
    page.put("Node-Selector", ",".join(pairs(spec["template"]["spec"].get("nodeSelector"))))
    label_lines(page, document)
    for title, count in (
        ("Desired Number of Nodes Scheduled", "desiredNumberScheduled"),
        ("Current Number of Nodes Scheduled", "currentNumberScheduled"),
        ("Number of Nodes Scheduled with Up-to-date Pods", "updatedNumberScheduled"),
        ("Number of Nodes Scheduled with Available Pods", "numberAvailable"),
        ("Number of Nodes Misscheduled", "numberMisscheduled"),
    ):
        page.text(f"{title}: {status.get(count, 0)}")
    _pods_status(page, pods)
    template_lines(page, spec["template"])
