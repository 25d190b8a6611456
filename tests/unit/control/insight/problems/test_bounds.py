"""Which records make room for a new one."""

from __future__ import annotations

import random
from collections import Counter

import msgspec
import pytest

from steersman_control.insight.problems import bounds, episodes
from steersman_control.insight.problems.past import MAX_AUTHOR_LENGTH
from steersman_control.insight.problems.record import (
    PREFIX,
    Change,
    Container,
    Record,
    Subject,
    decoded,
    key_of,
    namespace_of,
)
from steersman_control.store.interface import KeyValue, Txn
from steersman_control.store.mvcc import Mvcc


class Records:
    def __init__(self):
        self.state = Mvcc()
        self.time = 0

    @property
    def stored(self):
        return self.state.range(PREFIX).kvs

    def add(self, namespace, *, has_ended=True, name="web"):
        self.time += 1
        subject = Subject("apps/v1", "Deployment", "deployments", name)
        record = Record(subject=subject, first_start=self.time, start=self.time, end=self.time * has_ended)
        writes = bounds.writes(self.stored, {key_of(namespace, record): record})
        self.state.apply(Txn(tuple(writes)), 0)
        return writes

    def counts(self):
        return Counter(namespace_of(kv.key) for kv in self.stored)


def test_a_full_namespace_loses_the_problem_that_ended_first():
    records = Records()
    records.add("shop", has_ended=False)
    records.add("blog")
    for _ in range(bounds.MAX_IN_NAMESPACE + 4):
        records.add("shop")
    starts = sorted(record.start for record in decoded(records.stored).values())
    assert starts == [1, 2, *range(8, records.time + 1)]
    assert bounds.full_namespaces(records.stored) == {"shop"}


def test_problems_that_last_are_not_replaced_by_each_other():
    records = Records()
    for _ in range(bounds.MAX_IN_NAMESPACE):
        records.add("shop", has_ended=False)
    assert records.add("shop", has_ended=False) == []


@pytest.mark.parametrize("seed", range(3))
def test_nobody_pushes_out_the_records_of_a_namespace_that_has_fewer(seed, monkeypatch):
    monkeypatch.setattr(bounds, "MAX_BYTES", 50_000)
    rng = random.Random(seed)
    records = Records()
    for _ in range(600):
        before = records.counts()
        namespace = f"team-{int(rng.expovariate(0.1))}"
        records.add(namespace, has_ended=rng.random() < 0.8, name="x" * rng.randint(1, 253))
        after = records.counts()
        assert bounds.size_of(records.stored) <= bounds.MAX_BYTES
        assert all(before[loser] >= max(after.values()) for loser in before - after)
    assert bounds.size_of(records.stored) > bounds.MAX_BYTES - bounds.MAX_RECORD_BYTES


def test_the_largest_record_is_within_its_limit():
    subject = Subject(f"{'g' * 253}/{'v' * 63}", "K" * 63, "p" * 63, "n" * 253)
    time = 10**13
    record = Record(
        subject=subject,
        namespace_uid="u" * 36,
        first_start=time,
        start=time,
        end=time,
        failed_run=time,
        reasons=("R" * 48,) * episodes.MAX_REASONS,
        warnings=("W" * 48,) * episodes.MAX_REASONS,
        change=Change("\x00" * MAX_AUTHOR_LENGTH, "changed", subject, time),
        container=Container("p" * 253, "u" * 36, "c" * 253),
        affected=("w" * 317,) * episodes.MAX_AFFECTED,
    )
    kv = KeyValue(key_of("n" * 63, record), msgspec.json.encode(record), 1, 1)
    assert bounds.size_of([kv]) < bounds.MAX_RECORD_BYTES
