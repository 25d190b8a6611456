"""Which copy of a claim is restored, and what the user is told about the others."""

from __future__ import annotations

import pytest

from steersman_common.backups.savedcopies import Holder, Quality, SavedCopy
from steersman_common.volumes.lineage import MAX_VERSIONS, Ancestry
from steersman_storage.backup.contents import choice

HOLDER = Holder("shop/data", "rows", "pvc-1", Ancestry(tuple("abc")))
WITHOUT_LINEAGE = HOLDER._replace(ancestry=Ancestry())


def copy(backup: str, quality: Quality = Quality.CONSISTENT, parents: str = "", **fields: object) -> SavedCopy:
    """A copy whose version is its backup's ID."""
    saved = SavedCopy(backup, "noon", "pvc-1", "shop/data", "rows", quality, versions=(*parents, backup))
    return saved._replace(**fields)


def chosen(*copies: SavedCopy, holder: Holder = HOLDER, foreign: str = "") -> tuple[str, str]:
    """The backup that is chosen, and the warnings."""
    result = choice.choose(copies, holder, foreign)
    if result.copy is None:
        return "", ""
    return result.copy.backup, "\n".join(choice.warnings(result, result.copy, copies, str(holder)))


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


def test_a_second_claim_gets_its_ancestor_and_not_the_originals_later_data() -> None:
    second = Holder("shop/second", "rows", "pvc-2", Ancestry(("a",)))
    assert chosen(copy("a"), copy("b", parents="a"), holder=second) == (
        "a",
        "the data of claim shop/second was saved as claim shop/data",
    )


def test_a_later_copy_of_a_rehearsal_is_named_but_not_chosen() -> None:
    backup, warnings = chosen(copy("a"), copy("x", parents="a"))
    assert backup == "a"
    assert "steer backup restore x " in warnings
    assert chosen(copy("x", parents="a"))[0] == ""


def test_a_consistent_copy_from_before_an_overwrite_does_not_beat_a_live_ancestor() -> None:
    assert chosen(copy("x", parents="a"), copy("b", Quality.LIVE, parents="a"))[0] == "b"


def test_a_restored_state_accepts_the_backup_that_it_came_from_and_names_later_ones() -> None:
    holder = HOLDER._replace(ancestry=Ancestry(("a",), ("b",)))
    copies = copy("a"), copy("b", parents="a"), copy("c", parents="ab"), copy("d", parents="abc")
    backup, warnings = chosen(*copies, holder=holder, foreign="abcd")
    assert backup == "b"
    assert "backups c, d" in warnings


@pytest.mark.parametrize(("holder", "versions"), [(WITHOUT_LINEAGE, ("a",)), (HOLDER, ())], ids=["volume", "backup"])
def test_without_a_lineage_only_the_claims_own_copy_is_chosen_with_a_warning(holder, versions) -> None:
    backup, warnings = chosen(copy("a", versions=versions), holder=holder)
    assert (backup, "no lineage" in warnings) == ("a", True)
    assert chosen(copy("a", versions=versions), holder=holder, foreign="a")[0] == ""
    assert chosen(copy("a", versions=versions, claim="test/data", volume="pvc-2"), holder=holder)[0] == ""


def test_a_copy_without_a_lineage_does_not_beat_an_older_ancestor() -> None:
    assert chosen(copy("a"), copy("x", versions=()))[0] == "a"


def test_the_safety_copy_is_not_chosen_after_an_overwrite_from_a_backup_without_a_lineage() -> None:
    holder = HOLDER._replace(ancestry=Ancestry(("root",)))
    assert chosen(copy("a", versions=()), copy("x"), holder=holder)[0] == "a"
    assert chosen(copy("a", versions=(), root="root"), copy("x", versions=(), root="other"), holder=holder)[0] == "a"


def test_the_backup_of_a_restored_state_stops_counting_when_the_volume_goes_on_without_it() -> None:
    holder = HOLDER._replace(ancestry=Ancestry(("a", "c"), ("x", "c")))
    assert chosen(copy("a"), copy("x", parents="a"), copy("c", Quality.LIVE, parents="a"), holder=holder)[0] == "a"


@pytest.mark.parametrize("count", [MAX_VERSIONS - 1, MAX_VERSIONS + 5, 3 * MAX_VERSIONS])
def test_a_consistent_copy_stays_the_choice_behind_any_number_of_live_ones(count: int) -> None:
    versions = ("a", *map(str, range(count)))
    live = [
        copy(versions[index], Quality.LIVE, versions=versions[: index + 1][-MAX_VERSIONS:])
        for index in range(count - 13, count + 1)
    ]
    assert chosen(copy("a"), *live, holder=Holder.at(live[-1]))[0] == "a"


def test_a_named_backup_gives_the_claims_own_copy_and_no_arbitrary_one() -> None:
    own, *others = (copy("x", parents="a", claim=f"shop/{name}", volume=name) for name in ("data", "y", "z"))
    assert choice.choose([*others, own], HOLDER).copy_in("x") == own
    assert choice.choose(others[:1], HOLDER).copy_in("x") == others[0]
    assert choice.choose(others, HOLDER).copy_in("x") is None


def test_a_damaged_copy_is_passed_over_and_named() -> None:
    assert chosen(copy("a"), copy("b", Quality.DAMAGED)) == (
        "a",
        (
            "claim shop/data has a later copy in backup b, but it is damaged. Its intact files can be restored into a "
            "second claim with --salvage"
        ),
    )


@pytest.mark.parametrize(
    ("backups", "expected"),
    [
        (["xy", "xy"], "1"),
        (["xy", "x"], "0"),
        (["xy", "xY"], "0"),
        (["xY", "xY"], "1"),
        (["xy", "Xy", "xY"], "0"),
        (["x", "y"], None),
    ],
)
def test_a_pods_claims_come_from_the_newest_backup_that_suits_all(backups, expected):
    """Each letter is a copy of a claim. Capitals are live copies."""
    copies = [
        SavedCopy(str(index), "", *[letter.lower()] * 3, Quality.LIVE if letter.isupper() else Quality.CONSISTENT)
        for index, letters in enumerate(backups)
        for letter in letters
    ]
    together = choice.choose_together([choice.choose(copies, Holder(name, name, name)) for name in "xy"])
    assert [each.backup for each in together] == ([expected] * 2 if expected else [])


def test_other_data_is_chosen_only_if_the_data_id_is_unknown() -> None:
    earlier = copy("a", data_id="earlier", volume="pvc-0")
    assert chosen(earlier)[0] == ""
    assert chosen(earlier, holder=Holder("shop/data")) == ("a", "")


@pytest.mark.parametrize("quality", [Quality.DAMAGED, Quality.UNKNOWN])
def test_an_unreadable_copy_is_never_chosen(quality: Quality) -> None:
    assert chosen(copy("a", Quality.LIVE), copy("b", quality))[0] == "a"


def test_a_released_volume_beside_its_successor_is_named_by_volume() -> None:
    assert "--claim=shop/pvc-0 " in chosen(copy("a", data_id="earlier", volume="pvc-0"), copy("a"))[1]
