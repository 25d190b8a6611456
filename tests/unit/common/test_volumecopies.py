"""Which copies are redundant, and what the advice about the others says."""

from dataclasses import replace

import pytest

from steersman_common.lineage import Lineage
from steersman_common.volumecopies import advice_for, copies_of
from steersman_common.volumelisting import BACKED_UP, ORPHANED, Listing, Presence, Volume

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
