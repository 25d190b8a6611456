"""Stops the source's workloads, and starts them again.

The patch that stops a workload also records the previous values in the annotation `STOPPED`, so no interruption can lose
them. The record includes their field managers, without which a later server-side apply would report a conflict.
A HorizontalPodAutoscaler needs no change, because it leaves a stopped workload alone.

Workloads with replicas are scaled to zero, and a StatefulSet's `whenScaled: Delete` becomes `Retain`. CronJobs and
unfinished Jobs are suspended. A DaemonSet gets a node selector that matches no node.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Collection, Sequence
from functools import reduce
from typing import Any, Final

from steersman._mergepatch import merge_patch
from steersman.clock import SystemClock
from steersman.document import Document, annotations_of
from steersman_cli.migration.inventory import (
    WORKLOADS,
    Inventory,
    claims_of,
    is_active,
    namespace,
    pod_template,
    title,
    uid,
)
from steersman_cli.migration.source import FIELD_MANAGER, MigrationError, Source
from steersman_common.backups.savedobjects import controller_of, core_kind, is_history
from steersman_storage.volumes.transfer import Progress

FieldPath = Sequence[str]

STOPPED: Final = "steersman.io/stopped-for-migration"  # an annotation, and a node selector that matches no node
RESOURCES: Final = (
    "pods,replicationcontrollers,deployments.apps,replicasets.apps,statefulsets.apps,daemonsets.apps,"
    "jobs.batch,cronjobs.batch"
)
WHEN_SCALED: Final = ("spec", "persistentVolumeClaimRetentionPolicy", "whenScaled")
WAIT_S: Final = 120.0  # how long to wait for the next pod to stop, in addition to its grace period
POLL_S: Final = 1.0


def _get(document: Any, path: FieldPath) -> Any:
    return reduce(lambda node, field: (node or {}).get(field), path, document)


def _nested(path: FieldPath, value: Any) -> Document:
    return {path[0]: _nested(path[1:], value) if path[1:] else value}


def _changes(workload: Document) -> list[tuple[FieldPath, Any]]:
    """The values that stop a workload. Empty if it is stopped."""
    change: tuple[FieldPath, Any]
    match workload["kind"]:
        case "Job" | "CronJob":
            change = ("spec", "suspend"), True
        case "DaemonSet":
            change = ("spec", "template", "spec", "nodeSelector", STOPPED), "true"
        case _:
            change = ("spec", "replicas"), 0
    if _get(workload, change[0]) == change[1]:
        return []
    if _get(workload, WHEN_SCALED) == "Delete":  # scaling down would delete the StatefulSet's claims
        return [change, (WHEN_SCALED, "Retain")]
    return [change]


def is_stopped(workload: Document) -> bool:
    return not _changes(workload)


def stop_patch(workload: Document) -> Document:
    """The merge patch that stops a workload, and records how to start it."""
    workload, record = original(workload), []
    patch: Document = {}
    for path, value in _changes(workload):
        managers = [
            entry | {"fieldsV1": _nested(fields, {})}
            for entry in workload["metadata"].get("managedFields", ())
            # A nodeSelector is owned as a whole.
            if _get(entry["fieldsV1"], fields := [f"f:{field}" for field in path if field != STOPPED]) is not None
        ]
        record.append({"path": path, "before": _get(workload, path), "after": value, "managers": managers})
        patch = merge_patch(patch, _nested(path, value))
    return patch | {"metadata": {"annotations": {STOPPED: json.dumps(record)}}}


def _record(workload: Document) -> list[Document]:
    """Return the changes that are recorded in a workload's `STOPPED` annotation."""
    if core_kind(workload) not in WORKLOADS or is_history(workload):  # revisions inherit their owner's annotations
        return []
    return list(json.loads(annotations_of(workload).get(STOPPED, "[]")))


def start_patch(workload: Document) -> Document:
    """The merge patch that reverts the recorded changes, except for fields that someone has changed since."""
    spec: Document = {}
    for change in _record(workload):
        if _get(workload, change["path"]) == change["after"]:
            spec |= _nested(change["path"][1:], change["before"])
    return {"spec": spec} if spec else {}


