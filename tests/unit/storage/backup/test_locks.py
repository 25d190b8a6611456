"""Which locks are dead."""

from __future__ import annotations

import pytest

from steersman_storage.backup.repository.locks import EXPIRY_S, Lock, is_dead, parse
from steersman_storage.backup.repository.runs import Run

LOCK = Lock("ab", 1000, is_readable=True, hostname="host", pid=7)
KILLED = Run("/backups", "host", 7, started_at=999, seen_at=1010, has_ended=True)
RUNNING = Run("/backups", "host", 7, started_at=999, seen_at=1020)


def test_the_lock_of_our_killed_process_is_dead() -> None:
    assert is_dead(LOCK, [KILLED], 1020)


@pytest.mark.parametrize(
    ("lock", "runs"),
    [
        pytest.param(LOCK, [], id="an unknown process"),
        pytest.param(LOCK, [RUNNING], id="our running process"),
        pytest.param(LOCK, [KILLED, RUNNING], id="a running process with the same ID in another namespace"),
        pytest.param(LOCK._replace(refreshed_at=998), [KILLED], id="locked before our process started"),
        pytest.param(LOCK._replace(refreshed_at=1015), [KILLED], id="refreshed after our process ended"),
        pytest.param(LOCK._replace(hostname="other"), [KILLED], id="another host"),
        pytest.param(Lock("ab", 1000), [KILLED], id="unreadable"),
    ],
)
def test_any_other_lock_lives_until_it_expires(lock: Lock, runs: list[Run]) -> None:
    assert not is_dead(lock, runs, lock.refreshed_at + EXPIRY_S)
    assert is_dead(lock, runs, lock.refreshed_at + EXPIRY_S + 1)


def test_a_locks_time_has_nanoseconds_and_a_zone() -> None:
    assert parse("ab", b'{"time": "1970-01-01T01:00:05.000000001+01:00", "pid": 7}').refreshed_at == 5
