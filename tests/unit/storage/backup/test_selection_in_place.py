"""Which directories in place a backup reads."""

import pytest

from steersman.types import Node
from steersman_common.volumes import inplace
from steersman_storage.backup.contents.selection import select_volumes


def selection(agent: str, phase: str = "Bound"):
    status = {"conditions": [{"type": "Ready", "status": "True"}], "nodeInfo": {"kubeletVersion": agent}}
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "one"}, "status": status}
    claim = {
        "metadata": {"name": "data", "namespace": "shop", "uid": "1"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "10Gi"}}},
    }
    volume = inplace.build_volume(claim, Node.from_dict(node), "/srv/data") | {"status": {"phase": phase}}
    return select_volumes([node, volume])


@pytest.mark.parametrize(("version", "is_read"), [("0.9.0", False), ("0.10.0", True)])
def test_backup_fails_for_an_agent_that_cannot_read_the_directory(version, is_read):
    selected = selection(f"v1.36.0+steersman.{version}")
    assert (bool(selected.groups), bool(selected.failed)) == (is_read, not is_read)


def test_directory_without_a_claim_is_skipped():
    selected = selection("v1.36.0+steersman.0.10.0", "Released")
    assert (selected.groups, selected.failed, len(selected.skipped)) == ([], [], 1)
