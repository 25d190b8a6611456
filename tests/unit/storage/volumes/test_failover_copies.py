"""A node with the last copy of a replicated volume is not removed, and other volumes do not inherit that copy."""

from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from steersman.types import Node
from steersman_common.volumes import builder, failover, local
from steersman_common.volumes.failover import FailoverCopy
from steersman_common.volumes.listing import Disks, Listing, Volume
from steersman_storage.backup.noderecovery.placing import Placer
from steersman_storage.backup.noderecovery.survey import Claim, Group
from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.volumes import listing, removal
from steersman_storage.volumes.placement import Fit

CLAIM = {
    "metadata": {"namespace": "shop", "name": "db"},
    "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
}
PATH = f"{local.DEFAULT_PARENT}/pvc-a"
FOUND = Disks([{"path": PATH, "uid": "uid"}])
STATE = {local.LAYOUT: local.IMAGE, failover.NODE: "n2", failover.EPOCH: "e1"}


def replicated(annotations=None):
    settings = builder.settings_of_class(failover.storage_class())
    node = Node.from_dict({"metadata": {"name": "n1"}})
    volume = builder.build_volume("pvc-a", builder.request_of(CLAIM), settings, node)
    volume["metadata"]["uid"] = "uid"
    volume["metadata"]["annotations"] |= STATE | (annotations or {})
    return volume | {"status": {"phase": "Bound"}}


async def refusal_for_n2(monkeypatch, volumes, answer_of_n1):
    """Check the node with the failover copy. Without an answer, n1 has left the cluster."""
    answers = {"n2": Disks([], failover_copies=[FailoverCopy("pvc-a", PATH, "e1", 1, "2027-01-01T00:00:00Z")])}
    if answer_of_n1 is not None:
        answers["n1"] = answer_of_n1
    objects = {"nodes": [{"metadata": {"name": name}} for name in answers], "persistentvolumes": volumes}
    client = AsyncMock(list=AsyncMock(side_effect=lambda kind: SimpleNamespace(items=objects.get(kind, []))))
    monkeypatch.setattr(listing, "list_trash", AsyncMock(return_value=[]))
    monkeypatch.setattr(listing, "_on_disk", AsyncMock(side_effect=lambda _client, node, _parents: answers[node]))
    return removal.refusal("n2", await listing.list_volumes(client, "n2"), "--flag")


async def test_a_node_is_removed_with_a_copy_whose_volume_is_confirmed(monkeypatch):
    assert await refusal_for_n2(monkeypatch, [replicated()], FOUND) == ""


@pytest.mark.parametrize(
    ("volumes", "answer", "advice"),
    [
        ([replicated()], "it is not connected", "If n1 is dead, run `steer node recover n1`"),
        ([replicated()], Disks([]), "n1 does not confirm"),
        ([replicated({local.PROBLEM: local.READ_ONLY})], FOUND, "n1 does not confirm"),
        ([replicated({failover.EPOCH: "e2"})], FOUND, "n1 does not confirm"),
        ([replicated()], None, "n1 is not in the cluster"),
        ([], FOUND, "no volume uses it"),
    ],
)
async def test_a_node_with_what_may_be_the_last_copy_is_not_removed(monkeypatch, volumes, answer, advice):
    refusal = await refusal_for_n2(monkeypatch, volumes, answer)
    assert "may be the last copy" in refusal
    assert advice in refusal


@pytest.mark.parametrize("status", ["Bound", "Released"])
async def test_no_copy_is_promoted_into_the_directory_of_another_volume(status):
    """The other volume is the orphan of an earlier recovery, which a second claim has adopted."""
    adopted = Volume("pvc-a-n2", status, "n2", PATH, "shop/lost-writes")
    finder = Mock(fit_pods=AsyncMock(return_value=Fit([], ["n2"])))
    placer = Placer(AsyncMock(), Listing([adopted], {}), finder, empty=())
    with pytest.raises(BackupError, match=r"n2 has the volume pvc-a-n2 .* Save what you need from that volume"):
        await placer.place_at_copy(Group([Claim("shop/db", replicated())]), {}, "n2")


def test_a_restored_volume_is_replicated_but_has_no_state_of_the_saved_one():
    saved = replicated({failover.PROMOTE: "e1", failover.PROBLEM: "behind"})
    settings = builder.settings_for(CLAIM, None, saved)
    new = builder.build_volume(
        "pvc-b", builder.request_of(CLAIM), settings, Node.from_dict({"metadata": {"name": "n3"}})
    )
    annotations = new["metadata"]["annotations"]
    assert annotations[failover.REPLICATED] == "true"
    assert annotations.keys().isdisjoint((failover.NODE, failover.EPOCH, failover.PROMOTE, failover.PROBLEM))
