"""Saves the cluster's own images in a backup, and puts them back.

An image that a workload names by digest is also saved under a tag that is derived from the digest, because its own tag
may have moved, before the backup or before the restore. That tag is restored only if the cluster lacks the image.
"""

from __future__ import annotations

import re
import tempfile
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from itertools import chain
from pathlib import Path
from typing import IO, Final, cast

from steersman_common.clusterimages import archives, transfer
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.images.manifests import digest_tag
from steersman_common.images.reference import Reference, parse
from steersman_common.process.scratch import scratch_directory
from steersman_storage.backup.contents import catalog
from steersman_storage.backup.contents.catalog import Backup, Manifest, Omission
from steersman_storage.backup.repository.restic import BackupError, Restic
from steersman_storage.imageroom import ScratchRoom
from steersman_storage.volumes.transfer import Progress

FILE: Final = "images.tar"
ALL: Final = "the cluster's images"  # the subject of a manifest's failure that affects all images


def save(registry: ClusterRegistry, restic: Restic, manifest: Manifest, progress: Progress) -> None:
    """Add all images to a backup. Raises ApiError, BackupError."""
    names = []
    by_digest: dict[Reference, Reference] = {}
    for image in registry.list():
        name = parse(f"{image.name}:{image.tag}")
        if image.missing:
            manifest.failed.append(
                Omission(f"image {name.familiar}", "its contents are missing; see `steer image list`")
            )
        else:
            names.append(name)
        for digest in image.in_use:
            pinned = replace(name, tag=digest_tag(digest), digest=digest)
            if registry.has_image(pinned):
                by_digest[replace(pinned, digest="")] = pinned
            elif digest != image.digest:
                manifest.failed.append(Omission(f"image {name.familiar}@{digest}", "its contents are missing"))
    if names := [*names, *(pinned for name, pinned in by_digest.items() if name not in names)]:
        progress.begin(f"saving {len(names)} image{'s' * (len(names) != 1)}")
        with catalog.writing(restic, manifest, FILE, progress) as writer:
            transfer.save(registry, names, cast("IO[bytes]", writer), lambda _message: None)
        manifest.images, manifest.image_names = writer.part, [str(replace(name, digest="")) for name in names]


def _saved_name(text: str) -> Reference:
    """Return the name that an image has in a backup, if it was saved."""
    name = parse(text)
    return replace(name, tag=digest_tag(name.digest), digest="") if name.digest else name


def _is_spare(registry: ClusterRegistry, name: Reference) -> bool:
    """Whether a tag only stands for a digest that the cluster has."""
    digest = name.tag.replace("-", ":")
    return bool(re.fullmatch(r"sha256:[0-9a-f]{64}", digest)) and registry.has_image(replace(name, digest=digest))


def restore(
    registry: ClusterRegistry, backup: Backup, target: Callable[[Reference], Reference | None], progress: Progress
) -> Iterator[str]:
    """Restore the images that the cluster lacks, and yield their names. Raises ApiError, BackupError.

    `target` gives the name under which to restore an image, or None to leave it out.
    """
    present = {str(parse(f"{image.name}:{image.tag}")) for image in registry.list() if not image.missing}
    sources = chain([backup], backup.older(FILE) if backup.is_default else ())
    first = next((source for source in sources if all(entry.what != ALL for entry in source.manifest.failed)), None)
    if first is None:
        raise BackupError(
            f"backup {backup.manifest.id} failed to save them: restore an older backup, or push them again"
        )
    unsaved = [entry.what.removeprefix("image ") for entry in first.manifest.failed if entry.what.startswith("image ")]
    targets = {str(image): target(image) for image in map(_saved_name, (*first.manifest.image_names, *unsaved))}
    lacking = {name: new for name, new in targets.items() if new is not None and str(new) not in present}
    for source in chain([first], sources):
        needed = {}
        for name in source.manifest.image_names:
            if name in lacking:
                needed[name] = lacking.pop(name)
        if needed and source is not backup:
            progress.warn(f"using the older backup {source.manifest.id} for the images {', '.join(needed)}")
        yield from _load(registry, source, needed, progress)
        lacking = {name: new for name, new in lacking.items() if not _is_spare(registry, new)}
        if not lacking:
            return
    raise BackupError(
        f"backup {backup.manifest.id} failed to save {', '.join(lacking)}: restore an older backup, or push them again"
    )


def _load(registry: ClusterRegistry, backup: Backup, needed: Mapping[str, Reference], progress: Progress) -> list[str]:
    part = backup.manifest.images
    needed = {saved: name for saved, name in needed.items() if not _is_spare(registry, name)}
    if not needed or part is None:
        return []
    progress.begin(f"restoring {len(needed)} image{'s' * (len(needed) != 1)}", part.size)
    loaded = []
    room = ScratchRoom(registry.nodes)
    with tempfile.TemporaryDirectory(dir=scratch_directory()) as directory:
        path = Path(directory, FILE)
        with path.open("wb") as file:
            for chunk in backup.read(part):
                room.check(len(chunk))
                progress.advance(file.write(chunk))
        with archives.opened(path) as archive:
            for saved in archive.images():
                for name in saved.names:
                    target = needed.get(str(name))
                    if target is not None and not _is_spare(registry, target):  # its own tag came first
                        transfer._load_one(archive, saved, target, registry, lambda _message: None)  # noqa: SLF001
                        loaded.append(target.familiar)
    return sorted(loaded)
