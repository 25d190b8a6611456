"""Which volumes are orphaned or missing, and which keep a node from being removed."""

from unittest.mock import AsyncMock, Mock

import pytest

from steersman_common.volumes import failover, local
from steersman_common.volumes.lineage import Lineage
from steersman_common.volumes.listing import Disks, Listing, Presence, Volume, compare, from_trash, join
from steersman_common.volumes.local import DATA_MISSING, FINALIZER, LEFT_ON, PROBLEM
from steersman_common.volumes.trash import TrashedVolume
from steersman_common.wellknown import HOSTNAME
from steersman_storage.volumes import deletionchecks, hints, moving, orphaned, removal

NODES = [{"metadata": {"name": name, "labels": {HOSTNAME: f"{name}.lan"}}} for name in ("n1", "n2")]
DISKS_WITH_A = Disks([{"path": "/v/a", "uid": "uid-a"}])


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


def statuses(volumes: list[Volume]) -> list[str]:
    return [volume.status for volume in volumes]


def test_the_store_is_compared_with_the_disks():
    volumes = [stored("a"), stored("b", annotations={PROBLEM: DATA_MISSING}), stored("c", node="gone")]
    listed = compare(volumes, NODES, {"n1": [{"path": "/v/a"}, {"path": "/v/d", "claim": "shop/old"}]})
    assert {volume.name: volume.status for volume in listed} == {
        "a": "Bound",
        "b": "Missing",
        "c": "Missing",
        "d": "Orphaned",
    }
    assert orphaned.select(listed, "old", "shop", orphans_first=True).name == "d"
    with pytest.raises(orphaned.VolumeError, match="no local volume"):
        orphaned.select(listed, "old", "default", orphans_first=True)


@pytest.mark.parametrize("description", [{"uid": "uid-a"}, {}], ids=["same UID", "no description"])
def test_a_volume_that_another_node_sees_too_is_no_orphan(description):
    listed = compare([stored("a")], NODES, {"n2": [{"path": "/v/a", **description}]})
    assert "Orphaned" not in statuses(listed)


def test_a_copy_of_an_earlier_volume_at_the_same_path_is_an_orphan():
    listed = compare([stored("a")], NODES, {"n2": [{"path": "/v/a", "uid": "earlier"}]})
    assert "Orphaned" in statuses(listed)


@pytest.mark.parametrize(
    ("volumes", "on_disk"),
    [
        pytest.param([stored("a")], [], id="bound"),
        pytest.param([stored("a", phase="Released", policy="Retain")], [], id="retained"),
        pytest.param([], [{"path": "/v/a"}], id="orphaned"),
        pytest.param([stored("a", annotations={PROBLEM: DATA_MISSING})], [], id="its disk may only be unmounted"),
    ],
)
def test_a_node_with_data_is_not_removed(volumes, on_disk):
    listing = Listing(compare(volumes, NODES, {"n1": on_disk}), {})

    with_flag = removal.refusal("n1", listing, "--flag")
    assert "\n  a " in with_flag
    assert "--flag" in with_flag
    without_flag = removal.refusal("n1", listing, "")
    assert without_flag.startswith("Removing n1 would delete")
    assert "add --delete-volumes to" in without_flag


def test_a_node_whose_only_volume_is_being_deleted_can_be_removed():
    listing = Listing(compare([stored("a", phase="Released")], NODES, {"n1": [{"path": "/v/a"}]}), {})
    assert removal.refusal("n1", listing, "--flag") == ""
    assert removal.refusal("n1", listing, "") == ""


@pytest.mark.parametrize("old_node", ["n1", "gone"])
def test_a_claims_name_means_its_own_volume_except_when_deleting(old_node):
    def volume(name, **options):
        document = stored(name, **options)
        document["spec"]["claimRef"]["name"] = "db"
        return compare([document], NODES, {})[0]

    old, new = volume("old", node=old_node, phase="Released"), volume("new")
    assert orphaned.select([old, new], "db", "shop", orphans_first=False) is new
    assert orphaned.select([old], "db", "shop", orphans_first=False) is old
    with pytest.raises(orphaned.VolumeError, match="several"):
        orphaned.select([old, new], "db", "shop", orphans_first=True)
    with pytest.raises(orphaned.VolumeError, match="several"):
        orphaned.select([volume("db", phase="Released"), new], "db", "shop", orphans_first=False)


