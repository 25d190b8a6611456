"""Which copies are redundant, and what the advice about the others says."""

from dataclasses import replace

import pytest

from steersman_common.volumes.copies import Copy, advice_for, copies_of, may_be_related, relation_of
from steersman_common.volumes.lineage import Lineage, Relation
from steersman_common.volumes.listing import BACKED_UP, ORPHANED, Listing, Presence, Volume
from steersman_common.volumes.local import PROVISIONED_BY, PROVISIONER
from steersman_common.volumes.trash import TrashedVolume

COMMON = {"path": "/v/pvc-1", "claim": "shop/db", "data_id": "pvc-1", "presence": Presence.PRESENT}
LIVE = Volume("pvc-1", "Bound", "n1", document={"status": {"phase": "Bound"}}, lineage=Lineage(("a", "b")), **COMMON)
ORPHAN = Volume("pvc-1", ORPHANED, "n2", lineage=Lineage(("a",)), **COMMON)


def test_a_copy_that_its_claim_contains_is_called_earlier():
    assert "pvc-1 on n2 is an earlier copy" in advice_for(Listing([LIVE, ORPHAN], {}), ORPHAN)


@pytest.mark.parametrize(
    ("live", "orphan"),
    [
        pytest.param({}, {"lineage": Lineage(("a",), changed=True)}, id="diverged"),
        pytest.param({}, {"lineage": Lineage(("a", "b", "c"))}, id="newer"),
        pytest.param({}, {"lineage": Lineage()}, id="of a released version"),
        pytest.param({"lineage": Lineage()}, {}, id="the claim's is of a released version"),
        pytest.param({"data_id": "pvc-2"}, {}, id="the claim has other data"),
        pytest.param({"claim": "test/db"}, {}, id="only another claim contains it"),
        pytest.param({"document": {"status": {"phase": "Released"}}, "status": "Moving"}, {}, id="the claim is gone"),
        pytest.param({"presence": Presence.UNKNOWN}, {}, id="the claim's node is off"),
        pytest.param({"presence": Presence.ABSENT}, {}, id="the claim's data is gone"),
    ],
)
def test_a_copy_that_may_be_the_newest_is_to_be_adopted(live, orphan):
    copy = replace(ORPHAN, **orphan)
    advice = advice_for(Listing([replace(LIVE, **live), copy], {}), copy)
    assert "may be the newest" in advice
    assert "`steer volume adopt pvc-1 --node=n2 --claim db-pvc-1-n2 -n shop`" in advice
    assert "delete" not in advice


def test_the_newest_of_several_copies_comes_first():
    newer = replace(ORPHAN, node="n3", lineage=Lineage(("a", "b")))
    missing = replace(LIVE, status="Missing", lineage=Lineage(), presence=Presence.ABSENT)
    copies = copies_of(Listing([missing, ORPHAN, newer], {}), missing)
    assert [copy.volume for copy in copies.worth_keeping] == [newer, ORPHAN]


@pytest.mark.parametrize(("versions", "is_named"), [(("a",), False), (("a", "b"), False), (("z",), True), ((), True)])
def test_a_copy_is_named_unless_the_backup_contains_it(versions, is_named):
    saved = replace(LIVE, status=BACKED_UP, node="", lineage=Lineage(versions))
    assert bool(copies_of(Listing([ORPHAN], {}), saved).worth_keeping) == is_named


def test_a_copy_that_its_node_cannot_confirm_comes_last():
    unconfirmed = replace(ORPHAN, node="n3", status="Released", presence=Presence.UNKNOWN)
    copies = copies_of(Listing([unconfirmed, ORPHAN], {"n3": "it is off"}), LIVE)
    assert [copy.volume for copy in copies.others] == [ORPHAN, unconfirmed]
    assert "n3 cannot confirm that copy: it is off" in copies.others[1].advice


PROVISIONED = {"metadata": {"annotations": {PROVISIONED_BY: PROVISIONER}}, "spec": {}}
RECORD = TrashedVolume.from_dict({"spec": {"expirationTime": "noon"}})
TRASHED = replace(ORPHAN, name="pvc-123456789", status="Trashed", trashed=RECORD)
ADOPT = "To get it in a second claim, run `steer volume adopt pvc-1 --node=n2 --claim db-pvc-1-n2 -n shop`"


