"""Which backups the gate keeps, by example and in generated histories."""

from __future__ import annotations

import random
from dataclasses import dataclass, field

import pytest

from steersman_common.backups.savedcopies import Holder, Quality, SavedCopy
from steersman_common.gate import decide
from steersman_common.gate.pruning import DAY_S, DELETED_PERIOD_S, MAX_STEP_S, DeletedAge, Facts, Prune
from steersman_common.volumes.lineage import Ancestry

HOLDER = Holder("shop/data", "rows", "pvc-1")


def copy(lineage: str, quality: Quality = Quality.CONSISTENT, **fields: object) -> SavedCopy:
    """Each letter is a version, and the last one is also the backup's ID."""
    saved = SavedCopy(lineage[-1], "noon", "pvc-1", "shop/data", "rows", quality, versions=tuple(lineage))
    return saved._replace(**fields)


def request(backup: str, facts: Facts, age_s: float = 0) -> Prune:
    return Prune(backup, facts, age_s, DELETED_PERIOD_S)


def kept(copies: list[SavedCopy], holders: list[Holder] | None, age_s: float = DELETED_PERIOD_S) -> str:
    facts = Facts(copies, holders, {}, {})
    return "".join(
        backup for backup in dict.fromkeys(c.backup for c in copies) if decide(request(backup, facts, age_s))
    )


def test_the_newest_copy_and_the_newest_consistent_copy_stay() -> None:
    assert kept([copy("a"), copy("b"), copy("c", Quality.LIVE), copy("d", Quality.LIVE)], [HOLDER]) == "bd"


def test_a_recreated_claim_does_not_displace_the_data_in_the_trash() -> None:
    copies = [copy("a"), copy("b", data_id="empty", volume="pvc-2")]
    assert kept(copies, [HOLDER, Holder("shop/data", "empty", "pvc-2")]) == "ab"


def test_a_restored_copy_does_not_displace_its_original() -> None:
    copies = [copy("a"), copy("b", claim="test/data", volume="pvc-2")]
    assert kept(copies, [HOLDER, Holder("test/data", "rows", "pvc-2")]) == "ab"


@pytest.mark.parametrize("holder", [Holder("shop/new", "rows", "pvc-2"), Holder("shop/data", "", "pvc-2")], ids=str)
def test_a_claim_that_was_never_saved_keeps_its_data_or_else_its_name(holder: Holder) -> None:
    assert kept([copy("a"), copy("b")], [holder]) == "b"


def test_deleted_data_stays_for_the_period_and_the_reason_says_so() -> None:
    facts = Facts([copy("a")], [], {}, {})
    assert decide(request("a", facts, 10 * DAY_S)).endswith(
        "shop/data. Such a copy is kept for 30d, of which 20d remain"
    )
    assert decide(request("a", facts, DELETED_PERIOD_S - 1))
    assert not decide(request("a", facts, DELETED_PERIOD_S))


def test_no_period_ends_while_the_cluster_is_unknown() -> None:
    assert kept([copy("a"), copy("b")], None) == "b"


def test_a_backup_stays_while_a_claim_is_restored_from_it() -> None:
    assert decide(request("a", Facts([], [], {"a": "shop/data"}, {})))


def test_a_damaged_backup_stays_while_a_claim_lacks_its_files() -> None:
    copies = [copy("a", Quality.DAMAGED), copy("s")]
    assert kept(copies, [HOLDER], age_s=0) == "as"
    assert decide(request("a", Facts(copies, [HOLDER], {}, {"a": "shop/data"}), DELETED_PERIOD_S))


def test_a_doubtful_copy_replaces_nothing_and_stays_until_it_is_replaced() -> None:
    assert kept([copy("a"), copy("b", Quality.UNKNOWN), copy("c", Quality.LIVE)], [HOLDER]) == "abc"
    assert kept([copy("a"), copy("b", Quality.DAMAGED)], [HOLDER]) == "ab"
    assert kept([copy("a", Quality.UNKNOWN), copy("b", Quality.DAMAGED), copy("c")], [HOLDER]) == "c"


def test_an_ancestor_of_an_intact_copy_goes_at_once() -> None:
    assert kept([copy("a"), copy("ab"), copy("abc")], [HOLDER], age_s=0) == "c"


def test_a_branch_that_a_recovery_left_behind_stays_for_the_period() -> None:
    copies = [copy("a"), copy("ab", Quality.LIVE), copy("abc", Quality.LIVE), copy("ad")]
    assert kept(copies, [HOLDER], age_s=DELETED_PERIOD_S - 1) == "cd"
    assert kept(copies, [HOLDER]) == "d"
    assert "that no later intact copy" in decide(request("c", Facts(copies, [HOLDER], {}, {})))


def test_an_overwritten_branch_keeps_its_consistent_copy_beside_a_live_one() -> None:
    assert kept([copy("a"), copy("ab"), copy("abc", Quality.LIVE), copy("ad")], [HOLDER], age_s=0) == "bcd"


def test_a_damaged_descendant_replaces_nothing_and_stays_in_case_it_is_repaired() -> None:
    assert kept([copy("a"), copy("ab"), copy("abc", Quality.DAMAGED), copy("ad")], [HOLDER], age_s=0) == "bcd"


def test_a_copy_without_a_lineage_stays_for_the_period() -> None:
    copies = [copy("a", versions=()), copy("b")]
    assert "without a lineage" in decide(request("a", Facts(copies, [HOLDER], {}, {})))
    assert kept(copies, [HOLDER]) == "b"


