"""Which rows `steer node recover` gives a claim: after damage, beside a second claim, and when the node returns."""

from __future__ import annotations

import asyncio
import json
import os
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman.client import AsyncClient
from steersman.types import Node
from steersman.v1 import cluster_pb2 as pb
from steersman_common.volumes.data import FROM_LIVE_COPY, SWAPPING
from steersman_lab.restrictions import BACKUP_DIRECTORY
from steersman_storage.backup.noderecovery import job
from steersman_storage.backup.repository.restic import Restic
from steersman_storage.backup.restoring import switching
from steersman_storage.volumes.orphaned import VolumeError
from tests.e2e.advice import follow
from tests.e2e.raised import Lab, eventually, own_topology
from tests.e2e.sampledata import database

pytestmark = [pytest.mark.release, pytest.mark.timeout(900)]
DEAD = "node-2"
RECOVER = ("node", "recover", DEAD, "--yes")


@pytest.fixture
def cluster(tmp_path: Path) -> Iterator[Lab]:
    """A lab whose second node has a database with two claims, and a schedule that has saved the row `first`."""
    lab = Lab(own_topology("v", 1, 2), tmp_path / "config.yaml")
    repository = BACKUP_DIRECTORY / lab.topology.name
    lab.environment |= {"RESTIC_REPOSITORY": str(repository), "RESTIC_PASSWORD": "only a test"}
    document = database()
    pod, templates = document["spec"]["template"]["spec"], document["spec"]["volumeClaimTemplates"]
    templates.append({**templates[0], "metadata": {"name": "wal"}})
    pod["containers"][0]["volumeMounts"].append({"name": "wal", "mountPath": "/wal"})
    try:
        lab.up("--offline")
        lab.steer("cordon", "node-1")
        lab.apply(document)
        lab.wait_count("default", "", 1)
        lab.steer("uncordon", "node-1")
        write(lab, "first")
        lab.steer("backup", "schedule", "set", "@yearly", "--keep", "5")
        yield lab
    finally:
        lab.down()
        shutil.rmtree(repository, ignore_errors=True)


def write(lab: Lab, row: str) -> None:
    lab.in_pod("default", "db-0", f"echo {row} | tee /data/rows >/wal/rows; sync /data/rows /wal/rows")


def rows(lab: Lab) -> list[str]:
    lab.wait_count("default", "", 1)
    return lab.in_pod("default", "db-0", "cat /data/rows /wal/rows").split()


def power_off(lab: Lab) -> None:
    lab.command("kill", DEAD)
    lab.wait(Node, DEAD, lambda node: not node.ready)


def power_on(lab: Lab) -> None:
    lab.command("start", DEAD)
    lab.wait(Node, DEAD, lambda node: node.ready)


def backups(lab: Lab) -> list[dict]:
    return json.loads(lab.steer("backup", "list", "-o", "json"))["backups"]


