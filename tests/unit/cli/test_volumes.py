"""Which volumes are orphaned or missing, and which keep a node from being removed."""

from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import pytest

from steersman_cli.volumes import erasure, hints, moving, recovery, removal
from steersman_common.volumes.lineage import Lineage
from steersman_common.volumes.listing import Disks, Listing, Presence, Volume, compare, from_trash, join
from steersman_common.volumes.local import DATA_MISSING, FINALIZER, LEFT_ON, PROBLEM
from steersman_common.volumes.trash import TrashedVolume
from steersman_common.wellknown import HOSTNAME

NODES = [{"metadata": {"name": name, "labels": {HOSTNAME: f"{name}.lan"}}} for name in ("n1", "n2")]


def stored(name, node="n1", phase="Bound", policy="Delete", annotations=None):
    term = {"matchExpressions": [{"key": HOSTNAME, "operator": "In", "values": [f"{node}.lan"]}]}
    return {
        "metadata": {"name": name, "uid": f"uid-{name}", "annotations": annotations or {}},
        "spec": {
            "capacity": {"storage": "1Gi"},
            "claimRef": {"namespace": "shop", "name": f"claim-{name}"},
            "local": {"path": f"/v/{name}"},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
            "persistentVolumeReclaimPolicy": policy,
        },
        "status": {"phase": phase},
    }


def test_the_store_is_compared_with_the_disks():
    volumes = [stored("a"), stored("b", annotations={PROBLEM: DATA_MISSING}), stored("c", node="gone")]
    listed = compare(volumes, NODES, {"n1": [{"path": "/v/a"}, {"path": "/v/d", "claim": "shop/old"}]})
    assert {volume.name: volume.status for volume in listed} == {
        "a": "Bound",
        "b": "Missing",
        "c": "Missing",
        "d": "Orphaned",
    }
    assert recovery.select(listed, "old", "shop", orphans_first=True).name == "d"
    with pytest.raises(recovery.VolumeError, match="no local volume"):
        recovery.select(listed, "old", "default", orphans_first=True)


@pytest.mark.parametrize(
    ("description", "orphaned"), [({"uid": "uid-a"}, False), ({}, False), ({"uid": "earlier"}, True)]
)
def test_a_volume_that_another_node_sees_too_is_no_orphan_but_an_outdated_copy_is(description, orphaned):
    listed = compare([stored("a")], NODES, {"n2": [{"path": "/v/a", **description}]})
    assert ("Orphaned" in [volume.status for volume in listed]) == orphaned


@pytest.mark.parametrize(
    ("volumes", "on_disk", "refused"),
    [
        ([stored("a")], [], True),
        ([stored("a", phase="Released", policy="Retain")], [], True),
        ([], [{"path": "/v/a"}], True),
        ([stored("a", phase="Released")], [{"path": "/v/a"}], False),
        ([stored("a", annotations={PROBLEM: DATA_MISSING})], [], True),  # its disk may only be unmounted
    ],
)
def test_a_node_with_data_is_not_removed(volumes, on_disk, refused):
    listing = Listing(compare(volumes, NODES, {"n1": on_disk}), {})
    refusal, check = removal.refusal("n1", listing, "--flag"), removal.refusal("n1", listing, "")
    assert (check.startswith("Removing n1 would delete") and "add --delete-volumes to" in check) == refused
    assert ("\n  a " in refusal and "--flag" in refusal) if refused else refusal == ""


@pytest.mark.parametrize("old_node", ["n1", "gone"])
def test_a_claims_name_means_its_own_volume_except_when_deleting(old_node):
    def volume(name, **options):
        document = stored(name, **options)
        document["spec"]["claimRef"]["name"] = "db"
        return compare([document], NODES, {})[0]

    old, new = volume("old", node=old_node, phase="Released"), volume("new")
    assert recovery.select([old, new], "db", "shop", orphans_first=False) is new
    assert recovery.select([old], "db", "shop", orphans_first=False) is old
    with pytest.raises(recovery.VolumeError, match="several"):
        recovery.select([old, new], "db", "shop", orphans_first=True)
    with pytest.raises(recovery.VolumeError, match="several"):
        recovery.select([volume("db", phase="Released"), new], "db", "shop", orphans_first=False)


