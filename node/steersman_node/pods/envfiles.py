"""Reads the values of a container's `fileKeyRef` variables from the pod's emptyDirs, at each start of the container.

The agent reads as root, and the pod's containers can change the volume at any time. So a path is resolved one directory
descriptor at a time, with the volume as its root, and only a regular file of limited size is opened.

An optional variable whose file does not exist is left out, as the field's documentation promises. The kubelet does not
start the container.
"""

from __future__ import annotations

import errno
import os
import stat
from contextlib import ExitStack
from pathlib import Path
from typing import Final

from steersman.types.core import FileKeySelector, Pod
from steersman_common.kubelet.environment import FileValues
from steersman_common.kubelet.sources import ConfigError
from steersman_common.pods.envfiles import env_file
from steersman_node.pods.context import ContainerContext
from steersman_node.podspec import envfile
from steersman_node.volumes.pods.volumes import Volumes

MAX_BYTES: Final = 1 << 20  # the size limit of a ConfigMap
MAX_STEPS: Final = 256  # names in a path and in the targets of its symbolic links; each can hold a descriptor


async def values(container: ContainerContext) -> FileValues:
    """Return the values of a container's references. Raises ConfigError or Stopping."""
    pod, host = container.pod, container.pod.host
    result: dict[FileKeySelector, str] = {}
    for variable in container.spec.env:
        reference = variable.value_from.file_key_ref if variable.value_from is not None else None
        if reference is None:
            continue
        if value := await pod.unless_stopping(host.in_thread(_value, host.volumes, pod.pod, reference)):
            result[reference] = value
    return result


def _value(volumes: Volumes, pod: Pod, reference: FileKeySelector) -> str:
    """Return a value, or "" for an optional one that is missing. As in the kubelet, an empty value counts as missing."""
    place = env_file(reference)
    volume = next((volume for volume in pod.spec.volumes if volume.name == reference.volume_name), None)
    if volume is None or volume.empty_dir is None:
        raise ConfigError(f"cannot read {place}: the pod has no emptyDir with that name")
    try:
        value = envfile.value_of(_read(volumes.path(pod, volume), reference.path), reference.key)
        value.encode()
    except OSError as error:
        if error.errno == errno.ENOENT and reference.optional:
            return ""
        raise ConfigError(f"cannot read {place}: {error.strerror}") from None
    except UnicodeEncodeError:
        raise ConfigError(f"key {reference.key} in {place} is not valid UTF-8") from None
    except ValueError as error:
        raise ConfigError(f"couldn't parse env {place}: {error}") from None
    if not value and not reference.optional:
        raise ConfigError(f"couldn't find key {reference.key} in {place}, or its value is empty")
    return value


def _read(root: Path, path: str) -> str:
    """Return the text of a file below `root`. Raises OSError."""
    with ExitStack() as opened:
        handle = _resolve(root, path, opened)
        if not stat.S_ISREG(os.fstat(handle).st_mode):
            raise OSError(errno.EINVAL, "it is not a regular file")
        with Path(f"/proc/self/fd/{handle}").open("rb") as file:
            content = file.read(MAX_BYTES + 1)
    if len(content) > MAX_BYTES:
        raise OSError(errno.EFBIG, f"it is larger than {MAX_BYTES >> 20} MiB")
    return content.decode(errors="surrogateescape")


def _resolve(root: Path, path: str, opened: ExitStack) -> int:
    """Return an O_PATH descriptor of a path in which "/" and ".." cannot lead above `root`. Raises OSError."""

    def open_path(name: str | Path, parent: int | None = None) -> int:
        handle = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=parent)
        opened.callback(os.close, handle)
        return handle

    ancestors, names = [open_path(root)], path.split("/")
    for _ in range(MAX_STEPS):
        if not names:
            return ancestors[-1]
        name = names.pop(0)
        if name == "..":
            ancestors = ancestors[:-1] or ancestors
        elif name not in ("", "."):
            handle = open_path(name, ancestors[-1])
            if stat.S_ISLNK(os.fstat(handle).st_mode):
                target = os.readlink("", dir_fd=handle)
                ancestors = ancestors[:1] if target.startswith("/") else ancestors
                names = target.split("/") + names
            else:
                ancestors.append(handle)
    raise OSError(errno.ELOOP, os.strerror(errno.ELOOP))
