"""The log and the history take a fraction of their size in memory, and return exactly what was written."""

import json
import tracemalloc
from collections.abc import Iterator

import pytest

from steersman_control.raft.log import Log
from steersman_control.raft.messages import Entry, EntryKind, Membership, SnapshotMeta, size
from steersman_control.store.applied_state import AppliedState
from steersman_control.store.interface import Put, Txn

COUNT = 1_000
FIELDS = json.dumps({f"field-{number}": number for number in range(600)}).encode()


def value(number: int) -> bytes:
    return b"%d %s" % (number, FIELDS)


def entry(index: int) -> Entry:
    return Entry(index, 1 + index // 7, value(index), list(EntryKind)[index % len(EntryKind)])


@pytest.fixture(autouse=True)
def traced() -> Iterator[None]:
    tracemalloc.start()
    yield
    tracemalloc.stop()


def assert_compressed() -> None:
    assert tracemalloc.get_traced_memory()[0] < COUNT * len(FIELDS) / 5


def test_a_lagging_follower_gets_the_compressed_entries() -> None:
    log = Log(SnapshotMeta(0, 0, Membership()))
    for index in range(1, COUNT + 1):
        log.append([entry(index)])
        log.stable_to(index, log.last_term)
        log.commit_to(index)
        assert log.take_committed(1) == (entry(index),)
        if index == 100:
            log.compact(99)  # within the entries that wait for compression
    assert_compressed()
    assert log.slice(99, COUNT, 1 << 30) == tuple(map(entry, range(100, COUNT + 1)))
    assert log.slice(200, COUNT, 2 * size(entry(201))) == (entry(201), entry(202))
    assert log.trailing(500, COUNT, 3 * size(entry(500))) == 497


@pytest.mark.parametrize("restarted", [False, True])
async def test_a_resumed_watch_gets_the_compressed_history(restarted: bool) -> None:
    store = AppliedState()
    for number in range(COUNT):
        store.apply([Txn((Put("/key", value(number)),))], 0)
    if restarted:
        store.restore(store.snapshot())
    assert_compressed()
    watcher, seen = store.watch("/", 1), []
    while len(seen) < COUNT - 1:
        events = (await anext(watcher)).events
        assert len(events) < COUNT * 0.6
        seen += [(event.previous.value, event.value) for event in events]
    assert seen == [(value(number), value(number + 1)) for number in range(COUNT - 1)]