def test_a_volumes_last_ancestor_stays_although_a_rehearsal_descends_from_it() -> None:
    assert kept([copy("a"), copy("ab"), copy("abc")], [HOLDER._replace(ancestry=Ancestry(("a", "b")))]) == "bc"


def test_a_rehearsals_pruning_keeps_the_originals_last_copy_for_the_period() -> None:
    copies = [copy("a", cluster_id="first"), copy("ab", cluster_id="first"), copy("abc", cluster_id="restored")]
    assert kept(copies, [HOLDER], age_s=0) == "bc"


def test_a_clock_that_jumps_back_and_forth_takes_at_most_one_step_off_the_period() -> None:
    age = DeletedAge(0, 0)
    for _ in range(20):
        age = age.at(10**10)
        assert age.age_s == MAX_STEP_S
        age = age.at(0)


@dataclass
class World:
    """A cluster and its repository."""

    random: random.Random
    claims: dict[str, Holder] = field(default_factory=dict)
    trash: list[Holder] = field(default_factory=list)
    copies: list[SavedCopy] = field(default_factory=list)

    def change(self, step: int) -> None:
        name, volume = f"shop/{self.random.choice('abc')}", f"pvc-{step}"
        if name in self.claims:
            self.trash += [self.claims.pop(name)] * self.random.randrange(2)
        elif self.copies and self.random.random() < 0.4:
            self.claims[name] = Holder(name, self.random.choice(self.copies).data_id, volume)
        elif self.trash and self.random.random() < 0.4:
            self.claims[name] = self.trash.pop()._replace(claim=name)
        else:
            self.claims[name] = Holder(name, volume, volume)

    def back_up(self, step: int) -> None:
        for holder in self.claims.values():
            if self.random.random() < 0.7:  # otherwise its node is down
                quality = self.random.choices(list(Quality), weights=(5, 5, 1, 1))[0]
                self.copies.append(SavedCopy(str(step), "", holder.volume, holder.claim, holder.data_id, quality))

    def best(self, holders: list[Holder]) -> list[object]:
        """What a user could get back: for each holder, the last copies of its volume and whether its data is saved."""
        result: list[object] = []
        for holder in holders:
            own = [c for c in self.copies if c.data_id == holder.data_id]
            result.append(any(c.quality == Quality.CONSISTENT for c in own))
            own = [c for c in own if c.volume == holder.volume or c.claim == holder.claim]
            result.append([c for c in own if c.quality == Quality.CONSISTENT][-1:])
            result.append([c for c in own if c.quality in (Quality.CONSISTENT, Quality.LIVE)][-1:])
        return result


@pytest.mark.parametrize("seed", range(40))
def test_deleting_all_that_is_allowed_loses_no_last_copy_and_keeps_few(seed: int) -> None:
    world = World(random.Random(seed))
    for step in range(150):
        world.random.choice([world.change, world.back_up, world.back_up])(step)
        if world.random.random() < 0.1:
            world.trash = world.trash[1:]
        if world.random.random() < 0.7:
            continue
        holders = [*world.claims.values(), *world.trash]
        is_known, has_ended = world.random.random() < 0.8, world.random.random() < 0.3
        facts = Facts(world.copies, holders if is_known else None, {}, {})
        consistent_before = {c.data_id for c in world.copies if c.is_consistent}
        before = world.best(holders)
        world.copies = [c for c in world.copies if decide(request(c.backup, facts, DELETED_PERIOD_S * has_ended))]
        assert world.best(holders) == before
        if is_known and has_ended:
            doubtful = {c.backup for c in world.copies if not c.is_restorable}
            assert len({c.backup for c in world.copies} - doubtful) <= 2 * len(holders)
        else:
            assert {c.data_id for c in world.copies if c.is_consistent} == consistent_before


@pytest.mark.parametrize("seed", range(40))
def test_no_saved_row_is_pruned_before_the_period_ends(seed: int) -> None:
    """The oracle knows only which rows each copy has. Volumes are written, saved, and overwritten from any copy."""
    draw = random.Random(seed)
    volumes = {name: (frozenset[int](), tuple[str, ...]()) for name in ("pvc-1", "pvc-2")}  # rows and versions
    rows_of: dict[SavedCopy, frozenset[int]] = {}
    for step in range(100):
        name = draw.choice(list(volumes))
        rows, versions = volumes[name]
        intact = [saved for saved in rows_of if saved.is_restorable]
        if intact and draw.random() < 0.2:
            source = draw.choice(intact)
            volumes[name] = rows_of[source], source.versions
            continue
        rows, versions = volumes[name] = rows | {step}, (*versions, str(step))
        quality = draw.choices((Quality.CONSISTENT, Quality.LIVE, Quality.DAMAGED), weights=(5, 3, 1))[0]
        known = versions if draw.random() < 0.9 else ()
        rows_of[SavedCopy(str(step), "", name, f"shop/{name}", "rows", quality, versions=known)] = rows
        facts = Facts(list(rows_of), [Holder(f"shop/{each}", "rows", each) for each in volumes], {}, {})
        remaining = {saved: rows for saved, rows in rows_of.items() if decide(request(saved.backup, facts))}
        for qualities in ({Quality.CONSISTENT}, {Quality.CONSISTENT, Quality.LIVE}):
            before, after = (
                {row for saved, rows in copies.items() if saved.quality in qualities for row in rows}
                for copies in (rows_of, remaining)
            )
            assert after == before
        rows_of = remaining
    assert len(rows_of) < 50
