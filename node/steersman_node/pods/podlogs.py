"""Provides containers' logs at the kubelet's paths, where log collectors look for them.

    /var/log/pods/NAMESPACE_POD_UID/CONTAINER/N.log         the files
    /var/log/containers/POD_NAMESPACE_CONTAINER-ID.log      a symbolic link to each file

Both directories are in the agent's data directory, and are mounted at these paths. Links would not do: a collector that
mounts only /var/log could not follow them. Pods run without these paths, so failures are only logged.
"""

from __future__ import annotations

import logging
import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from steersman.types.core import Pod
from steersman_common.kubelet.state import ContainerLocal
from steersman_common.kubelet.streams import log_instance, no_previous_instance
from steersman_node.host import mounts as kernel
from steersman_node.runtime.interface import Container, ContainerKey
from steersman_node.runtime.stdio.logs import rotated

log = logging.getLogger(__name__)

HOST_LOG_DIR: Final = Path("/var/log")
LINK_TARGET_DIR: Final = HOST_LOG_DIR / "pods"
MAX_STEM: Final = 255 - len(".log")  # the file name limit; the kubelet also truncates longer names


def _links_dir(logs_dir: Path) -> Path:
    return logs_dir.with_name("loglinks")


def bind_mount(logs_dir: Path, host_log_dir: Path = HOST_LOG_DIR) -> None:
    """Mount both directories. Files that are already there, such as a real kubelet's, are never covered."""
    try:
        for source, mount_point in (
            (logs_dir, host_log_dir / "pods"),
            (_links_dir(logs_dir), host_log_dir / "containers"),
        ):
            source.mkdir(parents=True, exist_ok=True)
            mount_point.mkdir(parents=True, exist_ok=True)
            if mount_point.samefile(source):
                continue
            if mount_point.stat().st_nlink == 0:  # still mounted from a data directory that has been deleted
                kernel.unmount(mount_point)
            if any(mount_point.iterdir()):
                raise FileExistsError(f"{mount_point} contains other files. Move them away, and restart the agent")
            kernel.mount(str(source), mount_point, flags=kernel.MS_BIND)
    except OSError as error:
        log.warning("log collectors will not find this node's pod logs, which are in %s: %s", logs_dir, error)


def link(logs_dir: Path, container: Container) -> None:
    """Create the link of a container that was started or adopted."""
    key = container.key
    stem = f"{key.pod}_{key.namespace}_{key.container}-{container.id}"[:MAX_STEM]
    path = _links_dir(logs_dir) / f"{stem}.log"
    target = LINK_TARGET_DIR.joinpath(*Path(container.log_path).parts[-3:])
    try:
        path.parent.mkdir(exist_ok=True)
        if path.is_symlink() and path.readlink() == target:
            return
        path.unlink(missing_ok=True)  # truncated names of different instances can collide
        path.symlink_to(target)
    except OSError as error:
        log.warning("log collectors will not find the log of %s in pod %s: %s", key.container, key.pod, error)


def log_attempt(pod: Pod, name: str, state: ContainerLocal | None, *, previous: bool) -> int:
    """Return the attempt number of the container instance whose log is requested.

    Raises:
        RefusedError: the container has not started yet, or has no previous instance.
    """
    if state is not None and state.container_id and state.last is None and not previous:
        container_id = state.container_id  # also while a stopped container waits to start again
    else:
        container_id = log_instance(pod, name, state, previous=previous)
    assert state is not None
    for attempt in range(state.attempt, max(-1, state.attempt - 3), -1):
        if container_id.startswith(ContainerKey(pod.uid, pod.namespace, pod.name, name, attempt).stem):
            return attempt
    raise no_previous_instance(pod, name)


def remove_dangling_links(logs_dir: Path, pod: str = "") -> None:
    """Remove the links whose log files were deleted: all of them, or those of the pods with one name."""
    links_dir = _links_dir(logs_dir)
    if not links_dir.is_dir():
        return
    for name in os.listdir(links_dir):  # noqa: PTH208 - builds no Path for the links of other pods
        if not name.startswith(pod[:MAX_STEM]):
            continue
        path = links_dir / name
        with suppress(OSError):
            file = logs_dir.joinpath(*path.readlink().parts[-3:])
            # The file is missing for a moment while it is rotated.
            if not file.exists() and not rotated(file, 1).exists():
                path.unlink()
