"""`steer doctor` reports the volumes that are sparse ext4 images."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import msgspec
import pytest

from steersman_cli.doctor import volumes
from steersman_common.volumes import failover, local
from steersman_storage import nodepages

PATH = f"{local.DEFAULT_PARENT}/pvc-1"


def volume(annotations=None, phase="Bound", **spec):
    own = {local.PROVISIONED_BY: local.PROVISIONER, local.SELECTED_NODE: "node-1", local.LAYOUT: local.IMAGE}
    return {
        "metadata": {"name": "pvc-1", "annotations": own | (annotations or {})},
        "spec": {"local": {"path": PATH}, "claimRef": {"namespace": "shop", "name": "data"}, **spec},
        "status": {"phase": phase},
    }


def page(**facts):
    return 200, msgspec.json.encode({"volumes": [{"path": PATH, **facts}]}).decode()


async def findings(monkeypatch, stored, answer):
    monkeypatch.setattr(nodepages, "read", AsyncMock(return_value=answer))
    return await volumes.check(SimpleNamespace(list=AsyncMock(return_value=[stored])))


async def test_a_sparse_image_is_a_warning_with_the_command_that_converts_it(monkeypatch):
    (finding,) = await findings(monkeypatch, volume(), page(sparse=True))
    assert (finding.status, finding.fix) == ("warning", "steer volume move data --to node-1 -n shop")
    assert "shop/data is a sparse disk image" in finding.message


@pytest.mark.parametrize("answer", [page(), (0, "not connected"), (200, '{"volumes": []}')])
async def test_an_image_is_reported_if_its_node_does_not_say_whether_it_is_sparse(monkeypatch, answer):
    (finding,) = await findings(monkeypatch, volume(), answer)
    assert "may be sparse" in finding.message


async def test_a_fully_allocated_image_is_no_problem(monkeypatch):
    assert await findings(monkeypatch, volume(), page(sparse=False)) == []


@pytest.mark.parametrize(
    "stored",
    [
        volume({local.LAYOUT: local.DIRECTORY}),
        volume({local.SIZE: local.RESERVED}),
        volume({failover.REPLICATED: "true"}),
        volume({local.PROBLEM: local.DATA_MISSING}),
        volume(volumeMode="Block"),
        volume(phase="Released"),
    ],
)
async def test_a_volume_that_needs_no_move_is_not_reported(monkeypatch, stored):
    assert await findings(monkeypatch, stored, page(sparse=True)) == []
