"""Small disks with a file system of a given kind."""

import os
import shutil
from pathlib import Path

import pytest

from steersman_node.host.commands import run
from steersman_node.volumes.diskimages import loopdevices
from tests.integration.volumes.conftest import MIB, Disk
from tests.integration.volumes.trashhost import Host

DEVICE_MIB = 320  # XFS needs 300


def device_with(disk: Disk, kind: str) -> Path:
    if not shutil.which(f"mkfs.{kind}"):
        pytest.skip(f"mkfs.{kind} is not installed")
    image = disk.folder / "device.img"
    image.touch()
    os.truncate(image, DEVICE_MIB * MIB)
    run(f"mkfs.{kind}", "-q", *(["-b", "4096"] if kind == "ext4" else []), str(image))
    return loopdevices.attach(image)


def host_on(disk: Disk, kind: str) -> Host:
    host = Host(disk)
    run("mount", str(device_with(disk, kind)), str(host.parent))
    return host
