"""What claims and workloads record about bind mounts and anonymous volumes."""

from __future__ import annotations

import hashlib
import os
from collections.abc import Iterable
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from steersman_cli.compose.conversion.origins import InPlace

if TYPE_CHECKING:  # `compose ps` starts sooner without the loader
    from steersman_cli.compose.loading.project import Project

BIND_SOURCE: Final = "compose.steersman.io/bind-source"  # annotation of a claim: the directory that it stands for
# Annotation of a claim: the directory that it has adopted, as NODE:PATH.
IN_PLACE: Final = "compose.steersman.io/in-place"
ANONYMOUS: Final = "compose.steersman.io/anonymous-volume"  # annotation of a claim: where its container mounts it
# Annotation of an anonymous volume's claim: its service.
ANONYMOUS_OF: Final = "compose.steersman.io/anonymous-volume-of"
# Annotation of the claim of an image's VOLUME. After `down`, no container mounts it again.
OF_IMAGE: Final = "compose.steersman.io/image-volume"
# Annotation of a Deployment whose bind mounts and anonymous volumes keep their data in claims. A Deployment without it
# comes from an earlier version, which kept that data in the container.
DATA_IN_CLAIMS: Final = "compose.steersman.io/data-in-claims"
ONLY_ADMINISTRATORS: Final = "let an administrator run `steer compose up` once, or use a named volume"
_PLACEHOLDERS: Final = frozenset((".gitkeep", ".gitignore", ".keep"))


def directory_of(project: Project) -> Path:
    """Return the directory to which a project's relative paths refer."""
    return Path(os.path.normpath(project.files[0].absolute().parent)) if project.files else Path.cwd()


def has_files(source: Path) -> bool:
    """Whether a local directory has contents. An unreadable directory counts, because a database has taken it over."""
    try:
        return any(entry.name not in _PLACEHOLDERS for entry in source.iterdir())
    except (FileNotFoundError, NotADirectoryError):
        return False
    except PermissionError:
        return True


def place_of(claim: dict[str, Any]) -> InPlace | None:
    """Return the directory that a claim has adopted. Its volume may have been replaced since."""
    node, _, path = claim["metadata"].get("annotations", {}).get(IN_PLACE, "").partition(":")
    return InPlace(node, path) if path else None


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
