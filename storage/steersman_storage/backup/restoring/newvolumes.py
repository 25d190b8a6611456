"""Decides which PersistentVolume a claim gets that has none yet, and where. Pure functions."""

from __future__ import annotations

from collections.abc import Mapping
from typing import NamedTuple

from steersman.document import Document, annotations_of
from steersman.types import Node
from steersman_common.volumes import builder as volumebuilder
from steersman_common.volumes import classes, local
from steersman_common.volumes.data import DATA_ID
from steersman_common.volumes.lineage import LINEAGE
from steersman_storage.backup.contents.selection import claim_key
from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.backup.restoring.destinations import Request
from steersman_storage.backup.restoring.restoresource import Source
from steersman_storage.volumes import placement


class ClassLookup(NamedTuple):
    """A claim's StorageClass. `denial` is the API's message if the user may not read it."""

    document: Document | None = None
    denial: str | None = None


class NewVolume(NamedTuple):
    """A PersistentVolume, and how it differs from what its claim asks for."""

    document: Document
    warnings: list[str]


def request(
    source: Source, claim: Document, storage_class: ClassLookup, nodes: Mapping[str, Node], target: str | None
) -> Request:
    """Return the request to choose the volume's node. Raises BackupError, VolumeError."""
    saved = source.saved
    # The original's node may only be down, and have newer data. A second claim need not wait for it.
    if saved.node in nodes and not target and claim_key(claim) == saved.claim:
        placement.ready_node(nodes, saved.node)
    settings = _settings(source, claim, storage_class)
    return Request(
        claim_key(claim), saved.claim, saved.node, is_shared=settings.is_shared, needs_btrfs=settings.is_replicated
    )


def build(source: Source, claim: Document, storage_class: ClassLookup, name: str, node: Node) -> NewVolume:
    """Raises BackupError."""
    original = source.volume
    settings = _settings(source, claim, storage_class)
    warnings = []
    if problem := _class_problem(claim, storage_class):
        warnings.append(
            f"the claim {claim_key(claim)} gets a volume like the saved one, and not one of its class "
            f"{classes.class_name(claim)}: {problem}"
        )

    capacity = volumebuilder.restored_capacity(claim, original)
    enlarged = volumebuilder.enlarged_capacity(capacity, source.saved.part.size)
    if enlarged and _gains_limit(original, settings, claim):
        warnings.append(f"the claim {claim_key(claim)} gets {enlarged} instead of {capacity}, so that its data fits")
        capacity = enlarged

    volume = volumebuilder.build_volume(name, volumebuilder.request_of(claim, capacity), settings, node)
    metadata = volume["metadata"]
    metadata["labels"] = original["metadata"].get("labels", {})
    metadata["annotations"][DATA_ID] = source.data_id
    metadata["annotations"][LINEAGE] = source.lineage.text
    if fingerprint := annotations_of(original).get(local.FINGERPRINT):
        metadata["annotations"][local.FINGERPRINT] = fingerprint
    return NewVolume(volume, warnings)


def _gains_limit(original: Document, settings: volumebuilder.Settings, claim: Document) -> bool:
    """Whether data gets a stricter limit than it had. A default claim may have outgrown its size, and stays as it was."""
    if not volumebuilder.settings_of_volume(original).has_size_limit:
        return settings.has_size_limit
    was_directory = annotations_of(original).get(local.LAYOUT) != local.IMAGE
    is_file_system = original["spec"]["volumeMode"] == "Filesystem"
    return was_directory and is_file_system and volumebuilder.needs_image(settings, claim)


def _class_problem(claim: Document, storage_class: ClassLookup) -> str | None:
    """Return why a claim's class cannot provide its volume."""
    if storage_class.denial:
        return f"the class cannot be read ({storage_class.denial})"
    if not classes.class_name(claim):
        return None
    return volumebuilder.class_problem(claim, storage_class.document) or None


def _settings(source: Source, claim: Document, storage_class: ClassLookup) -> volumebuilder.Settings:
    try:
        return volumebuilder.settings_for(claim, storage_class.document, source.volume)
    except volumebuilder.UnsuitableClassError:
        raise BackupError(
            f"the claim {claim_key(claim)} cannot get a volume of its class {classes.class_name(claim)}: "
            f"{_class_problem(claim, storage_class)}. Restore into a claim of another class with --into"
        ) from None
