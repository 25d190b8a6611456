"""Treats the VOLUME directories of a service's image as anonymous volumes, as Docker does. Pure.

If an image loses a `VOLUME` and later regains it, the old data is mounted again. With Docker, the volume starts empty.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Final

import msgspec

from steersman.document import Document

if TYPE_CHECKING:
    from steersman_cli.compose.loading.project import Project

# Annotation of a workload: the VOLUME directories that its conversion considered, as JSON. Versions up to 0.6.0 did not
# set it, and left these directories in the container.
RECORD: Final = "compose.steersman.io/image-volumes"
FROM_IMAGE: Final = "from_image"  # key of a mount that the Compose file does not have


def normal(path: str) -> str:
    """Normalize a path in a container. A Dockerfile may say `VOLUME data/`."""
    return posixpath.normpath(f"/{path.lstrip('/')}")


def uncovered(volumes: Iterable[str], mounted: Iterable[str]) -> list[str]:
    """Return the VOLUME directories at which nothing is mounted. A mount above or below a directory does not count."""
    return sorted(set(map(normal, volumes)) - set(map(normal, mounted)) - {"/"})


def with_image_volumes(
    mounts: Sequence[tuple[str, Document]], name: str, service: Document, volumes: Iterable[str]
) -> list[tuple[str, Document]]:
    """Add the image's volumes to a service's mounts, each of which comes with the service that declares it.

    Every mount in the file takes precedence over a VOLUME, also over one that comes through `volumes_from`.
    """
    declared = [mount["target"] for _, mount in mounts if FROM_IMAGE not in mount]
    declared += _other_targets(service)
    result = []
    for owner, mount in mounts:
        if FROM_IMAGE not in mount or uncovered([mount["target"]], declared):
            result.append((owner, mount))
    for path in uncovered(volumes, [*declared, *(mount["target"] for _, mount in result)]):
        result.append((name, {"type": "volume", "target": path, FROM_IMAGE: True}))
    return result


def _other_targets(service: Document) -> Iterator[str]:
    """Yield the paths that keys other than `volumes` mount."""
    for entry in service.get("tmpfs") or ():
        yield entry.partition(":")[0]
    if service.get("shm_size"):
        yield "/dev/shm"  # noqa: S108 - inside the container
    for section in ("configs", "secrets"):
        for reference in service.get(section) or ():
            yield file_target(section, reference)


def file_target(section: str, reference: Document) -> str:
    """Return the path at which a service mounts one of its configs or secrets."""
    target: str = reference.get("target") or reference["source"]
    if target.startswith("/"):
        return target
    return f"/run/secrets/{target}" if section == "secrets" else f"/{target}"


def sources(services: Mapping[str, Document], name: str) -> set[str]:
    """Return the services whose volumes a service mounts through `volumes_from`, directly or not."""
    others = {entry.partition(":")[0] for entry in services[name].get("volumes_from") or ()} & services.keys()
    return others.union(*(sources(services, other) for other in others))


def with_temporary_volumes(project: Project) -> set[str]:
    """Return the services that get new anonymous volumes for each run. A job keeps those that another job mounts."""
    entries = (entry for service in project.all_services.values() for entry in service.get("volumes_from") or ())
    shared = {entry.partition(":")[0] for entry in entries} - {project.one_off}
    return set(filter(project.runs_once, project.all_services)) - shared


def record(volumes: Iterable[str]) -> str:
    """Return the value of the annotation RECORD."""
    return msgspec.json.encode(sorted(volumes)).decode()


def recorded(workload: Document) -> list[str] | None:
    """Return a workload's record, or None if its containers may keep a VOLUME among their own files."""
    try:
        return msgspec.json.decode(workload["metadata"].get("annotations", {}).get(RECORD, ""), type=list[str])
    except msgspec.DecodeError:
        return None
