"""The volumes, the trash and the failover copies that each release left on its nodes' disks open with all their files."""

from __future__ import annotations

import json

import pytest

from steersman.document import Document
from steersman.types.storage import PersistentVolumeClaim
from steersman_common.volumes import failover, local
from steersman_common.volumes.trash import TRASHED, TrashedVolume
from steersman_control.controllers.storage import trash as trash_controller
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes.failover import copies
from steersman_node.volumes.plugin import VolumeUse
from steersman_node.volumes.pods.volumes import PROVISIONED_RECORDS
from steersman_node.volumes.records import inventory, provisioned
from steersman_node.volumes.sources.local import LocalPlugin
from steersman_node.volumes.space import trashfiles
from steersman_node.volumes.trash import erasure
from tests.compatibility import released_data as samples
from tests.integration.volumes.conftest import Disk
from tests.support.releases import releases_since


class Sample:
    """A node of a sample, with its volumes' paths moved below a temporary directory."""

    def __init__(self, version: str, disk: Disk, node: str = "node-1") -> None:
        self.facts = samples.unpack(version, disk.folder, node)
        self.user = disk.user
        self.parent = disk.folder / node / "volumes"
        self.notes = disk.folder / node / PROVISIONED_RECORDS
        self.plugin = LocalPlugin(self.notes, disk.folder / "mounts", lambda _: 0)
        if (parents := self.notes / inventory.PARENTS).exists():
            parents.write_text(self._moved(parents.read_text()))

    def _moved(self, text: str) -> str:
        return text.replace(local.DEFAULT_PARENT, str(self.parent))

    def _documents(self, documents: list[Document]) -> list[Document]:
        return json.loads(self._moved(json.dumps(documents)))

    def volumes(self) -> dict[str, PersistentVolume]:
        """Return the provisioned volumes by their claims' names."""
        volumes = map(PersistentVolume.from_dict, self._documents(self.facts.volumes))
        return {volume.spec["claimRef"]["name"]: volume for volume in volumes if local.is_local(volume)}

    def trash(self) -> list[TrashedVolume]:
        trash = [TrashedVolume.from_dict(document) for document in self._documents(self.facts.trash)]
        assert {f"gone/{name}" for name in self.facts.contents["gone"]} <= {trashed.claim for trashed in trash}
        return trash

    def seen_by_pod(self, volume: PersistentVolume) -> str:
        use = VolumeUse(self.user, "data", volume.spec["local"], volume)
        return samples.describe(self.plugin.set_up(use))


@pytest.mark.parametrize("version", releases_since(samples.VOLUMES_SINCE))
def test_a_pod_finds_all_files_in_each_volume(version: str, disk: Disk) -> None:
    sample = Sample(version, disk)
    seen = {claim: sample.seen_by_pod(volume) for claim, volume in sample.volumes().items()}
    assert seen == sample.facts.contents["shop"]


@pytest.mark.parametrize("version", releases_since(samples.VOLUMES_SINCE))
def test_the_node_lists_each_volume_without_its_object(version: str, disk: Disk) -> None:
    sample = Sample(version, disk)
    listed = {found["path"]: found for found in inventory.volumes_on_disk(sample.notes, [str(sample.parent)])}
    for volume in sample.volumes().values():
        assert listed[str(provisioned.path_of(volume))]["volumeMode"] == volume.spec["volumeMode"]


@pytest.mark.parametrize("version", releases_since(samples.TRASH_SINCE))
def test_each_trashed_volume_is_restored_with_all_files(version: str, disk: Disk) -> None:
    sample = Sample(version, disk)
    for trashed in sample.trash():
        assert trashed.state == TRASHED
        assert trashfiles.release(trashed, sample.notes), "the node takes the data for erased"
        namespace, name = trashed.claim.split("/")
        claim = PersistentVolumeClaim.from_dict({"metadata": {"namespace": namespace, "name": name, "uid": "new"}})
        restored = trash_controller._restored_volume(trashed, claim)
        restored["metadata"]["uid"] = "restored"
        assert sample.seen_by_pod(PersistentVolume.from_dict(restored)) == sample.facts.contents[namespace][name]


@pytest.mark.parametrize("version", releases_since(samples.TRASH_SINCE))
def test_emptying_the_trash_erases_only_the_trashed_volumes(version: str, disk: Disk) -> None:
    sample = Sample(version, disk)
    for trashed in sample.trash():
        assert erasure.erase_trashed(trashed, sample.notes, []) == ""
    left = {path.stem for path in sample.parent.glob("pvc-*")}
    assert left == {volume.name for volume in sample.volumes().values()}


@pytest.mark.parametrize("version", releases_since(samples.REPLICAS_SINCE))
def test_a_promoted_failover_copy_has_all_files(version: str, disk: Disk) -> None:
    sample = Sample(version, disk, "node-2")
    volume = sample.volumes()["replicated"]
    volume.metadata.annotations[failover.PROMOTE] = copies.read(provisioned.path_of(volume)).copy.epoch
    copies.promote(volume, sample.notes)
    del volume.metadata.annotations[failover.PROMOTE]
    assert sample.seen_by_pod(volume) == sample.facts.contents["shop"]["replicated"]
