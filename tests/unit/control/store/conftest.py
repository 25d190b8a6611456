"""A Raft log on disk, for tests of recovery."""

import pytest

from steersman_control.raft.core import Batch
from steersman_control.raft.files import OsFiles
from steersman_control.raft.messages import Entry, EntryKind, HardState, Membership
from steersman_control.raft.wal import Wal
from steersman_control.store import commands
from steersman_control.store.interface import Cause, Put, Txn

THREE = Membership(frozenset("abc"), frozenset(), {name: f"{name}:1" for name in "abc"}, "old")


def command(number: int) -> bytes:
    txn = Txn((Put(f"/k{number}", b"{}"),), Cause(0, "test"))
    return commands.encode(commands.Command(1_700_000_000_000 + number, (txn,)))


@pytest.fixture
def log(tmp_path):
    """Make the folder of a member whose log ends with these terms."""

    def make(name: str, terms: list[int], *, commit: int, cluster: str = "old"):
        wal = Wal(OsFiles(tmp_path / name / "raft"))
        wal.open(Membership(THREE.voters, THREE.learners, THREE.addresses, cluster))
        entries = [Entry(1, 1, b"", EntryKind.EMPTY)]
        entries += [Entry(number + 2, term, command(number)) for number, term in enumerate(terms)]
        wal.save(Batch(HardState(terms[-1], "a", commit), tuple(entries), None, ()))
        wal.close()
        return tmp_path / name

    return make


@pytest.fixture(autouse=True, scope="module")
def tiny_blocks():
    """Compress the log and the history after every few writes, although the tests' values are small."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("steersman_control.raft.log.BLOCK_BYTES", 200)
        patch.setattr("steersman_control.store.mvcc.BLOCK_BYTES", 800)
        yield