async def move_erases(monkeypatch, copy: Volume, **moved) -> bool:
    """Whether a move to n2 erases this copy on n1."""
    volume = Volume("v", "Bound", "n2", "/v", **{"presence": Presence.PRESENT, **moved})
    monkeypatch.setattr(moving, "list_volumes", AsyncMock(return_value=Listing([copy], {}, elsewhere=[volume])))
    monkeypatch.setattr(moving.orphaned, "delete", delete := AsyncMock())
    await moving._delete_copy(Mock(), volume, "n1", "old", Mock())
    return delete.called


@pytest.mark.parametrize("uid", ["old", ""])
async def test_a_move_erases_its_own_old_copy(monkeypatch, uid):
    assert await move_erases(monkeypatch, Volume("v", "Orphaned", "n1", "/v", document={"uid": uid}))


@pytest.mark.parametrize(
    ("status", "path", "uid"),
    [
        pytest.param("Orphaned", "/v", "other", id="another UID"),
        pytest.param("Orphaned", "/w", "old", id="another path"),
        pytest.param("Released", "/v", "old", id="no orphan"),
    ],
)
async def test_a_move_keeps_other_data_on_the_old_node(monkeypatch, status, path, uid):
    assert not await move_erases(monkeypatch, Volume("v", status, "n1", path, document={"uid": uid}))


OLD_COPY = Volume("v", "Orphaned", "n1", "/v", document={"uid": "old"}, lineage=Lineage(("a", "b")))


async def test_a_move_erases_an_old_copy_that_the_volume_descends_from(monkeypatch):
    assert await move_erases(monkeypatch, OLD_COPY, lineage=Lineage(("a", "b"), changed=True))


@pytest.mark.parametrize("versions", [("a",), ("a", "c")], ids=["older", "diverged"])
async def test_a_move_keeps_an_old_copy_that_the_volume_no_longer_contains(monkeypatch, versions):
    assert not await move_erases(monkeypatch, OLD_COPY, lineage=Lineage(versions, changed=True))


@pytest.mark.parametrize("presence", [Presence.ABSENT, Presence.UNKNOWN])
async def test_a_move_keeps_the_old_copy_until_the_new_node_confirms_the_data(monkeypatch, presence):
    with pytest.raises(orphaned.VolumeError, match="no other node confirms"):
        await move_erases(monkeypatch, Volume("v", "Orphaned", "n1", "/v", document={"uid": "old"}), presence=presence)


@pytest.mark.parametrize("answer", ["it is not connected", Disks([], {"/v": "the disk of /v is not mounted"})])
def test_a_node_that_cannot_search_its_disks_is_not_removed(answer):
    assert "Cannot tell" in removal.refusal("n1", join([], [], NODES, {"n1": answer}).on("n1"), "--flag")


def test_a_silent_agent_does_not_keep_a_host_that_the_caller_has_searched():
    listing = join([], [], NODES, {"n1": "it is not connected"}).on("n1")
    assert removal.refusal("n1", listing, "--flag", host_has_no_volumes=True) == ""


def test_data_that_two_nodes_show_does_not_keep_the_second_node():
    listing = join([stored("a")], [], NODES, {"n1": DISKS_WITH_A, "n2": DISKS_WITH_A}).on("n2")
    assert removal.refusal("n2", listing, "--flag") == ""


def test_a_second_copy_keeps_its_node_while_the_volumes_own_node_is_silent():
    listing = join([stored("a")], [], NODES, {"n1": "off", "n2": DISKS_WITH_A}).on("n2")
    assert removal.refusal("n2", listing, "--flag") != ""


def test_a_copy_without_a_description_is_an_orphan_if_the_volumes_own_data_has_one():
    listed = compare([stored("a")], NODES, {"n1": [{"path": "/v/a", "uid": "uid-a"}], "n2": [{"path": "/v/a"}]})
    assert statuses(listed) == ["Bound", "Orphaned"]


def test_the_disk_of_a_missing_volume_in_another_node_is_an_orphan():
    listed = compare([stored("a", node="gone")], NODES, {"n2": [{"path": "/v/a", "uid": "uid-a"}]})
    assert statuses(listed) == ["Missing", "Orphaned"]


def refusal_with_host_path_volume(hand_made: list[str]) -> str:
    """`hand_made` are the hostPath volumes whose data n1 has found."""
    volume = stored("a")
    volume["spec"]["hostPath"] = volume["spec"].pop("local")
    del volume["spec"]["nodeAffinity"]
    listing = join([volume], [], NODES, {"n1": Disks([], {}, hand_made)}).on("n1")
    return removal.refusal("n1", listing, "--flag")


def test_a_node_that_may_have_the_data_of_a_host_path_volume_is_not_removed():
    assert "copy /v/a from n1" in refusal_with_host_path_volume(["a"])