def test_a_bad_bit_in_one_claims_copy_takes_both_claims_to_the_older_backup(cluster: Lab) -> None:
    lab, data = cluster, Path(cluster.environment["RESTIC_REPOSITORY"], "data")
    write(lab, "second")
    lab.in_pod("default", "db-0", "head -c 3000000 /dev/urandom >/wal/segment; sync /wal/segment")
    before = set(data.glob("*/*"))
    lab.steer("backup", "schedule", "run")
    pack = max(set(data.glob("*/*")) - before, key=lambda path: path.stat().st_size)
    content = bytearray(pack.read_bytes())
    content[len(content) // 2] ^= 1
    pack.write_bytes(content)
    first, second = (backup["id"] for backup in backups(lab))
    power_off(lab)

    refusal = lab.run(*RECOVER, "--backup", second)
    assert (refusal.returncode, f"={first}" in refusal.stderr) == (1, True), refusal.stderr
    assert [pod.spec.node_name for pod in lab.pods("default")] == [DEAD]
    assert [backup["status"] for backup in backups(lab)] == ["Complete", "Damaged"]

    restic = Restic(lab.environment["RESTIC_REPOSITORY"], write_password(lab), ["--no-cache"])
    restic.run("tag", "--tag=status=Damaged", "--remove=status=Damaged", "--add=status=Complete")  # as if unnoticed
    lab.steer(*RECOVER)
    assert rows(lab) == ["first", "first"]


def test_claims_that_are_recovered_from_live_copies_are_held(cluster: Lab) -> None:
    lab, hook = cluster, "pre.hook.backup.velero.io"
    write(lab, "second")
    lab.steer("annotate", "pod/db-0", "--overwrite", f"{hook}/command=false", f"{hook}/on-error=Continue")
    failed = lab.run("backup", "schedule", "run")
    assert (failed.returncode, "has only a live copy" in failed.stderr) == (1, True), failed.stderr
    live = backups(lab)[1]
    assert live["status"] == "Partial"
    power_off(lab)

    result = lab.run(*RECOVER, "--backup", live["id"])
    holds = [line for line in result.stderr.splitlines() if "no pod starts on claim" in line]
    assert (result.returncode, len(holds)) == (1, 2), result.stderr
    eventually(lambda: FROM_LIVE_COPY in str(lab.client.list("events", "default").items), "the agent refuses the pod")
    assert not lab.ready_pods("default")
    for line in holds:
        follow(lab, line, "volumes.data: steer annotate pvc {} {}-")
    assert rows(lab) == ["second", "second"]


def test_a_copy_from_before_an_overwrite_is_taken_only_if_it_is_named(cluster: Lab) -> None:
    lab = cluster
    write(lab, "ruined")
    lab.steer("backup", "create")
    first, safety = (backup["id"] for backup in backups(lab))
    lab.steer("scale", "statefulset", "db", "--replicas", "0")
    eventually(lambda: not lab.pods("default"), "the pod has stopped")
    lab.steer("backup", "restore", first, "--namespace", "default", "--overwrite")
    power_off(lab)
    lab.steer("scale", "statefulset", "db", "--replicas", "1")

    plan = lab.run(*RECOVER, "--dry-run", "-o", "json")
    assert {claim["backup"] for claim in json.loads(plan.stdout)["claims"]} == {first}
    assert safety in plan.stderr
    assert "has lost up to all of its earlier data" in lab.steer(*RECOVER, "--backup", f"wal-db-0={safety}")
    assert rows(lab) == ["ruined", "ruined"]
    assert "on node-1" in lab.steer("backup", "restore", first, "--claim", "data-db-0", "--into", "second")


def test_a_running_node_that_has_lost_its_data_gets_it_from_the_advised_restore(cluster: Lab) -> None:
    lab = cluster
    lab.steer("scale", "statefulset", "db", "--replicas", "0")
    eventually(lambda: not lab.pods("default"), "the pod has stopped")
    volume = lab.client.get("pv", lab.client.get("pvc", "data-db-0", "default")["spec"]["volumeName"])
    path = volume["spec"]["local"]["path"]
    lab.on(DEAD, f"rm -r {path}")
    eventually(lambda: "DataMissing" in str(lab.client.get("pvc", "data-db-0", "default")["status"]), "a report")
    follow(lab, lab.run(*RECOVER).stderr, "noderecovery.runningnode: steer backup restore --claim {}")
    lab.steer("scale", "statefulset", "db", "--replicas", "1")
    assert rows(lab) == ["first", "first"]


def write_password(lab: Lab) -> Path:
    path = lab.config.with_name("password")
    path.write_text(lab.environment["RESTIC_PASSWORD"])
    return path


def recover_here(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Run the leader's part of a recovery in this process, and return its problems."""
    restic = Restic(lab.environment["RESTIC_REPOSITORY"], write_password(lab), ["--no-cache"])
    status = {"repository_id": json.loads(restic.read_config(0))["id"], "tag": "schedule=1"}
    monkeypatch.setenv("STEERSMAN_CONFIG", os.fspath(lab.config))

    async def run() -> pb.NodeRecoveryPlan:
        async with AsyncClient.connect() as client:
            request = pb.BackupJob(status=status, recovery={"node": DEAD})
            return await job.recover(client, request, lambda: restic, job.StepReporter(print))

    return [claim.problem for claim in asyncio.run(run()).claims if claim.problem]


def test_a_node_that_returns_during_a_recovery_never_splits_a_pods_claims(
    cluster: Lab, monkeypatch: pytest.MonkeyPatch
) -> None:
    lab, holding, leave = cluster, switching.holding, switching.leave_lost_node
    write(lab, "unsaved")

    def return_before_the_hold(client, volumes, *args):
        if volumes:
            power_on(lab)
        return holding(client, volumes, *args)

    power_off(lab)
    with monkeypatch.context() as patch:
        patch.setattr(switching, "holding", return_before_the_hold)
        assert recover_here(lab, patch)
    assert rows(lab) == ["unsaved", "unsaved"]

    power_off(lab)
    for claim in ("data-db-0", "wal-db-0"):  # as if the leader had died after it held the claims
        lab.steer("annotate", "pvc", claim, f"{SWAPPING}=backup/{DEAD}")
    power_on(lab)
    for _ in range(2):
        follow(lab, lab.run(*RECOVER).stderr, "noderecovery.runningnode: steer annotate pvc {} {}-")
    assert rows(lab) == ["unsaved", "unsaved"]

    async def return_after_the_first_switch(*args):
        await leave(*args)
        power_on(lab)
        raise VolumeError("interrupted")

    power_off(lab)
    with monkeypatch.context() as patch:
        patch.setattr(switching, "leave_lost_node", return_after_the_first_switch)
        assert recover_here(lab, patch)
    lab.steer(*RECOVER)
    assert rows(lab) == ["first", "first"]
    volumes = json.loads(lab.steer("volume", "list", "--node", DEAD, "-o", "json"))["volumes"]
    assert [volume["status"] for volume in volumes] == ["Orphaned", "Orphaned"]
