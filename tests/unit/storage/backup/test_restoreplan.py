"""Each decision about a volume that is to get a copy. The volume `data` is on the node `a`."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from steersman.document import Document
from steersman.types import Node
from steersman_common.volumes import failover, local
from steersman_common.volumes.data import DATA_ID, SWAPPING
from steersman_common.volumes.listing import ORPHANED, Volume
from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.backup.restoring import restoreplan
from steersman_storage.backup.restoring.destinations import Request
from steersman_storage.backup.restoring.restoreplan import (
    RESTORED_TO,
    ExistingData,
    Facts,
    HoldTime,
    Plan,
    RestoreOptions,
    Route,
)
from steersman_storage.backup.restoring.restoresource import Source
from steersman_storage.volumes.orphaned import VolumeError
from steersman_storage.volumes.transfer import DataExistsError
from tests.unit.storage.backup import documents
from tests.unit.storage.backup.documents import ARCHIVE_BYTES, provisioned, source_of

NODE_DOCUMENTS = [documents.node("a"), documents.node("b"), documents.node("down", "False")]
NODES = {node.name: node for node in map(Node.from_dict, NODE_DOCUMENTS)}
SOURCE = source_of(provisioned())
MISSING = {local.PROBLEM: local.DATA_MISSING}
DEFAULTS = RestoreOptions()
OVERWRITE = RestoreOptions(overwrite=True)
RECOVERY = RestoreOptions(target="b", lost_node="a")


def target(document: Document, options: RestoreOptions = DEFAULTS) -> Volume:
    return restoreplan.target_volume(SOURCE, document, NODE_DOCUMENTS, options)


def plan(document: Document, node: str, options: RestoreOptions = DEFAULTS, **facts: object) -> Plan:
    volume = target(document, options)
    return restoreplan.for_existing_volume(SOURCE, volume, NODES[node], Facts(NODES, **facts), options)


def orphan(uid: str = "", path: str = "/volumes/data", status: str = ORPHANED) -> Volume:
    return Volume("data", status, "b", path, document={"uid": uid})


def shared() -> Document:
    document = provisioned()
    del document["spec"]["nodeAffinity"]
    document["spec"]["hostPath"] = document["spec"].pop("local")
    return document


# --- refusals ---


def test_a_hand_made_volume_is_refused() -> None:
    with pytest.raises(BackupError, match="was not provisioned by the cluster"):
        target(documents.volume("data", hostPath={"path": "/srv"}))


def test_a_volume_of_another_mode_is_refused() -> None:
    with pytest.raises(BackupError, match="has volumeMode Filesystem, unlike the claim"):
        target(provisioned(volumeMode="Block"))


def test_a_recovery_refuses_a_volume_that_has_left_the_dead_node() -> None:
    with pytest.raises(VolumeError, match="has just moved its volume"):
        target(provisioned(on="b"), RECOVERY)


def test_a_claim_that_is_being_switched_takes_only_an_overwrite_or_a_recovery() -> None:
    claim = {"metadata": {"namespace": "shop", "name": "data", "annotations": {SWAPPING: "b1"}}}
    restoreplan.check_not_swapping(claim, OVERWRITE)
    restoreplan.check_not_swapping(claim, RECOVERY)
    with pytest.raises(BackupError, match="repeat it with --overwrite"):
        restoreplan.check_not_swapping(claim, RestoreOptions())


def test_a_volume_that_is_being_moved_takes_a_copy_only_on_another_node() -> None:
    volume = target(provisioned({local.MOVING_TO: "b"}))
    restoreplan.check_not_moving(volume, NODES["b"])
    with pytest.raises(BackupError, match="being moved"):
        restoreplan.check_not_moving(volume, NODES["a"])


def test_data_on_another_node_is_not_left_behind_unasked() -> None:
    with pytest.raises(DataExistsError, match="already has data on a"):
        plan(provisioned(), "b")


def test_data_on_a_silent_node_does_not_count_as_restored() -> None:
    with pytest.raises(BackupError, match="down is not Ready, so it cannot confirm the data"):
        plan(provisioned(on="down"), "b")


@pytest.mark.parametrize(
    ("annotations", "options", "expected"),
    [
        pytest.param({}, OVERWRITE, True, id="data is replaced"),
        pytest.param({}, RestoreOptions(), False, id="data is never replaced"),
        pytest.param(MISSING, OVERWRITE, False, id="pods wait for missing data"),
        pytest.param({local.LOSS_ACCEPTED: "true"}, OVERWRITE, False, id="the volume is empty"),
    ],
)
def test_pods_must_be_stopped_only_if_they_could_lose_data(annotations, options, expected) -> None:
    assert restoreplan.must_be_unused(target(provisioned(annotations)), options) == expected


# --- the node ---


@pytest.mark.parametrize(
    ("options", "node"), [(RestoreOptions(), "a"), (RestoreOptions(target="a"), "a"), (RECOVERY, "b")]
)
def test_a_volume_stays_on_its_node_or_goes_where_its_recovery_says(options: RestoreOptions, node: str) -> None:
    assert restoreplan.destination(SOURCE, target(provisioned(), options), NODES, options) == NODES[node]


def test_a_volume_does_not_leave_a_node_that_is_only_down() -> None:
    with pytest.raises(VolumeError, match="down"):
        restoreplan.destination(SOURCE, target(provisioned(on="down")), NODES, RestoreOptions())


@pytest.mark.parametrize(
    ("document", "options", "home", "fields"),
    [
        pytest.param(provisioned(on="gone"), RestoreOptions(), "gone", {}, id="its node is gone"),
        pytest.param(provisioned(), RestoreOptions(target="b"), "a", {}, id="the user names a node"),
        pytest.param(
            provisioned({RESTORED_TO: "b"}, "gone"), RestoreOptions(), "gone", {"attempted": "b"}, id="a repeat"
        ),
        pytest.param(
            provisioned({failover.REPLICATED: "true"}, "gone"),
            RestoreOptions(),
            "gone",
            {"needs_btrfs": True},
            id="Btrfs",
        ),
        pytest.param(shared(), RestoreOptions(), "", {"is_shared": True}, id="shared"),
    ],
)
def test_a_node_is_chosen_for_a_volume_that_cannot_stay(document, options, home, fields) -> None:
    request = restoreplan.destination(SOURCE, target(document), NODES, options)
    assert request == Request("shop/data", "shop/data", home, **fields)


@pytest.mark.parametrize(
    ("document", "options", "expected"),
    [
        (provisioned(), RestoreOptions(target="b", overwrite=True), True),
        (provisioned(), OVERWRITE, False),
        (provisioned(MISSING), RestoreOptions(target="b", overwrite=True), False),
        (shared(), RestoreOptions(target="b", overwrite=True), False),
        (provisioned(), RECOVERY, False),
    ],
)
def test_current_data_goes_to_the_users_node_before_it_is_replaced(document, options, expected) -> None:
    assert restoreplan.takes_current_data_along(target(document, options), options) == expected


@pytest.mark.parametrize(
    ("annotations", "expected"), [({RESTORED_TO: "a"}, True), ({RESTORED_TO: "b"}, False), ({}, False)]
)
def test_a_move_is_unfinished_if_the_volume_is_marked_for_its_own_node(annotations, expected) -> None:
    assert restoreplan.has_unfinished_move(target(provisioned(annotations))) == expected


# --- the plan ---


@pytest.mark.parametrize(
    ("document", "node", "options", "route", "hold_time"),
    [
        (provisioned(), "a", RestoreOptions(), Route.IN_PLACE, HoldTime.BEFORE_TRANSFER),
        (shared(), "b", RestoreOptions(), Route.IN_PLACE, HoldTime.BEFORE_TRANSFER),
        (provisioned(), "a", OVERWRITE, Route.IN_PLACE, HoldTime.BEFORE_SWAP),
        (provisioned(MISSING), "b", RestoreOptions(), Route.MOVE, HoldTime.BEFORE_TRANSFER),
        (provisioned(), "b", OVERWRITE, Route.MOVE, HoldTime.BEFORE_SWAP),
        (provisioned(), "b", RECOVERY, Route.RECOVER, HoldTime.AFTER_SWAP),
    ],
)
def test_the_route_and_what_follows_from_it(document, node, options, route, hold_time) -> None:
    planned = plan(document, node, options)
    assert (planned.route, planned.hold_time) == (route, hold_time)
    assert planned.replaces_data == options.overwrite
    assert planned.marks_destination == (route is not Route.IN_PLACE)
    assert planned.renames_orphan == (route is Route.RECOVER)


@pytest.mark.parametrize(
    ("annotations", "there", "expected"),
    [
        pytest.param({RESTORED_TO: "b"}, orphan(), True, id="its own"),
        pytest.param({}, orphan(), False, id="not marked"),
        pytest.param({RESTORED_TO: "c"}, orphan(), False, id="marked for another node"),
        pytest.param({RESTORED_TO: "b", local.COPIED_TO: "b/move"}, orphan(), False, id="of a move"),
        pytest.param({RESTORED_TO: "b"}, orphan(uid="once-in-use"), False, id="used by pods"),
        pytest.param({RESTORED_TO: "b"}, orphan(path="/other"), False, id="at another path"),
        pytest.param({RESTORED_TO: "b"}, orphan(status="Bound"), False, id="no orphan"),
    ],
)
def test_without_overwrite_only_the_copy_of_an_interrupted_run_is_replaced(annotations, there, expected) -> None:
    assert plan(provisioned(MISSING | annotations), "b", at_destination=[there]).replaces_data == expected


@pytest.mark.parametrize(("annotations", "is_marked"), [({}, False), ({RESTORED_TO: "b"}, True)])
def test_a_recovery_does_not_mark_a_place_that_has_anothers_orphan(annotations, is_marked) -> None:
    assert plan(provisioned(annotations), "b", RECOVERY, at_destination=[orphan()]).marks_destination == is_marked


@pytest.mark.parametrize(
    ("node", "options", "has_trash", "spare_bytes", "warns"),
    [
        pytest.param("a", OVERWRITE, True, ARCHIVE_BYTES, False, id="to the trash"),
        pytest.param("a", OVERWRITE, False, 0, True, id="erased"),
        pytest.param("b", OVERWRITE, False, ARCHIVE_BYTES, False, id="left on its node"),
        pytest.param("a", RestoreOptions(), False, 0, False, id="not replaced"),
    ],
)
def test_replaced_data_gets_room_in_the_trash_or_a_warning(node, options, has_trash, spare_bytes, warns) -> None:
    planned = plan(provisioned(), node, options, has_trash=has_trash)
    assert (planned.spare_bytes, "will be erased" in "".join(planned.warnings)) == (spare_bytes, warns)


@pytest.mark.parametrize(
    ("options", "is_awaited", "expected"),
    [(RestoreOptions(), False, False), (RestoreOptions(), True, True), (OVERWRITE, False, True)],
)
def test_a_new_volume_replaces_only_what_an_earlier_run_has_sent(options, is_awaited, expected) -> None:
    planned = restoreplan.for_new_volume(
        SOURCE, provisioned(), NODES["a"], options, is_awaited=is_awaited, has_trash=True
    )
    assert (planned.route, planned.replaces_data) == (Route.NEW, expected)


@pytest.mark.parametrize(
    ("annotations", "size", "warns"),
    [({}, 2 << 30, True), ({}, 1 << 30, False), ({local.SIZE: "watched"}, 2 << 30, False)],
)
def test_a_directory_that_gets_more_than_its_size_keeps_its_limit_with_a_warning(annotations, size, warns) -> None:
    document = provisioned({local.LAYOUT: local.DIRECTORY} | annotations)
    planned = restoreplan.for_existing_volume(
        source_of(document, size), target(document), NODES["a"], Facts(NODES), DEFAULTS
    )
    assert (planned.volume.document, "expand it" in "".join(planned.warnings)) == (document, warns)


@pytest.mark.parametrize(
    ("annotations", "losses", "options", "expected"),
    [
        ({}, [], RestoreOptions(), ExistingData.COMPARE),
        ({}, [], RestoreOptions(keep_changes=True), ExistingData.ACCEPTED),
        ({}, ["a file"], RestoreOptions(salvage=True), ExistingData.SALVAGED),
        ({DATA_ID: "reinstalled"}, [], RestoreOptions(keep_changes=True), ExistingData.OTHER),
    ],
)
def test_what_it_means_that_a_volume_has_data(annotations, losses, options, expected) -> None:
    source = Source(SOURCE.backup, SOURCE.saved, Mock(salvage=Mock(losses=losses)))
    assert restoreplan.judge_existing_data(source, provisioned(annotations), options) is expected
