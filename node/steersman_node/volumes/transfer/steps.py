"""Sends a backup some of its files ahead, if the disk has no space for one copy of all of them.

Each step is a copy of as many files as fit, which is deleted before the next one is made. The ordinary export follows as
the last step. It leaves out only the files whose stamps are still the same, so the result is from that one moment.

Pods continue to write, and a step leaves out the files that change meanwhile (`mirror`). The files that have not changed
for the longest time go first, and hard links stay together.

No step is made unless the last one would fit.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

from steersman_common.volumes.room import mebibytes
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.records import provisioned, shared, staging
from steersman_node.volumes.space.room import Room
from steersman_node.volumes.transfer import changes, export
from steersman_node.volumes.transfer.changes import Inode
from steersman_node.volumes.transfer.mirror import Mirror
from steersman_node.volumes.transfer.volumecopy import VolumeCopy

STEP_SHARE: Final = 0.75  # of the largest possible copy. The rest is for pods that write meanwhile


class NoStepsError(OSError):
    """Says why the last step will not fit."""


class Need(NamedTuple):
    """The bytes that a volume's copy needs, and those of its files that could go ahead."""

    volume: str
    size: int
    inodes: Sequence[Inode]


@dataclass
class Step:
    """Some files of one volume."""

    volume: str
    size: int
    stamps: set[bytes]


def plan(needs: Sequence[Need], max_bytes: int) -> list[Step]:
    """Divide the copies on one disk, so that neither a step nor the rest exceeds `max_bytes`. Raises NoStepsError."""
    step_bytes = int(STEP_SHARE * max_bytes)
    rest = sum(need.size for need in needs)
    steps: list[Step] = []
    for need in sorted(needs, key=lambda need: need.size, reverse=True):
        for inode in sorted(need.inodes, key=lambda inode: inode.changed_at):
            if inode.size > max_bytes:
                continue
            if not steps or steps[-1].volume != need.volume or steps[-1].size + inode.size > step_bytes:
                if rest <= step_bytes:
                    return steps
                steps.append(Step(need.volume, 0, set()))
            steps[-1].size += inode.size
            steps[-1].stamps.update(inode.stamps)
            rest -= inode.size
    if rest > max_bytes:
        raise NoStepsError(
            f"{mebibytes(rest)} MiB are too large or too new for a step, which can have {mebibytes(max_bytes)} MiB"
        )
    return steps


@dataclass(frozen=True)
class Stepper:
    """Makes the steps of one export. `known` has the stamps that the backup has already, by volume."""

    volumes: Sequence[PersistentVolume]
    notes: Path
    room: Room
    known: Mapping[str, AbstractSet[bytes]]

    def run(self, max_steps: int, send: Callable[[PersistentVolume, export.Sources], None]) -> None:
        """Call `send` with each step. There is none if one copy fits. Raises NoStepsError, OSError."""
        if any(map(shared.is_shared, self.volumes)):
            return
        try:
            self._run(max_steps, send)
        except changes.NotComparableError as error:
            raise NoStepsError(str(error)) from None

    def _run(self, max_steps: int, send: Callable[[PersistentVolume, export.Sources], None]) -> None:
        steps = self._plan()
        if len(steps) > max_steps:
            raise NoStepsError(f"that needs {len(steps)} steps, and the limit is {max_steps}")
        if not steps:
            return
        known_at_end = {name: set(stamps) for name, stamps in self.known.items()}
        for step in steps:
            known_at_end[step.volume] |= step.stamps
        for step in steps:
            self._take(step, known_at_end, send)

    def _plan(self) -> list[Step]:
        with export.planning(self.volumes, self.notes, self.room, self.known) as (copies, _):
            disks = defaultdict[int, list[tuple[VolumeCopy, int]]](list)
            for copy in copies:
                if size := copy.estimate():
                    # An image lacks the files that are not synced yet.
                    size = max(size, copy.layer.size if copy.layer else 0)
                    disks[self._directory_for(copy.volume).stat().st_dev].append((copy, size))
            steps = []
            for sized in disks.values():
                spare = self.room.spare(self._directory_for(sized[0][0].volume)).size
                if sum(size for _, size in sized) > spare:
                    steps += plan([self._need(copy, size) for copy, size in sized], spare)
            return steps

    def _directory_for(self, volume: PersistentVolume) -> Path:
        return export.staging_path(volume, self.notes).parent

    def _need(self, copy: VolumeCopy, size: int) -> Need:
        name = copy.volume.name
        if copy.layer is None:
            return Need(name, size, ())
        inodes = changes.unknown_inodes(changes.scan(copy.original, may_change=True), self.known[name])
        return Need(name, copy.layer.size if inodes else size, inodes)

    def _take(
        self, step: Step, known_at_end: export.Known, send: Callable[[PersistentVolume, export.Sources], None]
    ) -> None:
        volume = next(volume for volume in self.volumes if volume.name == step.volume)
        original = provisioned.path_of(volume)
        with export.planning([volume], self.notes, self.room, known_at_end) as ((last,), allowance):
            spare = self.room.spare(self._directory_for(volume)).size
            if last.estimate() > spare:
                raise NoStepsError("too many files have changed during the steps")
            if step.size > spare:
                raise NoStepsError("the disk has filled up during the steps")
            with staging.staged(export.staging_path(volume, self.notes), "step", self.notes) as place:
                with allowance.enforced():
                    place.mkdir(mode=0o700)
                    layer = Mirror(original, place, allowance.check).copy_settled(step.stamps)
                if layer.files:
                    send(volume, export.Sources([place], check=allowance.check, layers={volume.name: layer}))
