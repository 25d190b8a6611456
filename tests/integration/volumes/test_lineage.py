"""What an agent records about the copies of a volume, on real directories."""

from __future__ import annotations

import hashlib
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from steersman.types import Pod
from steersman.v1 import streams_pb2 as pb
from steersman_common.volumes.lineage import Ancestry, Lineage, Relation
from steersman_common.volumes.listing import lineage_in
from steersman_common.volumes.local import LOSS_ACCEPTED
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.records import inventory, lineage, provisioned
from tests.integration.volumes.conftest import remove_disks
from tests.integration.volumes.transfers import Frame, Peer, Start, TransferHost

Document = dict[str, Any]


@pytest.fixture
def host(tmp_path: Path) -> Iterator[TransferHost]:
    yield TransferHost(tmp_path)
    remove_disks(tmp_path)


@pytest.fixture
def original(host: TransferHost) -> Document:
    document = host.document(1, watched=True)
    document["metadata"]["uid"] = "uid-1"
    (host.mount(document) / "rows").write_text("saved")
    inventory.describe(PersistentVolume.from_dict(document), host.notes)
    return document


async def export(host: TransferHost, document: Document) -> tuple[bytes, Lineage]:
    start = Start(mode=Start.EXPORT, volumes=[json.dumps(document).encode()], wants_lineage=True)
    await host.streams.serve(start, peer := Peer([]))
    return b"".join(frame.stdout for frame in peer.sent), Lineage.parse(peer.sent[0].volumes_ready.lineages[0])


async def restore(host: TransferHost, document: Document, archive: bytes, saved: Lineage) -> str:
    """Returns the name of the replaced data."""
    start = Start(mode=Start.IMPORT_OVERWRITE, volumes=[json.dumps(document).encode()], lineage=saved.text, hold=True)
    end = Frame(volume_end=pb.VolumeEnd(sha256=hashlib.sha256(archive).hexdigest()))
    await host.streams.serve(start, peer := Peer([Frame(stdin=archive), end, end]))
    return peer.sent[-2].volume_end.replaced


def recorded(host: TransferHost, name: str) -> Lineage:
    return lineage_in(provisioned.read_description(host.parent / name))


def relation(host: TransferHost, document: Document, other: Lineage) -> Relation:
    return recorded(host, document["metadata"]["name"]).relation_to(other)


async def test_an_unused_volume_is_the_same_as_its_backup(host: TransferHost, original: Document) -> None:
    _, saved = await export(host, original)
    inventory.describe(PersistentVolume.from_dict(original), host.notes)
    assert relation(host, original, saved) == Relation.SAME


async def test_a_volume_in_use_is_newer_than_its_backup(host: TransferHost, original: Document) -> None:
    volumes = [{"name": "v", "persistentVolumeClaim": {"claimName": "data-1"}}]
    pod = {"metadata": {"name": "db", "namespace": "shop", "uid": "pod"}, "spec": {"volumes": volumes}}
    host.assignments.pods["shop/db"] = Pod.from_dict(pod)
    _, saved = await export(host, original)
    assert relation(host, original, saved) == Relation.NEWER


async def test_replaced_data_keeps_its_lineage(host: TransferHost, original: Document) -> None:
    archive, saved = await export(host, original)
    lineage.before_write(PersistentVolume.from_dict(original))
    replaced = await restore(host, original, archive, saved)
    assert relation(host, original, recorded(host, replaced)) == Relation.OLDER


async def test_an_archive_without_a_lineage_does_not_inherit_one(host: TransferHost, original: Document) -> None:
    archive, saved = await export(host, original)
    await restore(host, original, archive, Lineage())
    assert relation(host, original, saved) == Relation.UNKNOWN


async def test_a_volume_that_starts_empty_has_no_lineage(host: TransferHost, original: Document) -> None:
    _, saved = await export(host, original)
    original["metadata"]["annotations"][LOSS_ACCEPTED] = "true"
    lineage.before_write(PersistentVolume.from_dict(original))
    assert relation(host, original, saved) == Relation.UNKNOWN


async def test_a_write_that_cannot_be_recorded_makes_the_lineage_unknown(
    host: TransferHost, original: Document, monkeypatch: pytest.MonkeyPatch
) -> None:
    _, saved = await export(host, original)
    monkeypatch.setattr(lineage, "write_atomically", Mock(side_effect=OSError("No space left on device")))
    lineage.before_write(PersistentVolume.from_dict(original))
    assert relation(host, original, saved) == Relation.UNKNOWN


async def test_the_store_learns_new_versions_and_forgets_the_backups_of_replaced_data(
    host: TransferHost, original: Document
) -> None:
    def unrecorded(recorded: Ancestry) -> Ancestry | None:
        original["metadata"]["annotations"] |= {key: value or "" for key, value in recorded.annotations.items()}
        return lineage.unrecorded(PersistentVolume.from_dict(original))

    archive, first = await export(host, original)
    _, second = await export(host, original)
    assert unrecorded(Ancestry(first.versions, ("b1", "b2"))) == Ancestry(second.versions, ("b1", "b2"))
    assert unrecorded(Ancestry(second.versions, ("b1", "b2"))) is None
    await restore(host, original, archive, first)
    assert unrecorded(Ancestry(second.versions, ("b1", "b2"))) == Ancestry(first.versions)
