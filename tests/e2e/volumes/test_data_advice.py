"""A user who runs the commands that a message suggests ends up with the data."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest

from steersman_common.volumes.trash import TrashedVolume
from tests.e2e.advice import follow
from tests.e2e.raised import STEER, Lab, eventually
from tests.e2e.sampledata import database, scale, start_database

pytestmark = pytest.mark.release

RETENTION = "persistentVolumeClaimRetentionPolicy"


def test_the_advice_of_move_and_replace_keeps_the_data(lab: Lab, namespace: str) -> None:
    volume = start_database(lab, namespace)
    lab.client.patch("statefulsets", "db", {"spec": {RETENTION: {"whenScaled": "Delete"}}}, namespace)
    move = ("volume", "move", f"{namespace}/data-db-0")
    refusal = lab.run(*move).stderr
    follow(lab, refusal, "volumes.usage: steer patch {} -p {}")
    follow(lab, refusal, "volumes.usage: steer scale {} --replicas 0")
    eventually(lambda: not lab.pods(namespace), "the pod has stopped")
    lab.steer(*move)
    scale(lab, namespace, 1)
    # Some job runners close standard input.
    read = ["sh", "-c", '"$@" <&-', "-", STEER, "exec", "-i", "-n", namespace, "db-0", "--", "cat", "/data/rows", "-"]
    assert subprocess.check_output(read, env=lab.environment) == b"saved\n"

    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", **database()["spec"]["volumeClaimTemplates"][0]}
    empty = json.dumps(claim | {"metadata": {"name": "data-db-0", "namespace": namespace}})
    assert "stop it first" in lab.run("replace", "--force", "-f", "-", stdin=empty).stderr
    scale(lab, namespace, 0)
    warning = lab.run("replace", "--force", "-f", "-", stdin=empty).stderr
    eventually(lambda: lab.client.get(TrashedVolume, volume), "the volume is in the trash")
    second = follow(lab, warning, "volumes.trash: steer volume restore {} --claim {}-{}")[4]
    assert lab.client.get("persistentvolumeclaims", second, namespace)["spec"]["volumeName"] == volume


def test_a_rollback_brings_back_the_data_of_a_stateful_set(lab: Lab, namespace: str, tmp_path: Path) -> None:
    (tmp_path / "templates").mkdir()
    (tmp_path / "Chart.yaml").write_text("{apiVersion: v2, name: db, version: 1.0.0}")
    stateful_set = database()
    stateful_set["spec"][RETENTION] = {"whenDeleted": "Delete"}
    (tmp_path / "templates/db.yaml").write_text(json.dumps(stateful_set, indent=1))
    lab.steer("package", "install", "db", str(tmp_path), "-n", namespace)
    lab.wait_count(namespace, "", 1)
    lab.in_pod(namespace, "db-0", "echo saved >/data/rows")
    lab.steer("package", "uninstall", "db", "--keep-history", "-n", namespace)
    eventually(lambda: not lab.client.list("persistentvolumeclaims", namespace).items, "the claim is gone")
    lab.steer("package", "rollback", "db", "1", "-n", namespace)
    lab.wait_count(namespace, "", 1)
    assert lab.in_pod(namespace, "db-0", "cat /data/rows") == "saved\n"
