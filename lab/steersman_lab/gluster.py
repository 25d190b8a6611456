"""Installs GlusterFS, which provides a lab's shared storage (`sharedstorage`)."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from typing import Final

from steersman_cli.machine import debian
from steersman_common.volumes.local import SHARED_PATH
from steersman_lab.topology import STORAGE_ADDRESS, LabError

PACKAGES: Final = {"glusterd": "glusterfs-server", "glusterfs": "glusterfs-client"}  # program -> package
VOLUME: Final = "shared"
SERVER: Final = ("/usr/sbin/glusterd", "--no-daemon", "--log-file=/var/log/steersman/glusterd.log")
# Unmount first, because a crashed client leaves an unresponsive mount behind.
CLIENT: Final = (
    "/bin/sh",
    "-c",
    (
        f"umount --lazy {SHARED_PATH} 2>/dev/null; mkdir -p {SHARED_PATH}; "
        f"exec /usr/sbin/glusterfs --no-daemon --volfile-server={STORAGE_ADDRESS} --volfile-id={VOLUME} "
        f"--log-file=/var/log/steersman/shared.log {SHARED_PATH}"
    ),
)


def install(progress: Callable[[str], None]) -> None:
    """Install GlusterFS where it is missing. Raises LabError."""
    packages = [package for program, package in PACKAGES.items() if shutil.which(program) is None]
    if not packages:
        return
    if not debian.can_install():
        raise LabError(f"shared storage requires the Debian packages {' and '.join(packages)}")
    progress(f"installing the Debian packages {' and '.join(packages)} for shared storage (first use only)")
    if error := debian.install(*packages):
        raise LabError(f"cannot install {' and '.join(packages)}: {error}")