def test_a_host_path_volume_does_not_keep_a_node_without_its_data():
    assert refusal_with_host_path_volume([]) == ""


def trash_on_n1() -> Volume:
    return from_trash(TrashedVolume.from_dict({"spec": {"node": "n1", "volumeUID": "uid-a", "volume": stored("a")}}))


def disks_with_inode(inode: int) -> Disks:
    return Disks([{"path": "/v/a", "uid": "uid-a", "inode": inode}])


def test_the_same_file_as_a_trashed_volume_is_not_listed_for_a_second_node():
    listing = join([], [trash_on_n1()], NODES, {"n1": disks_with_inode(7), "n2": disks_with_inode(7)}).on("n2")
    assert not listing.volumes
    assert removal.refusal("n2", listing, "--flag") == ""


@pytest.mark.parametrize("own_answer", [disks_with_inode(8), Disks([]), "off"], ids=["other file", "no file", "silent"])
def test_a_copy_of_a_trashed_volume_is_listed_and_keeps_its_node(own_answer):
    listing = join([], [trash_on_n1()], NODES, {"n1": own_answer, "n2": disks_with_inode(7)}).on("n2")
    assert listing.volumes
    assert removal.refusal("n2", listing, "--flag") != ""


def test_an_orphan_is_not_deleted_while_a_hand_made_volume_on_its_node_is_inside_it():
    listing = Listing(compare([stored("pvc-1/pgdata", "n1")], NODES, {}), {})

    deletionchecks.check_unused(listing, Volume("pvc-1", "Orphaned", "n2", "/v/pvc-1"))
    with pytest.raises(orphaned.VolumeError, match="uses /v/pvc-1/pgdata"):
        deletionchecks.check_unused(listing, Volume("pvc-1", "Orphaned", "n1", "/v/pvc-1"))


def hints_after_restore(left_on: str) -> str:
    return " ".join(hints.for_listing(join([stored("a", annotations={LEFT_ON: left_on})], [], NODES, {})))


def test_the_failover_copy_of_missing_data_is_named_before_an_orphan():
    annotations = {
        PROBLEM: DATA_MISSING,
        local.LAYOUT: local.IMAGE,
        local.SELECTED_NODE: "n1",
        local.PROVISIONED_BY: local.PROVISIONER,
        failover.REPLICATED: "true",
        failover.NODE: "n2",
    }
    orphan = {"path": "/v/a", "claim": "shop/claim-a"}
    listing = join([stored("a", annotations=annotations)], [], NODES, {"n2": Disks([orphan])})
    first, second, *_ = hints.for_listing(listing)
    assert "steer node recover n1" in first
    assert second.startswith("Orphaned")


def test_a_deleted_node_is_named_after_its_claim_was_restored_elsewhere():
    assert "deleted has left the cluster" in hints_after_restore(left_on="deleted")


def test_an_existing_node_is_not_said_to_have_left():
    assert "n2 has left the cluster" not in hints_after_restore(left_on="n2")


def test_an_orphan_that_may_be_the_trash_of_a_silent_node_is_deleted_only_after_that_node():
    with_silent_node = join([], [trash_on_n1()], NODES, {"n2": DISKS_WITH_A})
    with pytest.raises(orphaned.VolumeError, match="trashed volume of n1"):
        deletionchecks.check_unused(with_silent_node, with_silent_node.volumes[0])

    without_that_node = join([], [trash_on_n1()], NODES[1:], {"n2": DISKS_WITH_A})
    deletionchecks.check_unused(without_that_node, without_that_node.volumes[0])


def listing_with_trash(node: str, answers: dict) -> Listing:
    document = {"metadata": {"finalizers": [FINALIZER]}, "spec": {"node": node, "volume": stored("a")}}
    return join([], [from_trash(TrashedVolume.from_dict(document))], NODES, answers)


def test_a_restore_is_offered_for_trash_that_its_node_has_found():
    listing = listing_with_trash("n1", {"n1": Disks([{"path": "/v/a"}])})
    assert hints.doubt_about(listing, listing.trash[0]) == ""
    assert "steer volume restore" in " ".join(hints.for_listing(listing))


@pytest.mark.parametrize(("node", "answers"), [("n1", {"n1": "off"}), ("deleted", {})])
def test_no_restore_is_offered_for_trash_of_a_silent_or_deleted_node(node, answers):
    listing = listing_with_trash(node, answers)
    assert hints.doubt_about(listing, listing.trash[0]) == "Unconfirmed"
    assert "steer volume restore" not in " ".join(hints.for_listing(listing))