@pytest.mark.parametrize(
    ("live", "reason"),
    [
        ({"lineage": Lineage(("a",))}, ""),
        ({"document": {}}, "no volume of that claim has its data"),
        ({"presence": Presence.UNKNOWN}, "no node confirms the data of the claim's volume pvc-1"),
        ({"lineage": Lineage(("z",))}, "nothing records whether the claim's volume on n1 has its changes"),
        ({"data_id": "other"}, "the claim's volume on n1 has other data"),
    ],
)
def test_the_warning_says_why_a_copy_is_needed(live, reason):
    warning = f"pvc-1 on n2 may be the newest copy of the data of claim shop/db: {reason}. {ADOPT}"
    assert copies_of(Listing([replace(LIVE, **live)], {}), ORPHAN).warning == (warning if reason else "")


def test_the_advice_for_an_earlier_copy_and_for_one_without_a_claim_or_a_node():
    assert advice_for(Listing([LIVE], {}), ORPHAN) == (
        "pvc-1 on n2 is an earlier copy of the data that the claim shop/db has now, unless it was edited by hand. "
        f"`steer volume delete` can erase it. {ADOPT}"
    )
    assert advice_for(Listing([], {}), replace(ORPHAN, name="pvc-123456789", claim="", node="")) == (
        "pvc-123456789 on the shared storage may be the newest copy of its data: no volume of that claim has its data. "
        "To get it in a second claim, run `steer volume adopt pvc-123456789 --claim recovered-456789`"
    )


@pytest.mark.parametrize(
    ("copy", "advice"),
    [
        (Copy(ORPHAN, Relation.NEWER), f"n2 has newer data of claim shop/db, in the orphaned volume pvc-1. {ADOPT}"),
        (
            Copy(TRASHED, Relation.OLDER, "it is off"),
            (
                "the trash has older data of claim shop/db, in the volume pvc-123456789 (expires at noon), but n2 cannot "
                "confirm that copy: it is off. When it can, `steer volume restore pvc-123456789 --claim db-456789 -n shop` "
                "gets the copy in a second claim"
            ),
        ),
        (
            Copy(replace(ORPHAN, node="", claim=""), Relation.SAME),
            (
                "the shared storage has the same data of claim (not recorded), in the orphaned volume pvc-1. To get it in a "
                "second claim, run `steer volume adopt pvc-1 --claim recovered-pvc-1`"
            ),
        ),
    ],
)
def test_a_copy_is_described_with_the_command_that_gets_it(copy, advice):
    assert copy.advice == advice


@pytest.mark.parametrize(
    ("fields", "is_related"),
    [({"data_id": "pvc-1"}, True), ({"claim": "shop/db"}, True), ({"path": "/v/pvc-1"}, True), ({}, False)],
)
def test_an_id_a_claim_or_a_path_relates_two_copies_unless_it_is_empty(fields, is_related):
    other = replace(Volume("x", ORPHANED, "n3", ""), **fields)
    assert may_be_related(other, ORPHAN) == may_be_related(other, other) == is_related
    assert relation_of(other, ORPHAN) == relation_of(ORPHAN, other) == Relation.UNKNOWN


@pytest.mark.parametrize(
    ("copy", "expected"),
    [
        (TRASHED, True),
        (replace(ORPHAN, status="Available", document=PROVISIONED), True),
        (replace(ORPHAN, status="Available"), False),
        (replace(ORPHAN, status="Bound", document=PROVISIONED), False),
        (replace(ORPHAN, presence=Presence.ABSENT), False),
    ],
)
def test_only_an_unclaimed_copy_that_can_get_a_claim_is_worth_keeping(copy, expected):
    assert bool(copies_of(Listing([], {}, [copy]), replace(LIVE, lineage=Lineage())).worth_keeping) == expected


def test_copies_are_ranked_by_claim_data_age_and_place():
    newest = replace(ORPHAN, lineage=LIVE.lineage)
    ranked = [
        newest,
        replace(TRASHED, lineage=LIVE.lineage),
        replace(ORPHAN, node="n3"),
        replace(newest, node="n4", data_id="other"),
        replace(newest, node="n5", claim="shop/other"),
    ]
    listing = Listing([], {"n2": "one of its disks cannot be read"}, elsewhere=ranked[::-1])
    assert [copy.volume for copy in copies_of(listing, LIVE).others] == ranked


def test_a_copy_at_the_volumes_own_path_comes_before_the_data_that_it_replaced():
    replaced = replace(ORPHAN, name="pvc-0", path="/v/pvc-0", lineage=Lineage())
    current = replace(ORPHAN, lineage=Lineage())
    assert [copy.volume for copy in copies_of(Listing([replaced, current], {}), LIVE).others] == [current, replaced]
