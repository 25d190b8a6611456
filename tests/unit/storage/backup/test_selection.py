"""Which volumes a backup copies together, and which it names as left out."""

from __future__ import annotations

from typing import Any
from unittest.mock import Mock

from steersman_common.volumes.local import JOURNAL
from steersman_storage.backup.contents.selection import select_volumes
from steersman_storage.backup.restoring.restoreplan import RestoreOptions
from steersman_storage.backup.restoring.sources import Sources
from tests.unit.storage.backup.documents import document, node, volume


def claim_user(name: str, *claims: str, **spec: Any) -> dict[str, Any]:
    volumes = [{"name": claim, "persistentVolumeClaim": {"claimName": claim}} for claim in claims]
    return document("Pod", name, spec={"nodeName": "a", "volumes": volumes, **spec})


def test_volumes_that_pods_connect_are_copied_together() -> None:
    volumes = [volume(name) for name in ("data", "archive", "wal", "alone")]
    selection = select_volumes(
        [node("a"), *volumes, claim_user("db", "data", "wal"), claim_user("shipper", "wal", "archive")]
    )
    groups = [(sorted(v.name for v in group.volumes), sorted(p.name for p in group.pods)) for group in selection.groups]
    assert sorted(groups) == [(["alone"], []), (["archive", "data", "wal"], ["db", "shipper"])]


def test_what_cannot_be_covered_is_named_and_what_cannot_be_reached_fails() -> None:
    host_path = {
        "volumes": [{"name": "v", "hostPath": {"path": "/srv"}}],
        "containers": [{"name": "c", "volumeMounts": [{"name": "v", "mountPath": "/v"}]}],
    }
    cache = document("PersistentVolumeClaim", "cache", spec={})
    cache["metadata"]["annotations"] = {"steersman.io/backup": "false"}
    volumes = (volume("disk", csi={"driver": "ebs"}), volume("cache"), volume("off", "b"), volume("lost", "gone"))
    selection = select_volumes([node("a"), node("b", "Unknown"), *volumes, cache, claim_user("p", **host_path)])
    assert not selection.groups
    assert [entry.what for entry in selection.skipped] == [
        "claim shop/disk",
        "hostPath /srv in namespace shop",
        "claim shop/cache",
    ]
    assert "CSI driver ebs" in selection.skipped[0].reason
    assert [(entry.what, entry.reason[:14]) for entry in selection.failed] == [
        ("claim shop/off", "b is not Ready"),
        ("claim shop/lost", "its data is mi"),
    ]


def test_a_claim_that_should_have_data_but_has_no_volume_fails() -> None:
    phases = {"restoring": "Pending", "lost": "Lost", "static": "Pending"}
    claims = [
        document("PersistentVolumeClaim", name, spec={"volumeName": "v"}, status={"phase": phase})
        for name, phase in phases.items()
    ]
    claims[0]["metadata"]["annotations"] = {"steersman.io/restoring": "earlier"}
    assert [entry.what for entry in select_volumes(claims).failed] == ["claim shop/restoring", "claim shop/lost"]


async def test_a_foreign_volume_makes_a_backup_partial_until_its_claim_is_excluded() -> None:
    claim = document("PersistentVolumeClaim", "disk", spec={"volumeName": "disk"})
    objects = [node("a"), volume("disk", csi={"driver": "ebs"}), claim]
    failed = select_volumes(objects).failed
    assert [entry.what for entry in failed] == ["claim shop/disk"]
    assert not select_volumes(objects, "another-namespace").failed

    backup = Mock(objects=objects, manifest=Mock(failed=failed, volume=lambda _name: None))
    sources = Sources(Mock(), backup, Mock(), RestoreOptions())
    assert await sources.of_claim(claim) is None, "a restore still binds the claim to that volume"

    key, value = failed[0].reason.split()[-1].split("=")
    claim["metadata"]["annotations"] = {key: value}
    assert not select_volumes(objects).failed


def test_a_deleted_volume_on_a_lost_node_does_not_make_backups_partial() -> None:
    released = volume("old", "gone") | {"status": {"phase": "Released"}}
    released["spec"]["persistentVolumeReclaimPolicy"] = "Delete"
    assert not select_volumes([node("a"), released]).failed
    released["spec"]["persistentVolumeReclaimPolicy"] = "Retain"
    assert select_volumes([node("a"), released]).failed


def test_the_journal_of_a_move_is_called_a_journal() -> None:
    journal = volume("data-journal")
    journal["metadata"]["annotations"] = {JOURNAL: "{}"}
    (skipped,) = select_volumes([node("a"), journal]).skipped
    assert "journal of a move" in skipped.reason
