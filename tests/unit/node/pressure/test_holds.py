"""When the containers of a volume are held for a nearly full disk, and when they continue."""

from __future__ import annotations

import pytest

from steersman_common.volumes.holds import IMAGE_PAUSED, SIZE_EXCEEDED
from steersman_node.pressure import holds
from steersman_node.pressure.holds import Count, Gauge, Growth, Hold, ImageWrites, Meter

MI, GI = 1 << 20, 1 << 30
SIZE = 100 * MI
QUIET = ImageWrites(0, 0.0, 0.0)


def disk(free: int, threshold: int = 15 * GI) -> Gauge:
    return Gauge(free, 100 * GI, threshold, GI)


def counted(*usages: int, took_s: float = 0.0) -> Growth:
    """Count a claim once a second."""
    growth = None
    for second, used in enumerate(usages):
        growth = holds.growth_after(growth, Count(used, second - took_s, second, 0), SIZE, MI)
    assert growth is not None
    return growth


def meter(*amounts: int) -> Meter:
    result = Meter()
    for second, amount in enumerate(amounts):
        result.add(second, amount)
    return result


@pytest.mark.parametrize(
    ("usages", "is_runaway"),
    [
        pytest.param((0, SIZE), False, id="within its size"),
        pytest.param((2 * SIZE,), False, id="counted once"),
        pytest.param((SIZE, 2 * SIZE), True, id="has just outgrown it"),
        pytest.param((2 * SIZE, 2 * SIZE + MI), True, id="grows"),
        pytest.param((2 * SIZE, 2 * SIZE + MI - 1), False, id="hardly grows"),
        pytest.param((2 * SIZE, 2 * SIZE + MI // 2, 2 * SIZE + MI), True, id="grows slowly"),
        pytest.param((2 * SIZE, 3 * SIZE, 3 * SIZE), False, id="has stopped growing"),
        pytest.param((4 * SIZE, 2 * SIZE, 3 * SIZE), True, id="grows again after a deletion"),
    ],
)
def test_only_a_claim_above_its_size_that_still_grows_is_a_runaway(usages: tuple[int, ...], is_runaway: bool) -> None:
    assert holds.is_runaway(counted(*usages), SIZE) == is_runaway


def test_a_claim_that_may_have_outgrown_its_size_long_ago_needs_a_second_count() -> None:
    growth = holds.growth_after(counted(SIZE), Count(2 * SIZE, 60, 60, 0), SIZE, MI)
    assert growth.rate is None


@pytest.mark.parametrize("usage", [SIZE, 2 * SIZE])
def test_a_slow_count_does_not_delay_the_one_that_a_hold_waits_for(usage: int) -> None:
    assert holds.is_count_due(counted(usage, took_s=10), SIZE, MI, SIZE, now=holds.RECOUNT_S)


def test_an_expansion_counts_before_the_next_count() -> None:
    assert not holds.is_runaway(counted(2 * SIZE, 3 * SIZE), 3 * SIZE)


def test_a_size_allows_one_file_for_each_block() -> None:
    assert holds.allowed_by(GI) == (GI, 262_144)


@pytest.mark.parametrize(("threshold", "level"), [(15 * GI, 16 * GI), (0, 2 * GI)], ids=["threshold", "only a margin"])
def test_a_slow_runaway_is_held_a_margin_above_the_limit(threshold: int, level: int) -> None:
    assert holds.runaway_lead(disk(level, threshold), 0) is None
    assert holds.runaway_lead(disk(level - 1, threshold), 0) == 0


def test_a_fast_runaway_is_held_earlier() -> None:
    assert holds.runaway_lead(disk(17 * GI - 1), 512 * MI) == GI
    assert holds.runaway_lead(disk(17 * GI), 512 * MI) is None


def test_one_large_allocation_holds_nobody_on_a_disk_with_room() -> None:
    assert holds.runaway_lead(disk(18 * GI), 200 * GI) is None
    assert holds.runaway_lead(Gauge(300 * MI, GI, 0, 30 * MI), GI) is None


def test_a_disk_without_inodes_holds_nobody_for_them() -> None:
    assert holds.runaway_lead(Gauge(0, 0, 0, 0), 10_000) is None


def test_a_hold_lasts_until_the_disk_has_another_margin_or_the_size_covers_the_usage() -> None:
    hold = Hold(SIZE_EXCEEDED, lead=GI, used=2 * SIZE)
    assert holds.stays_outgrown(hold, disk(18 * GI - 1), SIZE)
    assert not holds.stays_outgrown(hold, disk(18 * GI), SIZE)
    assert holds.stays_outgrown(hold, disk(0), 2 * SIZE - 1)
    assert not holds.stays_outgrown(hold, disk(0), 2 * SIZE)


def test_claims_are_counted_from_a_minute_before_they_could_be_held() -> None:
    assert holds.watch_level(disk(0), 0) == 17 * GI
    assert holds.watch_level(disk(0), 100 * MI) == 17 * GI + 6000 * MI


def test_a_claim_is_counted_again_when_its_disk_has_lost_what_its_size_had_left() -> None:
    growth = counted(40 * MI)
    assert not holds.is_count_due(growth, SIZE, MI, 60 * MI - 1, now=1)
    assert holds.is_count_due(growth, SIZE, MI, 60 * MI, now=1)


def test_a_large_claim_on_a_quiet_disk_is_counted_rarely() -> None:
    growth = counted(40 * MI, took_s=10)
    assert [holds.is_count_due(growth, SIZE, MI, 0, now) for now in (499, 500)] == [False, True]


@pytest.mark.parametrize("usages", [(2 * SIZE,), (2 * SIZE, 3 * SIZE)])
def test_a_claim_that_may_be_growing_is_counted_again_soon(usages: tuple[int, ...]) -> None:
    growth = counted(*usages)
    assert holds.is_count_due(growth, SIZE, MI, 0, growth.last.ended + holds.RECOUNT_S)


def test_a_meter_adds_up_falls_that_a_deletion_has_hidden() -> None:
    assert meter(100, 60, 100, 90).consumed == 50


def test_a_meter_forgets_old_falls() -> None:
    assert meter(100, 50, 0).rate() == 50
    assert meter(100, *[0] * 6).rate() == 0


def test_a_single_allocation_is_no_steady_rate() -> None:
    assert meter(GI, GI, 0, 0).steady_rate() == 0
    assert meter(300, 200, 200, 100).steady_rate() == 100


def test_images_are_held_at_half_a_margin_and_continue_before_the_trash_stops_making_room() -> None:
    hold = Hold(IMAGE_PAUSED, 0)
    assert holds.image_slack(disk(512 * MI), QUIET, None) == 0
    assert holds.image_slack(disk(900 * MI), QUIET, hold) < 0 < holds.image_slack(disk(GI), QUIET, hold)


def test_unwritten_data_counts_as_taken() -> None:
    assert holds.image_slack(disk(4 * GI), ImageWrites(4 * GI - 511 * MI, 0, 0), None) == -MI


def test_images_are_held_earlier_if_another_program_goes_on_writing_during_their_flush() -> None:
    writes = ImageWrites(400 * MI, 0, other_rate=100 * MI)  # the flush may take 8 s
    assert holds.image_slack(disk((400 + 512 + 1000) * MI), writes, None) == 0


def test_a_held_image_is_not_released_into_a_space_that_it_would_fill_at_once() -> None:
    lead = holds.own_lead(disk(GI), ImageWrites(0, 800 * MI, 0), None)
    assert holds.image_slack(disk(GI), QUIET, Hold(IMAGE_PAUSED, lead)) < 0


def test_the_trash_makes_room_for_the_images_but_not_for_the_speed_of_others() -> None:
    hold, writes = Hold(IMAGE_PAUSED, 100 * MI), ImageWrites(GI, 0, 0)
    needed = holds.needed_by_images(disk(0), writes._replace(other_rate=GI), hold)
    assert holds.image_slack(disk(needed), writes, hold) == 0


def test_a_stopping_pod_gets_a_little_space_but_never_the_last() -> None:
    assert holds.stop_level(disk(0), 16 * GI) == 16 * GI - 256 * MI
    assert holds.stop_level(disk(0), 100 * MI) > 100 * MI
