"""The StorageClass `shared`: each claim is a subdirectory of a mount that all nodes share, so its pods can run on any node.

The cluster's administrator mounts it (`steer lab up --shared-storage`, the Ansible role `storage`). Nothing holds the
directories to their sizes.
"""

from __future__ import annotations

from pathlib import Path

from node.podspec.environment import ConfigError
from node.state.persistentvolumes import PersistentVolume
from steersman_common.localvolumes import LAYOUT, LOSS_ACCEPTED, missing_message


def is_shared(volume: PersistentVolume) -> bool:
    """Whether a volume that was made for a claim lies there: it is the same path on every node."""
    return "hostPath" in volume.spec


def check(path: Path) -> None:
    """Check that the shared storage is mounted.

    Raises ConfigError where the nodes' common directory is not mounted: nobody else would see what is written there.
    """
    if not path.parent.is_mount():
        raise ConfigError(f'the shared storage is not mounted at "{path.parent}"')


def exists(path: Path) -> bool:
    """Whether a volume's directory exists. NFS caches failed lookups, but checks a directory when it is opened."""
    return path.exists() or path in path.parent.iterdir()


def prepare(volume: PersistentVolume, path: Path) -> Path:
    """Where a volume lies; made by the first node that needs it. Raises ConfigError, OSError."""
    check(path)
    annotations = volume.metadata.annotations
    if LAYOUT in annotations and LOSS_ACCEPTED not in annotations and not exists(path):
        raise ConfigError(missing_message(volume, path))
    try:
        path.mkdir()
    except FileExistsError:
        return path
    path.chmod(0o777)
    return path
