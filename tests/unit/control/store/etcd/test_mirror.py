import datetime as dt

import pytest

from steersman_control.store.etcd.layout import Header, TxnRecord
from steersman_control.store.etcd.mirror import Mirror, Revision, WrittenKey
from steersman_control.store.history import History
from steersman_control.store.interface import CompactedError
from steersman_control.store.mvcc import Budget

KEY = "/core/pods/default/web"


def wrote(number: int, key: str = KEY, time: int = 0, value: bytes = b"v") -> Revision:
    record = TxnRecord("n", time, 0, "me")
    return Revision(number, record, [WrittenKey(key, Header(-1, time, 0, "me"), value, -1)])


def test_revisions_of_other_keys_are_empty_places_in_the_history() -> None:
    mirror = Mirror()
    mirror.begin(10)
    for number, time in ((12, 1000), (15, 2000), (40, 3000)):
        mirror.advance(wrote(number, time=time, value=b"%d" % number))
    assert (mirror.revision, mirror.compacted) == (40, 0)
    assert [mirror.get(KEY, at).value for at in (12, 14, 15, 39, 40)] == [b"12", b"12", b"15", b"15", b"40"]
    assert [slot[0].kv.mod_revision for slot in mirror.changes(11) if slot] == [12, 15, 40]
    history = History(mirror)
    assert history.at(dt.datetime.fromtimestamp(2.5, dt.UTC)) == 15
    with pytest.raises(KeyError):
        history.cause_of(13)
    assert history.cause_of(15)[0].actor == "me"


def test_a_budget_counts_what_happened_here_not_how_long_the_gaps_are() -> None:
    mirror = Mirror(Budget(age_s=10))
    mirror.begin(0)
    mirror.advance(wrote(100, time=1_000))
    mirror.advance(wrote(200, time=5_000))
    assert mirror.compacted == 0, "what came before the first write is not forgotten sooner than the write"
    mirror.advance(wrote(300, time=12_000))
    assert mirror.compacted == 100, "the gap is as old as the write at 200, which is kept"


def test_a_gap_longer_than_the_budget_costs_no_memory() -> None:
    mirror = Mirror(Budget(changes=1000))
    mirror.begin(0)
    mirror.advance(wrote(5))
    mirror.advance(wrote(10**12, value=b"late"))
    assert len(mirror.changes(mirror.compacted)) == 1
    with pytest.raises(CompactedError):
        mirror.get(KEY, 5)
    assert mirror.get(KEY, 10**12).value == b"late"
    mirror.advance(wrote(10**12 + 1))
    assert mirror.get(KEY, 10**12).value == b"late"


def test_the_newest_revision_can_be_read_even_when_etcd_has_compacted_it() -> None:
    mirror = Mirror()
    mirror.load((), 7)
    assert mirror.range("", revision=7).kvs == ()
    with pytest.raises(CompactedError):
        mirror.get(KEY, 6)
