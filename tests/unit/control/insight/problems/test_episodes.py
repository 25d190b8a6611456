"""When problems start, end and repeat, and how often their records are written."""

from __future__ import annotations

import random

import pytest

from steersman_control.insight.problems.episodes import GRACE_MS, MAX_PAUSE_MS, Episodes, Look
from steersman_control.insight.problems.record import KEEP_MS, Subject
from steersman_control.insight.problems.signs import Sign

WEB = Subject("apps/v1", "Deployment", "deployments", "web")
START = 1_800_000_000_000


def sign(reason, pod="web-1", *, is_certain=False):
    return Sign(WEB, Subject("v1", "Pod", "pods", pod), reason, is_certain)


CRASH = sign("CrashLooping", is_certain=True)
WAITING = sign("")


class Leader:
    def __init__(self):
        self.now = START
        self.stored = {}
        self.writes = 0
        self.episodes = Episodes("shop", "uid", self.stored)

    def sees(self, seconds, *signs):
        """Look when the signs begin, and then only when the episodes ask for it."""
        until = self.now + round(seconds * 1000)
        while self.now < until:
            self.episodes.observe(Look(self.now, 1, signs, (), list, lambda *_: None), self.stored)
            due = self.episodes.due(self.now)
            self.stored |= due
            self.writes += len(due)
            self.episodes.saved(due, self.now)
            next_look = self.episodes.next_look() or until
            assert next_look > self.now
            self.now = min(next_look, until)

    @property
    def record(self):
        (record,) = self.stored.values()
        return record


@pytest.mark.parametrize(("seconds", "records"), [(GRACE_MS / 1000, 0), (GRACE_MS / 1000 + 0.001, 1)])
def test_an_uncertain_sign_must_last_and_is_then_dated_from_its_start(seconds, records):
    leader = Leader()
    leader.sees(seconds, sign("Unschedulable"))
    leader.sees(60)
    assert [record.start for record in leader.stored.values()] == [START] * records


def test_pods_that_each_wait_briefly_do_not_add_up_to_a_problem():
    leader = Leader()
    for number in range(20):
        leader.sees(31, sign("Unschedulable", f"web-{number}"))
    assert not leader.stored


def test_the_pauses_of_a_crash_loop_are_no_repetitions():
    leader = Leader()
    for _ in range(10):
        leader.sees(20, CRASH)
        leader.sees(100, WAITING)
        leader.sees(20, CRASH)
        leader.sees(5)
    leader.sees(60)
    assert (leader.record.count, leader.record.end, leader.writes) == (1, leader.now - 65_000, 2)


@pytest.mark.parametrize("seed", range(5))
def test_flapping_is_counted_exactly_with_few_writes(seed):
    rng = random.Random(seed)
    leader = Leader()
    for _ in range(1000):
        leader.sees(rng.uniform(0.1, 5), CRASH)
        leader.sees(rng.uniform(11, 15))
    leader.sees(400)
    assert (leader.record.count, leader.record.first_start) == (1000, START)
    assert leader.writes <= 10 + (leader.now - START) / MAX_PAUSE_MS


def test_another_reason_is_another_problem():
    leader = Leader()
    for reason in ("CrashLooping", "ImagePull", "CrashLooping"):
        leader.sees(30, sign(reason, is_certain=True))
        leader.sees(30)
    counts = {record.reasons: record.count for record in leader.stored.values()}
    assert counts == {("CrashLooping",): 2, ("ImagePull",): 1}


def test_a_record_expires_30_days_after_its_end():
    leader = Leader()
    leader.sees(30, CRASH)
    assert not leader.record.is_expired(START + 2 * KEEP_MS)
    leader.sees(30)
    expiry = leader.record.end + 30 * 24 * 3600 * 1000
    assert (leader.record.is_expired(expiry), leader.record.is_expired(expiry + 1)) == (False, True)
