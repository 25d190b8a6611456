"""The gate's rules for a pod's first mount. A pod that starts on an empty or outdated copy serves it, and writes to it."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import PurePath

from steersman.document import annotations_of
from steersman.types import KubeObject
from steersman_common.volumes import failover, local
from steersman_common.volumes.copies import can_switch, competing_copies, relation_of, switch_command
from steersman_common.volumes.data import HELD, SWAPPING, State, held_message, swapping_message, volume_state
from steersman_common.volumes.lineage import PREDECESSORS, Relation
from steersman_common.volumes.listing import Listing, Volume


@dataclass(frozen=True, slots=True)
class UseClaim:
    """Give a claim's data to a pod that has not had it yet."""

    claim: KubeObject

    def refusal(self) -> str:
        annotations = self.claim.metadata.annotations
        if backup := annotations.get(SWAPPING):
            return swapping_message(self.claim.namespace, self.claim.name, backup)
        if reason := annotations.get(HELD):
            return held_message(self.claim.namespace, self.claim.name, reason)
        return ""


@dataclass(frozen=True, slots=True)
class Mount:
    """Mount a provisioned volume, and create it if it has no data.

    Attributes:
        disk_problem: why the node cannot tell whether the volume has data.
        is_missing: whether the volume had data that is not there, and nobody has accepted the loss.
    """

    volume: KubeObject
    path: PurePath
    disk_problem: str
    is_missing: bool

    def refusal(self) -> str:
        if local.MOVING_TO in self.volume.metadata.annotations:
            return local.moving_message(self.volume)
        if self.disk_problem:
            return self.disk_problem
        if failover.PROMOTE in self.volume.metadata.annotations:
            return failover.PROMOTING
        return local.missing_message(self.volume, self.path) if self.is_missing else ""


@dataclass(frozen=True, slots=True)
class Resume:
    """Let pods use a claim's volume after the cluster's state was restored, which may point it to an outdated copy."""

    listing: Listing
    volume: Volume

    def refusal(self) -> str:
        copies = [copy for copy in competing_copies(self.listing, self.volume) if not self._is_predecessor(copy.volume)]
        if not copies:
            return ""
        what = "has no data" if volume_state(self.volume.document) == State.EMPTY else "may be outdated"
        problem = f"the cluster's state was restored, and the claim's volume on {self.volume.node} {what}"
        newest = [
            copy for copy in copies if all(relation_of(copy.volume, other.volume) != Relation.OLDER for other in copies)
        ]
        if len(newest) > 1:
            descriptions = "; ".join(copy.description for copy in newest)
            return (
                f"{problem}: {descriptions}. Nothing records which is the newest. `steer volume list` shows how to look "
                "into each copy, and how to switch to it"
            )
        (copy,) = newest
        if not can_switch(self.volume, copy.volume):
            return f"{problem}: {copy.advice}"
        command = switch_command(copy.volume.name, copy.volume.node, self.volume.claim)
        return f"{problem}: {copy.description}. To give the claim that copy, run `{command}`"

    def _is_predecessor(self, copy: Volume) -> bool:
        """Whether the restored state knows that its volume has replaced this copy, and nothing has used the copy since.

        The copy's node and path say nothing: a volume can return to a node, and an orphan can get another name.
        """
        annotations = annotations_of(self.volume.document)
        predecessors = annotations.get(PREDECESSORS, "").split()
        if origin := copy.document.get(failover.ORPHANED_COPY):
            epoch = origin.rpartition("/")[2]
            return epoch in predecessors and epoch != annotations.get(failover.EPOCH, epoch)  # a move keeps the epoch
        return copy.document.get("uid") in predecessors
