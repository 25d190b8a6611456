"""Detects bind mounts that hold data, and replaces them with claims if the nodes cannot see this machine's files.

A Compose file uses the same syntax for source code (`./src:/app`) and for data (`./data:/var/lib/mysql`). An empty
claim would hide the code that the image has, and a dropped mount would leave the data in the container. So a writable
directory counts as data if it is empty or missing on this machine, or if it is mounted where programs keep their data.
"""

from __future__ import annotations

import hashlib
import os
import re
from collections.abc import Iterable
from pathlib import Path, PurePosixPath
from typing import Any, Final

BIND_SOURCE: Final = "compose.steersman.io/bind-source"  # annotation of a claim: the directory that it replaces
ANONYMOUS: Final = "compose.steersman.io/anonymous-volume"  # annotation of a claim: where its container mounts it
# Annotation of an anonymous volume's claim: its service.
ANONYMOUS_OF: Final = "compose.steersman.io/anonymous-volume-of"
# Annotation of the claim of an image's VOLUME. After `down`, no container mounts it again.
OF_IMAGE: Final = "compose.steersman.io/image-volume"
DISPOSABLE: Final = "compose.steersman.io/disposable"  # annotation of an anonymous volume's claim that `down` deletes
# Annotation of a Deployment whose bind mounts and anonymous volumes keep their data in claims. A Deployment without it
# comes from an earlier version, which kept that data in the container.
DATA_IN_CLAIMS: Final = "compose.steersman.io/data-in-claims"
_SYSTEM: Final = ("/dev", "/etc", "/proc", "/run", "/sys", "/var/run", "/var/lib/docker")
_DATA_ROOTS: Final = ("/var/lib", "/var/opt", "/bitnami")
_DATA_NAME: Final = re.compile(r"(.*[-_.])?(data|db|database|storage|uploads)|pgdata|oradata|datadir")
_PLACEHOLDERS: Final = frozenset((".gitkeep", ".gitignore", ".keep"))


def is_data_path(target: str) -> bool:
    """Whether a path in a container is a conventional place for data."""
    path = PurePosixPath(target)
    return any(map(path.is_relative_to, _DATA_ROOTS)) or any(map(_DATA_NAME.fullmatch, path.parts))


def has_files(source: Path) -> bool:
    """Whether a local directory has contents. An unreadable directory counts, because a database has taken it over."""
    try:
        return any(entry.name not in _PLACEHOLDERS for entry in source.iterdir())
    except FileNotFoundError:
        return False
    except PermissionError:
        return True


def holds_data(mount: dict[str, Any]) -> bool:
    """Whether a service writes data to this bind mount that must outlive its container."""
    source = Path(mount["source"])
    if mount.get("read_only") or any(map(source.is_relative_to, _SYSTEM)) or (source.exists() and not source.is_dir()):
        return False
    return is_data_path(mount["target"]) or not has_files(source)


def portable_source(source: str, project_directory: Path) -> str:
    """A mount's source in a form that is the same in every checkout of the project."""
    return os.path.relpath(source, project_directory) if Path(source).is_relative_to(project_directory) else source


def digest(text: str) -> str:
    """A suffix that keeps apart the claims of paths that differ only in punctuation."""
    return hashlib.sha256(text.encode()).hexdigest()[:6]


def anonymous_claims(documents: Iterable[dict[str, Any]], service: str) -> set[str]:
    """The claims of the anonymous volumes that a service declares itself."""
    return {
        document["metadata"]["name"]
        for document in documents
        if document["metadata"].get("annotations", {}).get(ANONYMOUS_OF) == service
    }


def temporary_paths(workload: dict[str, Any]) -> list[str]:
    """Return the mount paths at which a workload has a disk-backed emptyDir."""
    pod = workload["spec"]["template"]["spec"]
    on_disk = {volume["name"] for volume in pod.get("volumes", ()) if volume.get("emptyDir") == {}}
    return [mount["mountPath"] for mount in pod["containers"][0].get("volumeMounts", ()) if mount["name"] in on_disk]


def emptied_paths(old: dict[str, Any], new: dict[str, Any]) -> list[str]:
    """Return the mount paths at which the workload `old` has a disk-backed emptyDir and `new` has a claim."""
    return [path for path in temporary_paths(old) if path in _claims_by_path(new)]


def unsaved_paths(old: dict[str, Any], new: dict[str, Any], shared: Iterable[dict[str, Any]]) -> list[str]:
    """Return the paths whose data would be lost by replacing the Deployment `old` with `new`.

    Earlier versions kept this data in the container instead of a claim. `shared` has the project's new objects,
    including its claims.
    """
    if DATA_IN_CLAIMS in old["metadata"].get("annotations", {}) or not old["spec"].get("replicas"):
        return []
    implicit = {
        document["metadata"]["name"]
        for document in shared
        if document["metadata"].get("annotations", {}).keys() & {BIND_SOURCE, ANONYMOUS}
        and DISPOSABLE not in document["metadata"]["annotations"]
    }
    before = _claims_by_path(old)
    return [path for path, claim in _claims_by_path(new).items() if claim in implicit and path not in before]


def _claims_by_path(workload: dict[str, Any]) -> dict[str, str]:
    """The claims that a workload's container can write to, by mount path."""
    pod = workload["spec"]["template"]["spec"]
    claims = {
        volume["name"]: volume["persistentVolumeClaim"]["claimName"]
        for volume in pod.get("volumes", ())
        if "persistentVolumeClaim" in volume
    }
    mounts = [mount for mount in pod["containers"][0].get("volumeMounts", ()) if not mount.get("readOnly")]
    return {mount["mountPath"]: claims[mount["name"]] for mount in mounts if mount["name"] in claims}
