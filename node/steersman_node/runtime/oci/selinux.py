"""The SELinux labels of a container that has `seLinuxOptions`, and of the files that it needs.

Other containers get no label of their own, as under containerd's default configuration.

Parts that the options leave out default to `system_u:system_r:container_t`, with two categories that are derived from
the pod's UID. The root file system and the pod's own volumes get `container_file_t` with the container's level.

On a host without SELinux, the pod runs unlabelled, with the event `SELinuxDisabled`.
"""

from __future__ import annotations

import errno
import hashlib
import os
import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from steersman_node.runtime.containerd import types_pb2
from steersman_node.runtime.interface import CREATE_CONTAINER_ERROR, ContainerSpec, RuntimeFailure

FILE_SYSTEM = Path("/sys/fs/selinux")
# The labels of container-selinux and of the reference policy, without their level.
PROCESS_DEFAULTS: Final = ("system_u", "system_r", "container_t")
FILE_ROLE_AND_TYPE: Final = "object_r:container_file_t"
CATEGORIES: Final = 1024
ATTRIBUTE: Final = "security.selinux"
# The pattern is strict, because a label becomes part of mount options.
_LABEL: Final = re.compile(r"[\w.-]+:[\w.-]+:[\w.-]+:[\w.,:-]+", re.ASCII)
# The file was deleted meanwhile, or its file system is read-only or has a single label, as NFS does.
_SKIPPED: Final = (errno.ENOENT, errno.EROFS, errno.ENOTSUP)


@dataclass(frozen=True, slots=True)
class Labels:
    """The label of a container's processes, and that of its files."""

    process: str
    file: str


def is_enabled() -> bool:
    """Whether the host has SELinux, in enforcing or permissive mode."""
    return (FILE_SYSTEM / "enforce").exists()


def labels(spec: ContainerSpec) -> Labels | None:
    """A container's labels. None if it asks for none, is privileged, or the host has no SELinux.

    Raises:
        RuntimeFailure: CreateContainerError: the host's policy does not know the label.
    """
    if spec.security.selinux is None or spec.security.privileged or not is_enabled():
        return None
    defaults = (*PROCESS_DEFAULTS, pod_level(spec.key.pod_uid))
    user, role, kind, level = (part or default for part, default in zip(spec.security.selinux, defaults, strict=True))
    chosen = Labels(f"{user}:{role}:{kind}:{level}", f"{user}:{FILE_ROLE_AND_TYPE}:{level}")
    for label in (chosen.process, chosen.file):
        if not (_LABEL.fullmatch(label) and _is_valid(label)):
            raise RuntimeFailure(
                CREATE_CONTAINER_ERROR,
                f"the node's SELinux policy does not know the label {label!r}: correct seLinuxOptions, or install the "
                "policy for containers (container-selinux)",
            )
    return chosen


def pod_level(pod_uid: str) -> str:
    """Return a pod's default MCS level. Its two categories derive from the pod's UID, so restarts do not change them."""
    number = int.from_bytes(hashlib.sha256(pod_uid.encode()).digest())
    number, first = divmod(number, CATEGORIES)
    second = (first + 1 + number % (CATEGORIES - 1)) % CATEGORIES
    return f"s0:c{min(first, second)},c{max(first, second)}"


def labelled_root(layers: Sequence[types_pb2.Mount], label: str) -> list[types_pb2.Mount]:
    """The mounts of a root file system, with the option that gives all of its files a label."""
    return [
        types_pb2.Mount(type=layer.type, source=layer.source, options=[*layer.options, f'context="{label}"'])
        if layer.type == "overlay"
        else layer
        for layer in layers
    ]


def relabel(paths: Iterable[str], label: str) -> None:
    """Label files, and everything in directories. Pods may write there meanwhile, so no link in them is followed.

    Raises:
        OSError: a label cannot be set.
    """
    for path in map(os.path.realpath, paths):
        if os.path.isdir(path):  # noqa: PTH112
            for _, directories, files, parent in os.fwalk(path):
                for name in (*directories, *files):
                    _set_label(f"/proc/self/fd/{parent}/{name}", label)
        _set_label(path, label)


def _set_label(path: str, label: str) -> None:
    try:
        os.setxattr(path, ATTRIBUTE, label.encode(), follow_symlinks=False)
    except OSError as error:
        if error.errno not in _SKIPPED:
            raise


def _is_valid(label: str) -> bool:
    """Ask the kernel whether its policy allows a label."""
    try:
        with (FILE_SYSTEM / "context").open("r+b", buffering=0) as query:
            query.write(label.encode() + b"\0")
    except OSError as error:
        return error.errno != errno.EINVAL  # after any other error, the OCI runtime decides
    return True