async def move_erases(monkeypatch, copy: Volume, **moved) -> bool:
    """Whether a move to n2 erases this copy on n1."""
    volume = Volume("v", "Bound", "n2", "/v", **{"presence": Presence.PRESENT, **moved})
    monkeypatch.setattr(moving, "list_volumes", AsyncMock(return_value=Listing([copy], {}, elsewhere=[volume])))
    monkeypatch.setattr(moving.recovery, "delete", delete := AsyncMock())
    await moving._delete_copy(Mock(), volume, "n1", "old", Mock())
    return delete.called


@pytest.mark.parametrize(
    ("status", "path", "uid", "erased"),
    [
        ("Orphaned", "/v", "old", True),
        ("Orphaned", "/v", "", True),
        ("Orphaned", "/v", "other", False),
        ("Orphaned", "/w", "old", False),
        ("Released", "/v", "old", False),
    ],
)
async def test_a_move_erases_only_its_own_old_copy(monkeypatch, status, path, uid, erased):
    assert await move_erases(monkeypatch, Volume("v", status, "n1", path, document={"uid": uid})) == erased


@pytest.mark.parametrize(("versions", "erased"), [(("a", "b"), True), (("a",), False), (("a", "c"), False)])
async def test_a_move_keeps_an_old_copy_that_the_volume_no_longer_contains(monkeypatch, versions, erased):
    copy = Volume("v", "Orphaned", "n1", "/v", document={"uid": "old"}, lineage=Lineage(("a", "b")))
    assert await move_erases(monkeypatch, copy, lineage=Lineage(versions, changed=True)) == erased


@pytest.mark.parametrize("presence", [Presence.ABSENT, Presence.UNKNOWN])
async def test_a_move_keeps_the_old_copy_until_the_new_node_confirms_the_data(monkeypatch, presence):
    with pytest.raises(recovery.VolumeError, match="no other node confirms"):
        await move_erases(monkeypatch, Volume("v", "Orphaned", "n1", "/v", document={"uid": "old"}), presence=presence)


@pytest.mark.parametrize("answer", ["it is not connected", Disks([], {"/v": "the disk of /v is not mounted"})])
def test_a_node_that_cannot_search_its_disks_is_not_removed(answer):
    assert "Cannot tell" in removal.refusal("n1", join([], [], NODES, {"n1": answer}).on("n1"), "--flag")


def test_a_silent_agent_does_not_keep_a_host_that_the_caller_has_searched():
    listing = join([], [], NODES, {"n1": "it is not connected"}).on("n1")
    assert removal.refusal("n1", listing, "--flag", host_has_no_volumes=True) == ""


@pytest.mark.parametrize(("own_answer", "refused"), [(Disks([{"path": "/v/a", "uid": "uid-a"}]), False), ("off", True)])
def test_data_that_two_nodes_show_counts_until_its_own_node_confirms_it(own_answer, refused):
    answers = {"n1": own_answer, "n2": Disks([{"path": "/v/a", "uid": "uid-a"}])}
    assert bool(removal.refusal("n2", join([stored("a")], [], NODES, answers).on("n2"), "--flag")) == refused


def test_a_copy_without_a_description_is_an_orphan_if_the_volumes_own_data_has_one():
    listed = compare([stored("a")], NODES, {"n1": [{"path": "/v/a", "uid": "uid-a"}], "n2": [{"path": "/v/a"}]})
    assert [volume.status for volume in listed] == ["Bound", "Orphaned"]


