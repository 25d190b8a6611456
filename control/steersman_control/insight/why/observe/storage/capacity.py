"""Explains that a claim's volume is full, read-only or over its size, or that its expansion fails or waits for a pod."""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator
from typing import Final

from steersman import quantity
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim
from steersman_common.nodes.recovery import recover_command
from steersman_common.volumes import builder, holds
from steersman_common.volumes.failover import STALLED
from steersman_common.volumes.local import DISK_FULL, RESIZE_FAILED, SELECTED_NODE, is_unlimited, node_of
from steersman_common.volumes.room import mebibytes
from steersman_control.insight.health.bindings import write_failure
from steersman_control.insight.health.relations import users_of
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.cluster.view import View, cluster_of
from steersman_control.insight.why.explanation import Explanation, Grade, as_clause, wrong
from steersman_control.insight.why.fixes import Advice, Remedy, advise

FULL_PERCENT: Final = 95  # large writes fail before a file system reports 100%
SPARE_FACTOR: Final = 1.05  # the size to suggest for a paused claim, relative to its usage. Its disk has little more.
UNWRITABLE: Final = ("volume-not-writable", "volume-stalled", "volume-size-exceeded", "volume-image-paused")  # codes
FREE_SPACE: Final = f"free space on that disk ({holds.MANUAL})"
CHECK_DISK: Final = f"check the disk of the volume's node ({holds.MANUAL})"


def of_claim(view: View, claim: PersistentVolumeClaim) -> Explanation | None:
    """Why a bound claim lacks space; None if it does not."""
    percent = used_percent(view, claim)
    full = percent >= FULL_PERCENT
    if error := next((entry for entry in claim.status.conditions if entry.type == "NodeResizeError"), None):
        remedy = "repair the CSI driver, or lower the claim's request (docs/guides/csi.md)"
        if error.reason == RESIZE_FAILED:
            remedy = "add disk space, or lower the claim's request (docs/operating/storage.md)"
        cause = Cause("expansion-failed", "{object}: {message}", object=Ref.of(claim), message=error.message)
        return wrong("cannot be expanded", cause, remedy)
    if claim.status.grows_on_node:
        pods = [pod for pod in users_of(claim, cluster_of(view)) if not pod.finished]
        text = "if this persists, recreate the pod that uses the claim"
        restart: Remedy = text
        if pods and all(pod.metadata.controller for pod in pods):
            restart = advise(text, "steer delete pod {}", [pod.name for pod in pods], namespace=claim.namespace)
        cause = Cause(
            "expansion-awaits-pod",
            "{object} {if_full}waits for a pod to start before its file system grows (FileSystemResizePending)",
            object=Ref.of(claim),
            if_full=f"is {percent}% full and " if full else "",
        )
        return Explanation(
            grade=Grade.WRONG if full else Grade.WAITING,
            state="is not expanded yet",
            cause=(cause),
            remedy=restart if pods else "start a pod that uses the claim",
        )
    if not full:
        return _full_disk(view, claim)
    cause = Cause("volume-full", "{object} is {percent}% full", object=Ref.of(claim), percent=percent)
    if is_unlimited(claim) and (volume := _convertible_volume(view, claim)):
        text = "delete files, or stop its pods and turn its disk image into a directory, which has no limit"
        convert = advise(text, "steer volume move {} --to {}", claim.name, node_of(volume), namespace=claim.namespace)
        return wrong("is running out of space", cause, convert)
    doubled = 2 * quantity.units(claim.spec.resources.requests.get("storage", 0))
    return wrong("is running out of space", cause, _or_expand("delete files", view, claim, doubled))


def _convertible_volume(view: View, claim: PersistentVolumeClaim) -> PersistentVolume | None:
    volume = view.get(PersistentVolume, "", claim.spec.volume_name)
    return volume if volume is not None and builder.is_convertible(volume.to_dict()) else None


def _full_disk(view: View, claim: PersistentVolumeClaim) -> Explanation | None:
    """Explain a claim without a limit whose disk is nearly full. Its capacity is that of the disk."""
    usage = view.claim_usage(claim) if is_unlimited(claim) else None
    if usage is None or usage["enforced"]:
        return None
    percent = 100 - usage["availableBytes"] * 100 // max(1, usage["capacityBytes"])
    if percent < FULL_PERCENT:
        return None
    cause = Cause("volume-disk-full", "the disk of {object} is {percent}% full", object=Ref.of(claim), percent=percent)
    return wrong("is running out of space", cause, FREE_SPACE)


