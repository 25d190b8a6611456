"""Scheduled backups in a lab: a killed leader, a restore on new hosts, S3, SFTP, and a cluster that was switched off.

The tests follow each other.
"""

from __future__ import annotations

import json
import shutil
import tempfile
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from steersman.clock import SystemClock, parse_time
from steersman.document import Document
from steersman_lab.restrictions import BACKUP_DIRECTORY
from steersman_net.kernel import netns
from tests.e2e.backups.backup import s3, sftp
from tests.e2e.raised import Lab, eventually, own_topology
from tests.e2e.sampledata import HOOK, database

pytestmark = [pytest.mark.release, pytest.mark.needs("minio", "sshd"), pytest.mark.timeout(1800)]
SET = ("backup", "schedule", "set", "@yearly", "--keep", "1")


@pytest.fixture(scope="module")
def directory() -> Iterator[Path]:
    with tempfile.TemporaryDirectory(prefix="steersman-schedule-", dir="/var/tmp") as name:
        yield Path(name)
    shutil.rmtree(BACKUP_DIRECTORY / Path(name).name, ignore_errors=True)


@contextmanager
def running(directory: Path, members: int, *, restore: bool = False) -> Iterator[Lab]:
    lab = Lab(own_topology("s", members, 1), directory / "config.yaml")
    lab.environment |= {
        "RESTIC_REPOSITORY": str(BACKUP_DIRECTORY / directory.name),
        "RESTIC_PASSWORD": "only a test",
        "RESTIC_CACHE_DIR": str(directory / "cache"),
    }
    if restore:
        lab.steer("backup", "restore", "--control-plane", str(directory / "restored"))
    try:
        lab.up("--offline", *(["--restore", str(directory / "restored")] if restore else []))
        yield lab
    finally:
        lab.down()


def status(lab: Lab) -> Document:
    return json.loads(lab.run("backup", "schedule", "status", "-o", "json").stdout or "{}")


def backups(lab: Lab, *flags: str) -> list[str]:
    return [backup["id"] for backup in json.loads(lab.steer("backup", "list", *flags, "-o", "json"))["backups"]]


def refusal(lab: Lab, *flags: str) -> str:
    done = lab.run(*SET, *flags)
    assert done.returncode == 1, done.stdout + done.stderr
    return done.stderr


def wait_for_backup_after(lab: Lab, previous: str) -> None:
    eventually(lambda: status(lab).get("lastBackup", previous) != previous, "another backup", within=600, every=3)


def test_backups_continue_when_the_leader_is_killed(directory: Path) -> None:
    with running(directory, 3) as lab:
        document = database()
        held_hook = ["sh", "-c", "echo pre >>/data/hooks; while [ -e /data/hold ]; do sleep 1; done"]
        document["spec"]["template"]["metadata"]["annotations"] |= {
            HOOK.format("pre"): json.dumps(held_hook),
            "pre.hook.backup.velero.io/timeout": "10m",
        }
        lab.apply(document)
        lab.wait_count("default", "", 1)

        assert "ReadWritePaths" in refusal(lab, "--repo", "/mnt/backups")
        assert "deleted together" in refusal(lab, "--repo", "/var/lib/steersman/backups")
        follower = next(member for member in lab.members if member != lab.leader())
        lab.on(follower, f"mount -t tmpfs none {BACKUP_DIRECTORY}")
        assert f"{follower} cannot make backups: the repository is missing" in refusal(lab)
        lab.on(follower, f"umount {BACKUP_DIRECTORY}")
        lab.steer(*SET)

        def last_hook() -> str:
            return lab.in_pod("default", "db-0", "tail -n 1 /data/hooks").strip()

        for fault in ("process", "host"):
            (previous,) = backups(lab)
            lab.in_pod("default", "db-0", f"touch /data/hold; echo {fault} >/data/rows")
            lab.steer("backup", "schedule", "run", "--no-wait")
            eventually(lambda: last_hook() == "pre", "the backup reaches its hook", every=1)
            if fault == "process":
                lab.kill_process(lab.leader(), "control")
                eventually(lambda: last_hook() == "post", "the interrupted backup runs its post hook", every=1)
            else:
                lab.command("kill", lab.leader())
            eventually(lambda: "interrupted" in lab.run("why").stdout, "why reports the failure", every=1)
            assert "interrupted" in lab.run("doctor").stdout
            assert backups(lab) == [previous]
            eventually(lambda: lab.in_pod("default", "db-0", "rm -f /data/hold") == "", "the node is connected")
            wait_for_backup_after(lab, previous)
            assert backups(lab) == [status(lab)["lastBackup"]]
            assert "Backups" not in lab.run("why").stdout


def test_a_restored_cluster_is_suspended_until_it_gets_its_own_schedule(directory: Path) -> None:
    with running(directory, 1, restore=True) as lab, ExitStack() as servers:
        originals = backups(lab)
        lab.steer("backup", "restore", "--all")
        assert eventually(lambda: lab.in_pod("default", "db-0", "cat /data/rows"), "the pod runs") == "host\n"
        assert "suspended" in lab.run("why").stdout

        member_network = Path("/run/netns", lab.topology.namespace(lab.topology.controls[0]))
        with Path("/proc/thread-self/ns/net").open() as own, member_network.open() as other:
            netns.enter(other.fileno())  # the servers listen on the member's loopback address
            try:
                variables = servers.enter_context(s3(directory))
                servers.enter_context(sftp(directory))
            finally:
                netns.enter(own.fileno())
        bucket = ("--repo", variables.pop("RESTIC_REPOSITORY"))
        lab.environment |= variables | {"AWS_SECRET_ACCESS_KEY": "wrong"}
        assert "signature" in refusal(lab, *bucket)
        lab.environment |= variables
        assert "verified" in lab.steer(*SET, *bucket)

        ssh = directory / "ssh"
        port = (ssh / "known_hosts").read_text().split()[0].rpartition(":")[2]
        server = ("--repo", f"sftp://backups@127.0.0.1:{port}/{ssh}/sftp", "--ssh-key", str(ssh / "user"))
        assert "host key" in refusal(lab, *server, "--ssh-known-hosts", str(ssh / "user.pub")).lower()
        lab.steer(*SET, *server, "--ssh-known-hosts", str(ssh / "known_hosts"))
        manual = json.loads(lab.steer("backup", "create", "--repo", str(ssh / "sftp"), "-o", "json"))["id"]
        for path in (ssh / "sftp").rglob("*"):
            shutil.chown(path, ssh.stat().st_uid)
        lab.steer("backup", "schedule", "run")
        assert backups(lab, "--repo", str(ssh / "sftp")) == [manual, status(lab)["lastBackup"]]
        servers.close()

        before = json.loads(lab.steer("backup", "schedule", "set", "@every 1m", "--keep", "1", "-o", "json"))
        lab.command("kill", "control-1")
        eventually(lambda: SystemClock().now() > parse_time(before["nextRun"]), "a backup is missed", within=120)
        lab.command("start", "control-1")
        wait_for_backup_after(lab, before["lastBackup"])
        latest = status(lab)["lastBackup"]
        lab.steer("backup", "schedule", "delete")
        assert backups(lab) == [*originals, latest]
