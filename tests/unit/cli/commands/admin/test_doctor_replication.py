"""`steer doctor` says why a node has no Btrfs, if the cluster wants replicated volumes."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from steersman.types import Node
from steersman_cli.doctor import replication
from steersman_common.volumes import failover

DEBIAN = Node.from_dict({"metadata": {"name": "debian"}, "status": {"declaredFeatures": [failover.FEATURE]}})
ROCKY = Node.from_dict({"metadata": {"name": "rocky"}})
FOREIGN = {"metadata": {"name": "replicated"}, "provisioner": "driver.longhorn.io"}
OWN = failover.storage_class() | {"metadata": {"name": "safe"}}


async def messages(claim_class, classes, nodes):
    objects = {
        "storageclasses": classes,
        "persistentvolumeclaims": [{"spec": {"storageClassName": claim_class}}],
        Node: nodes,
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
    [((404, ""), "too old"), ((200, ""), "after its agent had started"), ((0, "it is off"), "it is off")],
)
async def test_each_answer_of_a_node_has_its_reason(monkeypatch, answer, reason):
    monkeypatch.setattr(replication.nodepages, "read", AsyncMock(return_value=answer))
    (message,) = await messages("replicated", [], [DEBIAN, ROCKY])
    assert reason in message


async def test_a_cluster_of_one_node_is_told_that_it_has_no_copies():
    assert await messages("replicated", [], [DEBIAN]) == ["the cluster has one node, so no volume has a failover copy"]