def of_claims(view: View, namespace: str, names: Iterable[str]) -> Iterator[Explanation]:
    """Yield an explanation for each named claim that is full, is not writable, or waits for its expansion."""
    for name in sorted(names):
        claim = view.get(PersistentVolumeClaim, namespace, name)
        if claim is not None and (shortage := _obstacle(view, claim) or of_claim(view, claim)):
            yield shortage


def _obstacle(view: View, claim: PersistentVolumeClaim) -> Explanation | None:
    return stall(view, claim) or hold(view, claim) or _not_writable(claim)


def hold(view: View, claim: PersistentVolumeClaim) -> Explanation | None:
    """Explain a claim whose node has paused its containers, because its disk is nearly full."""
    problem = write_failure(claim)
    if problem is None or problem.reason not in holds.WAITING_REASONS:
        return None
    facts = as_clause(problem.message.rpartition(". ")[0] or problem.message)  # the last sentence is the remedy
    if problem.reason == holds.IMAGE_PAUSED:
        cause = Cause("volume-image-paused", "{message}", object=Ref.of(claim), message=facts)
        return wrong("has its containers paused", cause, FREE_SPACE)
    cause = Cause("volume-size-exceeded", "{message}", object=Ref.of(claim), message=facts)
    needed = holds.needed_size(problem.message)
    if needed is None:
        return wrong("has its containers paused", cause, FREE_SPACE)
    size = mebibytes(math.ceil(needed * SPARE_FACTOR)) << 20
    remedy = _or_expand("free space on that disk, delete files", view, claim, size)
    return wrong("has its containers paused", cause, remedy)


def stall(view: View, claim: PersistentVolumeClaim) -> Explanation | None:
    """Explain a replicated volume whose writes hang."""
    if not any(condition.type == STALLED for condition in claim.status.conditions):
        return None
    volume = view.get(PersistentVolume, "", claim.spec.volume_name)
    node = node_of(volume) if volume is not None else claim.metadata.annotations.get(SELECTED_NODE, "NODE")
    cause = Cause(
        "volume-stalled",
        "writes to {object} have hung for a minute, so the disk of node {node} may be failing",
        object=Ref.of(claim),
        node=node,
    )
    text = "if this lasts, switch the machine off, and then continue from the failover copy"
    return wrong("cannot write to its volume", cause, Advice(text, recover_command(node)))


def _not_writable(claim: PersistentVolumeClaim) -> Explanation | None:
    """Explain a volume that has become read-only, or whose underlying disk is full."""
    problem = write_failure(claim)
    if problem is None:
        return None
    cause = Cause(
        "volume-not-writable",
        "{object} is not writable: {message}",
        object=Ref.of(claim),
        message=as_clause(problem.message),
    )
    return wrong("cannot write to its volume", cause, disk_remedy(problem.type))


def disk_remedy(condition: str) -> str:
    return FREE_SPACE if condition == DISK_FULL else CHECK_DISK


def used_percent(view: View, claim: PersistentVolumeClaim) -> int:
    """Return a claim's usage in percent, rounded up as in df. Return 0 if it is unknown or the size is not enforced."""
    usage = view.claim_usage(claim)
    if usage is None or not usage["enforced"]:
        return 0
    return int(-(-usage["usedBytes"] * 100 // max(1, usage["usedBytes"] + usage["availableBytes"])))


def _or_expand(first: str, view: View, claim: PersistentVolumeClaim, size: int) -> Remedy:
    """Return a remedy, followed by the expansion of a claim to `size` bytes."""
    name = claim.spec.storage_class_name or ""
    storage_class = view.get("storage.k8s.io/v1/StorageClass", "", name)
    if not name or (storage_class is not None and not storage_class.get("allowVolumeExpansion")):
        return f"{first}, or copy them to a larger claim, because this claim cannot be expanded"
    patch = f'{{"spec":{{"resources":{{"requests":{{"storage":"{quantity.render("storage", size)}"}}}}}}}}'
    return advise(
        f"{first}, or expand the claim", "steer patch pvc {} -p {}", claim.name, patch, namespace=claim.namespace
    )