def original(document: Document) -> Document:
    """An object as it was before a migration stopped it."""
    if STOPPED not in annotations_of(document):
        return document

    def identity(entry: Document) -> tuple[Any, ...]:
        return tuple(map(entry.get, ("manager", "operation", "apiVersion", "subresource")))

    entries = {
        identity(e): e for e in document["metadata"].get("managedFields", ()) if e.get("manager") != FIELD_MANAGER
    }
    for change in _record(document):
        if _get(document, change["path"]) not in (change["before"], change["after"]):
            continue
        for entry in change["managers"]:
            entries[identity(entry)] = merge_patch(entry, entries.get(identity(entry), {}))
    metadata = {"annotations": {STOPPED: None}, "managedFields": list(entries.values())}
    restored: Document = merge_patch(document, start_patch(document) | {"metadata": metadata})
    if (pod_spec := _get(restored, ("spec", "template", "spec"))) and pod_spec.get("nodeSelector") == {}:
        del pod_spec["nodeSelector"]
    return restored


def before_stop(current: Inventory) -> Inventory:
    """The source's objects without the effects of stopping, which include a new revision of each DaemonSet."""
    selector = ("data", "spec", "template", "spec", "nodeSelector", STOPPED)
    revisions = {uid(revision) for revision in current.of_kind("ControllerRevision") if _get(revision, selector)}
    return Inventory(original(document) for document in current.objects if uid(document) not in revisions)


def check_stopped(current: Inventory, workloads: Sequence[Document]) -> None:
    """Raise MigrationError if one of these workloads runs."""
    for workload in filter(None, (current.by_uid.get(uid(workload)) for workload in workloads)):
        if pod_template(workload) and not is_stopped(workload):
            raise MigrationError(
                f"{title(workload)} was started again in the source. Pause the operator, autoscaler or GitOps "
                "controller that manages it"
            )


async def stop(source: Source, workloads: Sequence[Document], progress: Progress) -> None:
    """Stop workloads, and wait for their pods to end. Clients and operators stop before databases and operands."""

    def stage(workload: Document) -> tuple[bool, bool]:
        has_operator = controller_of(workload).get("kind", "CronJob") != "CronJob"
        return has_operator, bool(claims_of(workload) or workload["spec"].get("volumeClaimTemplates"))

    current = Inventory(await source.get(RESOURCES))
    for number in sorted(set(map(stage, workloads))):
        group = [current.by_uid[uid(w)] for w in workloads if stage(w) == number and uid(w) in current.by_uid]
        for workload in group:
            if pod_template(workload) and not is_stopped(workload):
                progress.begin(f"stopping {title(workload)} in the source")
                await source.patch(workload, stop_patch(workload))
        current = await _wait_for_pods(source, group, progress)


async def _wait_for_pods(source: Source, workloads: Sequence[Document], progress: Progress) -> Inventory:
    clock, uids, remaining, deadline = SystemClock(), set(map(uid, workloads)), 0, 0.0
    while True:
        current = Inventory(await source.get(RESOURCES))
        check_stopped(current, workloads)
        pods = [pod for pod in current.of_kind("Pod") if is_active(pod) and uid(current.workload_of(pod)) in uids]
        if not pods:
            return current
        if len(pods) != remaining:
            remaining = len(pods)
            deadline = clock.monotonic() + WAIT_S + max(pod["spec"]["terminationGracePeriodSeconds"] for pod in pods)
            progress.begin(f"waiting for {title(pods[0])} to stop ({remaining} left)")
        if clock.monotonic() > deadline:
            raise MigrationError(f"{title(pods[0])} does not stop in the source: check its node and its events")
        await asyncio.sleep(POLL_S)


async def restart(source: Source, namespaces: Collection[str], progress: Progress) -> int:
    """Start the workloads that a migration stopped in these namespaces, or in all. Returns their number."""
    workloads = [
        w for w in await source.get(RESOURCES) if _record(w) and (not namespaces or namespace(w) in namespaces)
    ]
    failures = []
    for workload in workloads:
        progress.begin(f"starting {title(workload)} in the source")
        managers = original(workload)["metadata"]["managedFields"] or [{}]
        try:
            await source.patch(workload, start_patch(workload))
            await source.patch(workload, {"metadata": {"annotations": {STOPPED: None}, "managedFields": managers}})
        except MigrationError as error:  # it may need a webhook that a later workload serves
            failures.append(f"{title(workload)}: {error}")
    if failures:
        raise MigrationError("\n".join(["some workloads were not started, so repeat the command:", *failures]))
    return len(workloads)
