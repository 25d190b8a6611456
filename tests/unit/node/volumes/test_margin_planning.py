"""What a replicated volume allocates ahead, for any image and disk."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from steersman_node.volumes.diskimages.btrfs import MIN_RESIZE_BYTES
from steersman_node.volumes.margins.compaction import is_worthwhile
from steersman_node.volumes.margins.planning import MARGIN, STEP, Facts, Plan, missing, plan

MIB, GIB = 1 << 20, 1 << 30
IMAGE = 26 * GIB


def facts(*, allocated: int, top: int, used: int, free: int, floor: int = 0, burst: int = 0, trash: int = 0) -> Facts:
    return Facts(IMAGE, [range(allocated, IMAGE)], top, used, burst, free, free - floor, free - trash)


@st.composite
def any_facts(draw: st.DrawFn) -> Facts:
    mebibytes = draw(st.sampled_from([116, 256, 300, 1400, 26_688]))
    top = draw(st.integers(13 * 16, mebibytes * 16)) * MIB // 16

    def near_top(offset: int) -> int:
        return max(0, min(mebibytes, top // MIB + offset))

    edges = sorted(draw(st.sets(st.integers(-300, 1500).map(near_top), min_size=1, max_size=5)) | {mebibytes})
    holes = [range(start * MIB, stop * MIB) for start, stop in zip(edges[-2::-2], edges[::-2], strict=False)]
    used = top - draw(st.integers(0, min(top, 40 * MIB)) | st.integers(0, top))
    free = draw(st.sampled_from([0, 20, 500, 5000, 50_000]).flatmap(lambda most: st.integers(0, most * MIB)))
    trash_level = draw(st.sampled_from([0, 40 * MIB, GIB]))
    floor = trash_level + draw(st.sampled_from([0, 300 * MIB, 10 * GIB]))
    burst = draw(st.just(0) | st.integers(0, used))
    return Facts(mebibytes * MIB, holes[::-1], top, used, burst, free, free - floor, free - trash_level)


def after(before: Facts, decided: Plan) -> Facts:
    """Return the facts once a plan is carried out."""
    holes = [range(decided.allocated, before.image_size)] if decided.allocated < before.image_size else []
    freed = sum(map(len, holes)) - sum(map(len, before.holes))
    return before._replace(
        holes=holes,
        free=before.free + freed,
        spare=before.spare + freed,
        spare_beside_trash=before.spare_beside_trash + freed,
    )


@given(any_facts())
def test_every_chunk_that_exists_or_comes_next_has_disk_space(before: Facts) -> None:
    decided = plan(before)
    if decided.allocated is None:
        return
    assert before.top <= decided.allocated <= decided.size <= before.image_size
    assert decided.allocated >= min(decided.size, before.top + MARGIN)
    assert decided.allocated >= min(before.image_size, MIN_RESIZE_BYTES), "the kernel refuses a smaller size"
    assert missing(before.holes, decided.allocated) <= before.free


@given(any_facts())
def test_an_image_without_holes_in_its_chunks_stays_safe_on_any_disk(before: Facts) -> None:
    least = min(before.image_size, max(before.top + MIB, MIN_RESIZE_BYTES))
    assert plan(before._replace(holes=[hole for hole in before.holes if hole.start >= least])).allocated is not None


@given(any_facts())
def test_only_room_for_writes_takes_a_disk_below_its_floor_or_costs_the_trash(before: Facts) -> None:
    decided = plan(before)
    if decided.allocated is None or missing(before.holes, decided.allocated) <= STEP:
        return
    ahead, then = decided.allocated - before.used, after(before, decided)
    if then.spare_beside_trash < min(0, before.spare_beside_trash):
        assert ahead <= 3 * STEP
    if then.spare < 0 <= before.spare:
        assert ahead <= 3 * STEP + before.burst


@given(any_facts())
def test_a_writer_has_room_while_the_disk_has(before: Facts) -> None:
    decided = plan(before)
    if decided.is_full:
        assert missing(before.holes, decided.size + MIB) > before.free
    else:
        assert decided.size >= min(before.image_size, before.used + STEP)


@given(any_facts())
def test_a_quiet_volume_comes_to_rest(before: Facts) -> None:
    if plan(before).allocated is None:
        return
    plans = []
    for _ in range(6):
        plans.append(plan(before))
        before = after(before, plans[-1])
    assert plans[-1] == plans[-2]


@given(any_facts())
def test_a_reserved_image_keeps_its_size_on_any_disk(before: Facts) -> None:
    assert plan(before._replace(holes=[], is_reserved=True)).size == before.image_size


def test_a_disk_with_room_gives_the_whole_margin() -> None:
    assert plan(facts(allocated=0, top=13 * MIB, used=MIB, free=3 * GIB)) == Plan(GIB + 13 * MIB, IMAGE)


def test_a_small_disk_gives_half_of_what_it_spares() -> None:
    decided = plan(facts(allocated=GIB, top=GIB, used=GIB // 2, free=2 * GIB, floor=GIB))
    assert decided == Plan(3 * GIB // 2, 3 * GIB // 2, is_shrunk=True)


def test_a_disk_below_its_floor_gets_the_margin_back() -> None:
    assert plan(facts(allocated=2 * GIB, top=GIB, used=GIB // 2, free=5 * GIB, floor=9 * GIB)).allocated == GIB


def test_a_fast_writer_gets_room_for_another_burst() -> None:
    decided = plan(facts(allocated=GIB, top=GIB, used=GIB, burst=512 * MIB, free=GIB, floor=GIB))
    assert decided.size == GIB + 512 * MIB + STEP


def test_holes_that_the_disk_cannot_spare_stay_and_limit_no_writer() -> None:
    assert plan(facts(allocated=MIB, top=GIB, used=MIB, free=2 * GIB, floor=3 * GIB // 2)) == Plan(None, IMAGE)


@pytest.mark.parametrize(("top", "used", "expected"), [(269, 1, False), (525, 1, True), (525, 250, False)])
def test_a_chunk_moves_only_if_the_others_have_room_to_spare(top: int, used: int, expected: bool) -> None:
    assert is_worthwhile(top * MIB, used * MIB, 256 * MIB) == expected
