"""Lists the claims of one `up` that need a look at their origin. Pure.

A new claim always does. An existing one does only if a service is about to start on it and none runs on it yet, because
the owner may have gone back to Docker meanwhile. So an `up` that changes nothing asks no node.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from steersman.document import Document, annotations_of
from steersman_cli.compose.conversion import _binds, _claims, _drivers
from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.conversion.origins import NamedVolume, Origin, Site
from steersman_cli.compose.loading.project import Project

# Annotation of a claim until it has its files: the node whose Docker has them, or FROM_DIRECTORY.
FILLING: Final = "compose.steersman.io/filling-from"
FROM_DIRECTORY: Final = "/"  # no node has this name


class IntakeError(Exception):
    """The project's data cannot be used. The message says why, and what to do."""


@dataclass(frozen=True, slots=True)
class Need:
    """One claim.

    Attributes:
        is_new: it has no files yet. If it `is_unfinished` too, it exists, and waits for them.
        images: of the services that write to it. It is None if they only read it.
    """

    claim: str
    origin: Origin
    is_new: bool
    is_unfinished: bool = False
    images: frozenset[str] | None = None


@dataclass(frozen=True, slots=True)
class Needs:
    """All that `_verdict` must know of a project. `new_services` do not exist in the cluster yet."""

    project: str
    namespace: str
    directory: Path
    site: Site
    claims: tuple[Need, ...]
    new_services: tuple[str, ...]


def needs_of(
    project: Project,
    conversion: Conversion,
    existing: Mapping[str, Document],
    unfinished: Collection[str],
    starting: Collection[str],
    running: Collection[str],
    new_services: Collection[str],
) -> Needs:
    """`existing` has the namespace's claims. `starting` and `running` are services."""
    wanted = {claim for name in starting for claim, _ in _mounts(conversion, name)}
    in_use = {claim for name in running for claim, _ in _mounts(conversion, name)}
    images: dict[str, frozenset[str]] = {}
    for name in conversion.services:
        for claim, is_writable in _mounts(conversion, name):
            if is_writable:
                images[claim] = images.get(claim, frozenset()) | {project.services.get(name, {}).get("image") or name}
    claims = []
    for claim, origin in conversion.origins.items():
        is_new = claim not in existing or claim in unfinished
        if is_new or claim in wanted - in_use:
            claims.append(Need(claim, origin, is_new, claim in unfinished, images.get(claim)))
    has_new_claim = any(need.is_new for need in claims) or not manifests(conversion).keys() <= existing.keys()
    return Needs(
        project=project.name,
        namespace=conversion.namespace,
        directory=_binds.directory_of(project),
        site=conversion.site,
        claims=tuple(claims),
        new_services=tuple(sorted(new_services)) if has_new_claim else (),
    )


def _mounts(conversion: Conversion, service: str) -> Iterator[tuple[str, bool]]:
    """Yield the claim of each of a service's mounts, and whether the mount is writable."""
    if service not in conversion.services:
        return
    pod = conversion.services[service][-1]["spec"]["template"]["spec"]
    sources = {volume["name"]: volume.get("persistentVolumeClaim") for volume in pod.get("volumes", ())}
    for mount in pod["containers"][0].get("volumeMounts", ()):
        if source := sources.get(mount["name"]):
            yield source["claimName"], not mount.get("readOnly")


def manifests(conversion: Conversion) -> dict[str, Document]:
    """Return the claims that the project creates, by name."""
    return {each["metadata"]["name"]: each for each in conversion.shared if each["kind"] == "PersistentVolumeClaim"}


def external_manifest(claim: str, volume: NamedVolume, namespace: str) -> Document:
    """Return the claim for the copy of an external volume. It belongs to no project, so no `down` deletes it."""
    metadata = {"name": claim, "namespace": namespace, "annotations": {_claims.VOLUME: volume.name}}
    manifest = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata}
    _drivers.set_storage(manifest, None, None)
    return manifest


def is_filling(claim: Document) -> bool:
    return FILLING in annotations_of(claim) and bool(claim["spec"].get("volumeName"))
