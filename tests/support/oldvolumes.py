"""Volumes in a layout that nodes still serve, but no longer create."""

from __future__ import annotations

from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.records import provisioned


def give_sparse_image(volume: PersistentVolume) -> PersistentVolume:
    """Give a volume without data the ext4 image that a default claim got up to version 0.9.0."""
    path = provisioned.path_of(volume)
    if not layouts.unopened_at(path).data.exists():
        path.parent.mkdir(parents=True, exist_ok=True)
        layouts.Ext4Image(path).create(provisioned.size_of(volume))
    return volume
