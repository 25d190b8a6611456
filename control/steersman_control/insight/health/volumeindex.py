"""Finds a volume that fits a claim without a look at most others. Comparing every claim with every volume is quadratic."""

from __future__ import annotations

from collections.abc import Sequence

from steersman.types.storage import PersistentVolume, PersistentVolumeClaim
from steersman_control.insight.health.labelindex import LabelIndex
from steersman_control.scheduler.volumes import class_of, size, unfit


class VolumeIndex:
    """Some volumes, in their given order."""

    def __init__(self, volumes: Sequence[PersistentVolume]) -> None:
        self._volumes = volumes
        self._by_labels = LabelIndex((volume.metadata.labels, volume) for volume in volumes)
        self._largest = {_traits(volume): volume for volume in sorted(volumes, key=size)}

    def last_fitting(self, claim: PersistentVolumeClaim) -> PersistentVolume | None:
        candidates = self._volumes
        if claim.spec.selector is not None:
            candidates = self._by_labels.with_all(claim.spec.selector.match_labels)
        elif all(unfit(volume, claim) for volume in self._largest.values()):
            return None
        return next((volume for volume in reversed(candidates) if not unfit(volume, claim)), None)


def _traits(volume: PersistentVolume) -> tuple[object, ...]:
    """Return all that `unfit` compares, besides the size and the labels."""
    spec = volume.spec
    modes = frozenset(spec.access_modes)
    return class_of(volume), volume.deleting, spec.volume_mode, spec.volume_attributes_class_name, modes
