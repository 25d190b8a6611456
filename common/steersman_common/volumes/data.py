"""The identity and the state of a volume's data. Code that must know which data a claim has asks this module.

Names do not identify data: a reinstalled application has the old claim name and new data, and a restored claim has a
new volume name and the old data. The **data ID** does. It stays the same while pods write to the data, and when the
data is moved, trashed, adopted, backed up or restored. A volume that starts empty has a new ID.

The ID is the name of the volume's directory, unless the annotation `DATA_ID` gives another. So the volumes, trash and
backups of earlier versions have an ID without being rewritten. The state is derived too, so it cannot be outdated.

The functions take objects as the API serves them, from a cluster or from a backup.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from enum import StrEnum
from pathlib import PurePosixPath
from typing import Any, Final

from steersman.document import annotations_of
from steersman.types import Pod
from steersman_common.nodes.recovery import recover_command
from steersman_common.pods.references import claim_names
from steersman_common.text.shell import shell_command
from steersman_common.volumes import failover, local

DATA_ID: Final = "steersman.io/data-id"  # annotation of a PersistentVolume; set it only once the data is in place
RESTORING: Final = "steersman.io/restoring"  # annotation of a claim: the backup whose data it waits for
# Annotation of a claim: the backup that overwrites it together with other claims, or "BACKUP/NODE" during the recovery
# of that node. Agents start no pod on such a claim.
SWAPPING: Final = "steersman.io/swapping"
HELD: Final = "steersman.io/held"  # annotation of a claim: why no new pod may use it, as after a restore of the state
SALVAGED_FROM: Final = (
    "steersman.io/salvaged-from"  # annotation of a claim: the damaged backup whose files it partly lacks
)
# The values of HELD that describe the claim's files, and that only its owner ends.
LACKS_FILES: Final = "the claim lacks files, because it was salvaged from a damaged backup"
FROM_LIVE_COPY: Final = "the claim was restored from a live copy, so its files may not match each other"


class State(StrEnum):
    """The state of the data of a claim or a volume. `steersman_common.volumes.trash` has the states of deleted volumes."""

    EMPTY = "Empty"  # no node has reported any data; a pod may have written the first bytes a moment ago
    FILLING = "Filling"  # the claim waits for data that exists elsewhere, and no pod can use it yet
    LIVE = "Live"
    RELEASED = "Released"  # the data exists, and has no claim
    LOST = "Lost"  # the data existed, and is not where it should be


def data_id(volume: Mapping[str, Any]) -> str:
    """Return the ID of the data of a PersistentVolume, or of a TrashedVolume's `spec.volume`."""
    annotations, source = annotations_of(volume), volume["spec"].get("local") or volume["spec"].get("hostPath")
    default = PurePosixPath(source["path"]).name if source and is_provisioned(volume) else volume["metadata"]["name"]
    return annotations.get(DATA_ID) or default


def is_provisioned(volume: Mapping[str, Any]) -> bool:
    """Whether the cluster's own provisioner made a PersistentVolume."""
    return annotations_of(volume).get(local.PROVISIONED_BY) == local.PROVISIONER


def belongs_to(volume: Mapping[str, Any], claim: Mapping[str, Any]) -> bool:
    """Whether a volume is bound to this claim, and not to another claim of the same name."""
    return bool((volume["spec"].get("claimRef") or {}).get("uid") == claim["metadata"]["uid"])


def deletion_claim(directory: str) -> str:
    """Return the name of the nonexistent claim for which an orphan is reserved while it is being deleted."""
    return f"deleting-{directory}"


def claim_users(pods: Iterable[Pod], claim: str) -> list[Pod]:
    """Return those of a namespace's pods that may have a claim mounted: the scheduled, unfinished ones that name it."""
    return [pod for pod in pods if claim in claim_names(pod) and pod.spec.node_name and not pod.finished]


def volume_state(volume: Mapping[str, Any]) -> State:
    """Return the state of a PersistentVolume's data, as its node last reported it."""
    annotations = annotations_of(volume)
    if annotations.get(local.PROBLEM) == local.DATA_MISSING:
        return State.LOST
    if is_provisioned(volume) and (local.LAYOUT not in annotations or local.LOSS_ACCEPTED in annotations):
        return State.EMPTY
    return State.RELEASED if volume.get("status", {}).get("phase") in ("Released", "Failed") else State.LIVE