def test_the_disk_of_a_missing_volume_in_another_node_is_an_orphan():
    listed = compare([stored("a", node="gone")], NODES, {"n2": [{"path": "/v/a", "uid": "uid-a"}]})
    assert [volume.status for volume in listed] == ["Missing", "Orphaned"]


@pytest.mark.parametrize(("hand_made", "refused"), [(["a"], True), ([], False), (None, True)])
def test_a_node_with_the_data_of_a_host_path_volume_is_not_removed(hand_made, refused):
    volume = stored("a")
    volume["spec"]["hostPath"] = volume["spec"].pop("local")
    del volume["spec"]["nodeAffinity"]
    listing = join([volume], [], NODES, {"n1": Disks([], {}, hand_made)}).on("n1")
    assert ("copy /v/a from n1" in removal.refusal("n1", listing, "--flag")) == refused


@pytest.mark.parametrize(("own_node", "is_listed"), [(7, False), (8, True), (None, True), ("off", True)])
def test_a_copy_of_a_trashed_volume_is_listed_unless_it_is_the_same_file(own_node, is_listed):
    def disks(inode):
        return Disks([{"path": "/v/a", "uid": "uid-a", "inode": inode}] if inode else [])

    trashed = TrashedVolume.from_dict({"spec": {"node": "n1", "volumeUID": "uid-a", "volume": stored("a")}})
    answers = {"n1": own_node if own_node == "off" else disks(own_node), "n2": disks(7)}
    listing = join([], [from_trash(trashed)], NODES, answers).on("n2")
    assert bool(removal.refusal("n2", listing, "--flag")) == bool(listing.volumes) == is_listed


@pytest.mark.parametrize(("node", "refused"), [("n1", True), ("n2", False)])
def test_data_that_a_hand_made_volume_has_is_not_deleted(node, refused):
    listing = Listing(compare([stored("pvc-1/pgdata", node)], NODES, {}), {})
    with pytest.raises(recovery.VolumeError, match="uses /v/pvc-1/pgdata") if refused else nullcontext():
        erasure.check_unused(listing, Volume("pvc-1", "Orphaned", "n1", "/v/pvc-1"))


@pytest.mark.parametrize(("node", "is_named"), [("deleted", True), ("n2", False)])
def test_a_deleted_node_is_named_after_its_claim_was_restored_elsewhere(node, is_named):
    listing = join([stored("a", annotations={LEFT_ON: node})], [], NODES, {})
    assert (f"{node} has left the cluster" in " ".join(hints.for_listing(listing))) == is_named


@pytest.mark.parametrize(("nodes", "refused"), [(NODES, True), (NODES[1:], False)])
def test_what_may_be_the_trash_of_a_silent_node_is_not_deleted_as_an_orphan(nodes, refused):
    trashed = TrashedVolume.from_dict({"spec": {"node": "n1", "volumeUID": "uid-a", "volume": stored("a")}})
    listing = join([], [from_trash(trashed)], nodes, {"n2": Disks([{"path": "/v/a", "uid": "uid-a"}])})
    with pytest.raises(recovery.VolumeError, match="trashed volume of n1") if refused else nullcontext():
        erasure.check_unused(listing, listing.volumes[0])


@pytest.mark.parametrize(
    ("node", "answers", "doubt"),
    [
        ("n1", {"n1": Disks([{"path": "/v/a"}])}, ""),
        ("n1", {"n1": "off"}, "Unconfirmed"),
        ("deleted", {}, "Unconfirmed"),
    ],
)
def test_a_restore_is_offered_only_for_trash_that_its_node_has_found(node, answers, doubt):
    trashed = TrashedVolume.from_dict(
        {"metadata": {"finalizers": [FINALIZER]}, "spec": {"node": node, "volume": stored("a")}}
    )
    listing = join([], [from_trash(trashed)], NODES, answers)
    assert hints.doubt_about(listing, listing.trash[0]) == doubt
    assert ("steer volume restore" in " ".join(hints.for_listing(listing))) == (not doubt)
