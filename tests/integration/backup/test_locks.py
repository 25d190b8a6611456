"""Real restic's locks, in a directory and on a server: live ones stay, and dead ones are removed."""

from __future__ import annotations

import datetime as dt
import os
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path

import pytest

from steersman_storage.backup.repository import restic as restic_module
from steersman_storage.backup.repository.restic import LockedError, Restic
from steersman_storage.backup.repository.unlocking import RepositoryLocks
from tests.support.patience import wait_until
from tests.support.restic import create_repository, served, write_lock

NOBODY = 65534
UNUSED_PID = 2**22 + 1
PROGRAM = """
import os, sys
from pathlib import Path
from steersman_storage.backup.repository import restic
repository, records, user, *command = sys.argv[1:]
os.setuid(int(user))
restic.LOCK_WAIT_S = 0
restic.Restic(repository, None, ["--no-cache"], records=Path(records)).run(*command)
"""


@pytest.fixture
def directory(monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A repository that another user can reach."""
    monkeypatch.setenv("RESTIC_PASSWORD", "secret")
    monkeypatch.setattr(restic_module, "LOCK_WAIT_S", 0)
    with tempfile.TemporaryDirectory() as parent:
        Path(parent).chmod(0o777)
        create_repository(Path(parent, "repository"), "secret")
        yield Path(parent, "repository")


@pytest.fixture(params=["directory", "server"])
def restic(request: pytest.FixtureRequest, directory: Path) -> Iterator[Restic]:
    with served(directory) if request.param == "server" else nullcontext(str(directory)) as repository:
        yield Restic(repository, None, ["--no-cache"], records=directory.parent / "records")


def locks_in(directory: Path) -> set[Path]:
    return set(directory.glob("locks/" + "?" * 64))


def steer_command(restic: Restic, *command: str, user: int = os.getuid()) -> list[str]:
    records = restic.records if user == os.getuid() else restic.records.with_name("other-records")
    return [sys.executable, "-c", PROGRAM, restic.repository, str(records), str(user), *command]


@contextmanager
def running_backup(restic: Restic, directory: Path, *wrapper: str) -> Iterator[subprocess.Popen[bytes]]:
    """A process of ours that holds a shared lock. It is killed at the end, together with restic."""
    command = [*wrapper, *steer_command(restic, "backup", "--stdin")]
    with subprocess.Popen(command, start_new_session=True) as process:
        try:
            wait_until(lambda: locks_in(directory), "the lock")
            yield process
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def leave_lock(directory: Path, *, age_s: float, pid: int = UNUSED_PID, exclusive: bool = False) -> None:
    refreshed = dt.datetime.now(dt.UTC) - dt.timedelta(seconds=age_s)
    lock = {"time": refreshed.isoformat(), "exclusive": exclusive, "hostname": socket.gethostname(), "pid": pid}
    write_lock(directory, "secret", lock)


def prunes(restic: Restic) -> bool:
    try:
        restic.run("prune")
    except LockedError:
        return False
    return True


@pytest.mark.sample(1)
def test_another_users_backup_keeps_its_lock(restic: Restic, directory: Path) -> None:
    subprocess.run(["chown", "-R", str(NOBODY), directory], check=True)
    with running_backup(restic, directory):
        before = locks_in(directory)
        prune = subprocess.run(steer_command(restic, "prune", user=NOBODY), capture_output=True, text=True, check=False)
        assert "LockedError" in prune.stderr
        assert locks_in(directory) == before


@pytest.mark.release
def test_a_backup_in_another_pid_namespace_keeps_its_lock(restic: Restic, directory: Path) -> None:
    with running_backup(restic, directory):
        before = locks_in(directory)
        command = ["unshare", "--pid", "--fork", "--mount-proc", *steer_command(restic, "prune")]
        assert "LockedError" in subprocess.run(command, capture_output=True, text=True, check=False).stderr
        assert locks_in(directory) == before


def test_a_lock_of_another_host_with_this_name_stays_and_no_process_is_signalled(
    restic: Restic, directory: Path
) -> None:
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as bystander:
        leave_lock(directory, age_s=29 * 60)
        leave_lock(directory, age_s=0, pid=bystander.pid)
        assert not prunes(restic)
    assert len(locks_in(directory)) == 2
    assert bystander.returncode == 0


def test_a_lock_expires_after_30_minutes(restic: Restic, directory: Path) -> None:
    leave_lock(directory, age_s=30 * 60 + 1, exclusive=True)
    assert not restic.ensure_repository()
    assert not locks_in(directory)


def test_an_expired_lock_does_not_take_a_live_one_with_it(restic: Restic, directory: Path) -> None:
    leave_lock(directory, age_s=0)
    live = locks_in(directory)
    leave_lock(directory, age_s=3600)
    assert not prunes(restic)
    assert live <= locks_in(directory)


@pytest.mark.release
def test_the_lock_of_our_own_killed_backup_is_removed_at_once(restic: Restic, directory: Path) -> None:
    with running_backup(restic, directory):
        assert not prunes(restic)
    assert locks_in(directory)
    wait_until(lambda: prunes(restic), "the end of the killed restic")


@pytest.mark.release
def test_a_lock_does_not_block_reading(restic: Restic, directory: Path) -> None:
    with restic.upload("file", "prod", ["tag"]) as upload:
        upload.stream.write(b"rows")
    leave_lock(directory, age_s=0, exclusive=True)
    with restic.download(restic.snapshots("tag")[0]["id"], "file") as stream:
        assert stream.read() == b"rows"
    with pytest.raises(LockedError, match=f"PID {UNUSED_PID} .* Repeat the command"):
        restic.ensure_repository()


@pytest.mark.release
@pytest.mark.parametrize("content", [b"", b"not a lock" * 20])
def test_an_unreadable_lock_lives_for_30_minutes(restic: Restic, directory: Path, content: bytes) -> None:
    lock = directory / "locks" / ("ab" * 32)
    lock.write_bytes(content)
    with pytest.raises(LockedError, match="cannot read"):
        restic.run("prune")
    for path in (lock, *restic.records.glob("*.seen")):
        os.utime(path, (time.time() - 1801, time.time() - 1801))
    assert prunes(restic)


def test_a_prune_stops_for_a_lock_that_appears_while_restic_starts(
    directory: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    restic = Restic(str(directory), None, ["--no-cache"], records=directory.parent / "records")
    restic.run("backup", "--tag=old", __file__)
    restic.run("forget", restic.snapshots("old")[0]["id"])
    packs = set(directory.glob("data/*/*"))
    subprocess.run(["chown", "-R", str(NOBODY), directory], check=True)
    lock = directory / "locks" / ("ab" * 32)
    wrapper = directory.parent / "restic"
    wrapper.write_text(f'#!/bin/sh\n(umask 777; echo lock >{lock})\nexec {shutil.which("restic")} "$@"\n')
    wrapper.chmod(0o755)
    monkeypatch.setenv("PATH", str(directory.parent))
    prune = subprocess.run(steer_command(restic, "prune", user=NOBODY), capture_output=True, text=True, check=False)
    assert "LockedError" in prune.stderr
    assert set(directory.glob("data/*/*")) == packs


def test_a_server_is_not_unlocked_if_a_lock_appears_while_the_others_are_read(directory: Path) -> None:
    leave_lock(directory, age_s=3600)
    with served(directory) as repository:
        restic = Restic(repository, None, ["--no-cache"], records=directory.parent / "records")

        def run(arguments: tuple[str, ...], _timeout_s: float) -> bytes:
            if arguments[0] == "cat":
                leave_lock(directory, age_s=0)
            return restic.run(*arguments)

        RepositoryLocks(repository, None, restic.records, run).make_way(exclusive=True)
    assert len(locks_in(directory)) == 2