def claim_state(claim: Mapping[str, Any], volume: Mapping[str, Any] | None) -> State:
    """Return the state of a claim's data. `volume` is the PersistentVolume that the claim names, if it exists."""
    status = claim.get("status", {})
    if volume is not None and belongs_to(volume, claim):
        # Only the claim shows that the volume's node has left the cluster.
        is_missing = any(condition["type"] == local.DATA_MISSING for condition in status.get("conditions", ()))
        return State.LOST if is_missing else volume_state(volume)
    if status.get("phase") in ("Bound", "Lost"):
        return State.LOST
    return State.FILLING if claim["spec"].get("volumeName") or claim["spec"].get("dataSource") else State.EMPTY


def awaited_backup(claim: Mapping[str, Any]) -> str:
    """Return the ID of the backup whose data a claim is still waiting for, or ""."""
    annotations, is_filling = annotations_of(claim), claim_state(claim, None) == State.FILLING
    return annotations.get(SWAPPING, "").partition("/")[0] or (annotations.get(RESTORING, "") if is_filling else "")


def is_held_for_lost_files(claim: Mapping[str, Any]) -> bool:
    return annotations_of(claim).get(HELD) == LACKS_FILES


def is_held_for_live_copy(claim: Mapping[str, Any]) -> bool:
    return annotations_of(claim).get(HELD) == FROM_LIVE_COPY


def awaits_acceptance(claim: Mapping[str, Any]) -> bool:
    """Whether a claim is held until its owner accepts its files. No other hold may replace that one."""
    return is_held_for_lost_files(claim) or is_held_for_live_copy(claim)


def held_message(namespace: str, claim: str, reason: str) -> str:
    """Explain a value of the annotation HELD, and how to release the claim."""
    command = shell_command("steer annotate pvc {} {}-", claim, HELD, namespace=namespace)
    advice = f"To use the claim {claim} as it is, run `{command}`"
    if reason == FROM_LIVE_COPY:
        advice += ", or else restore a consistent copy (docs/operating/restore.md#a-restored-claim-is-held)"
    return f"{reason}. {advice}"


def unfinished_restore_advice(namespace: str, claim: str) -> str:
    """Say how to continue with a pending claim that has the annotation RESTORING."""
    command = shell_command("steer delete pvc {}", claim, namespace=namespace)
    return (
        "repeat it with the same arguments. To give it up, stop the workload that would create the claim again empty, "
        f"and delete the claim, which has no data yet: `{command}`"
    )


def swapping_message(namespace: str, claim: str, value: str) -> str:
    """Explain a value of the annotation SWAPPING, and what to do if its restore was interrupted."""
    command = shell_command("steer annotate pvc {} {}-", claim, SWAPPING, namespace=namespace)
    backup, _, node = value.partition("/")
    if node:
        return (
            f"the claim {claim} is being recovered from {node}, and pods wait until all their claims are switched. If "
            f"the recovery was interrupted, repeat it: `{recover_command(node)}`. To use this claim as it is, run "
            f"`{command}`"
        )
    return (
        f"backup {backup} is being restored into {claim} and other claims, so they may have a mix of old and restored "
        "data. If the restore was interrupted, stop their pods and repeat it with --overwrite. To use this claim as "
        f"it is, run `{command}`"
    )


def problem(claim: Mapping[str, Any] | None, volume: Mapping[str, Any] | None, expected_id: str) -> str:
    """Return why a claim does not have the data with this ID, or "". A command checks this before it reports success."""
    if claim is None or claim["metadata"].get("deletionTimestamp"):
        return "the claim was deleted"
    state = claim_state(claim, volume)
    if state == State.LOST:
        return "the claim's data is missing"
    if volume is None or claim.get("status", {}).get("phase") != "Bound":
        return "the claim is not bound"
    if failover.PROMOTE in annotations_of(volume):
        return "its node has not promoted the failover copy"
    if any(condition["type"] == local.DATA_UNCONFIRMED for condition in claim["status"].get("conditions", ())):
        return "its node has not confirmed the data"
    return "" if data_id(volume) == expected_id else "the claim has other data"
