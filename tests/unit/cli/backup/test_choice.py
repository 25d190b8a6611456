"""Which copy of a claim is restored, and what the user is told about the others."""

from __future__ import annotations

import pytest

from steersman_cli.backup import choice
from steersman_common.backups.savedcopies import Holder, Quality, SavedCopy

HOLDER = Holder("shop/data", "rows", "pvc-1")


def copy(backup: str, quality: Quality = Quality.CONSISTENT, **fields: object) -> SavedCopy:
    return SavedCopy(backup, "noon", "pvc-1", "shop/data", "rows", quality)._replace(**fields)


def chosen(*copies: SavedCopy, holder: Holder = HOLDER) -> tuple[str, str]:
    """The backup that is chosen, and the warnings."""
    result = choice.choose(copies, holder)
    return result.copy.backup if result.copy else "", "\n".join(choice.warnings(result, copies, str(holder)))


def test_the_newest_consistent_copy_needs_no_warning() -> None:
    assert chosen(copy("a"), copy("b", Quality.LIVE), copy("c")) == ("c", "")


def test_an_older_consistent_copy_wins_and_the_live_one_is_named() -> None:
    backup, warnings = chosen(copy("a"), copy("b"), copy("c", Quality.LIVE))
    assert backup == "b"
    assert "steer backup restore c --claim=shop/data --into=data-c" in warnings


@pytest.mark.parametrize("field", ["is_accepted", "is_shared"])
def test_an_expected_live_copy_wins_and_the_consistent_one_is_named(field: str) -> None:
    backup, warnings = chosen(copy("a"), copy("b", Quality.LIVE, **{field: True}))
    assert backup == "b"
    assert "may not match" in warnings
    assert "steer backup restore a " in warnings


def test_a_live_copy_wins_over_a_consistent_copy_of_other_data() -> None:
    backup, warnings = chosen(copy("a", data_id="earlier", volume="pvc-0"), copy("b", Quality.LIVE))
    assert backup == "b"
    assert "No backup has a consistent copy" in warnings


def test_all_earlier_data_of_a_recreated_claim_is_named() -> None:
    backup, warnings = chosen(copy("a", data_id="first"), copy("b", data_id="second"), copy("c"))
    assert backup == "c"
    assert "steer backup restore b " in warnings
    assert warnings.endswith("Still earlier data is in a")


def test_data_is_found_under_an_earlier_volume_name() -> None:
    assert chosen(copy("a", volume="pvc-0"))[0] == "a"


def test_another_claim_with_the_same_data_id_is_only_the_last_resort() -> None:
    rehearsal = copy("b", claim="test/data", volume="pvc-2")
    assert chosen(copy("a"), rehearsal)[0] == "a"
    assert chosen(rehearsal)[0] == "b"


def test_other_data_is_chosen_only_if_the_data_id_is_unknown() -> None:
    earlier = copy("a", data_id="earlier", volume="pvc-0")
    assert chosen(earlier)[0] == ""
    assert chosen(earlier, holder=Holder("shop/data")) == ("a", "")


@pytest.mark.parametrize("quality", [Quality.DAMAGED, Quality.UNKNOWN])
def test_an_unreadable_copy_is_never_chosen(quality: Quality) -> None:
    assert chosen(copy("a", Quality.LIVE), copy("b", quality))[0] == "a"


def test_a_released_volume_beside_its_successor_is_named_by_volume() -> None:
    assert "--claim=shop/pvc-0 " in chosen(copy("a", data_id="earlier", volume="pvc-0"), copy("a"))[1]
