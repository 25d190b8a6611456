"""Mounts the pod log directory at /var/log/pods, where log collectors expect NAMESPACE_POD_UID/CONTAINER/N.log.

It is a mount, not a link: a collector that mounts /var/log from the host finds files in it.
"""

from __future__ import annotations

import logging
from pathlib import Path
from typing import Final

from node.host import mounts as kernel

log = logging.getLogger(__name__)

KUBELET_LOG_DIR: Final = Path("/var/log/pods")


def bind_mount(folder: Path, place: Path = KUBELET_LOG_DIR) -> None:
    """Mount the directory at its usual place. Pods run without it, so whatever prevents that is only logged."""
    try:
        folder.mkdir(parents=True, exist_ok=True)
        place.mkdir(parents=True, exist_ok=True)
        if place.samefile(folder):
            return
        if not place.is_mount() and any(place.iterdir()):
            log.warning(
                "%s already contains other files, so this node's pod logs are available only in %s", place, folder
            )
            return
        kernel.mount(str(folder), place, flags=kernel.MS_BIND)
    except OSError as error:
        log.warning("this node's pod logs are available only in %s: %s", folder, error)
