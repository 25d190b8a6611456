"""`steer doctor` says why a node has no Btrfs, and which replicated volumes a full disk could cost writes."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from steersman.types import Node
from steersman.types.storage import PersistentVolume
from steersman_cli.doctor import replication
from steersman_common.volumes import failover, local

DEBIAN = Node.from_dict({"metadata": {"name": "debian"}, "status": {"declaredFeatures": [failover.FEATURE]}})
ROCKY = Node.from_dict({"metadata": {"name": "rocky"}})
FOREIGN = {"metadata": {"name": "replicated"}, "provisioner": "driver.longhorn.io"}
OWN = failover.storage_class() | {"metadata": {"name": "safe"}}


async def messages(claim_class, classes, nodes, volumes=()):
    objects = {
        "storageclasses": classes,
        "persistentvolumeclaims": [{"spec": {"storageClassName": claim_class}}],
        Node: nodes,
        PersistentVolume: volumes,
    }
    client = AsyncMock(list=AsyncMock(side_effect=lambda kind, *_: SimpleNamespace(items=objects[kind])))
    return [finding.message for finding in await replication.check(client)]


@pytest.mark.parametrize(
    ("claim_class", "classes", "is_reported"),
    [
        ("local", [failover.storage_class()], False),
        ("replicated", [FOREIGN], False),
        ("replicated", [], True),
        ("safe", [OWN], True),
    ],
)
async def test_a_node_without_btrfs_is_reported_only_if_a_claim_needs_it(
    monkeypatch, claim_class, classes, is_reported
):
    monkeypatch.setattr(replication.nodepages, "read", AsyncMock(return_value=(200, "the kernel has no Btrfs")))
    expected = ["rocky cannot keep replicated volumes: the kernel has no Btrfs"] if is_reported else []
    assert await messages(claim_class, classes, [DEBIAN, ROCKY]) == expected


@pytest.mark.parametrize(
    ("answer", "reason"),
    [((200, ""), "after its agent had started"), ((0, "it is off"), "it is off")],
)
async def test_each_answer_of_a_node_has_its_reason(monkeypatch, answer, reason):
    monkeypatch.setattr(replication.nodepages, "read", AsyncMock(return_value=answer))
    (message,) = await messages("replicated", [], [DEBIAN, ROCKY])
    assert reason in message


async def test_a_cluster_of_one_node_is_told_that_it_has_no_copies():
    assert await messages("replicated", [], [DEBIAN]) == ["the cluster has one node, so no volume has a failover copy"]


def volume(name, *, has_data=True):
    annotations = {local.PROVISIONED_BY: local.PROVISIONER, failover.REPLICATED: "true", local.SELECTED_NODE: "debian"}
    if has_data:
        annotations[local.LAYOUT] = local.IMAGE
    spec = {"local": {"path": f"/volumes/{name}"}, "claimRef": {"namespace": "shop", "name": name}}
    return PersistentVolume.from_dict({"metadata": {"name": name, "annotations": annotations}, "spec": spec})


@pytest.mark.parametrize(
    ("answer", "expected"),
    [
        ((200, '{"db": {"problem": null}}'), "a full disk loses none of their writes"),
        ((200, '{"db": {"problem": "it is on zfs", "fix": "move it"}}'), "of the claim shop/db: it is on zfs"),
        ((200, "{}"), "it is unknown whether a full disk on debian can lose writes of the claim shop/db"),
        ((200, "nonsense"), "it is unknown whether"),
        ((404, ""), "can lose writes of the claim shop/db: its agent is too old"),
        ((0, "it is off"), "of the claim shop/db: it is off"),
    ],
)
async def test_each_volume_with_data_is_named_unless_its_node_says_that_it_is_safe(monkeypatch, answer, expected):
    monkeypatch.setattr(replication.nodepages, "read", AsyncMock(return_value=answer))
    (message,) = await messages("replicated", [], [DEBIAN, DEBIAN], [volume("db"), volume("new", has_data=False)])
    assert expected in message
