"""Backups in a directory, restored and moved with the real commands. Other modules test S3, SFTP and new hosts."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest

from steersman.types import Pod
from steersman_lab.drill.applications import BUSYBOX
from tests.e2e.advice import follow
from tests.e2e.raised import Lab
from tests.e2e.sampledata import HOOK, database, repository_flags, scale, start_database

pytestmark = pytest.mark.three_members


def test_a_backup_restores_a_claim_and_a_namespace_and_a_volume_moves(lab: Lab, namespace: str, tmp_path: Path) -> None:
    flags = repository_flags(tmp_path)

    def backup(*arguments: str) -> subprocess.CompletedProcess[str]:
        return lab.run("backup", *arguments, *flags)

    def node() -> str:
        return lab.client.get(Pod, "db-0", namespace).spec.node_name

    volume = start_database(lab, namespace)
    lab.steer("-n", namespace, "image", "tag", BUSYBOX, "own:1")
    created = backup("create", "-o", "json")
    assert created.returncode == 0, created.stderr
    assert f"{namespace}/data-db-0" in [saved["claim"] for saved in json.loads(created.stdout)["volumes"]]
    assert lab.in_pod(namespace, "db-0", "cat /data/hooks; echo newer >/data/rows") == "pre\npost\n"
    assert "steersman_backup_last_success_timestamp_seconds 1." in lab.page("/metrics")

    # The latest backup is partial, so the restores below must take the data from the first.
    lab.client.patch(Pod, "db-0", {"metadata": {"annotations": {HOOK.format("pre"): "false"}}}, namespace)
    partial = json.loads(backup("create", "-o", "json").stdout)["id"]
    refused = backup("restore", partial, "--namespace", namespace)
    assert (refused.returncode, json.loads(created.stdout)["id"] in refused.stderr) == (1, True), refused.stderr

    claim = f"{namespace}/data-db-0"
    assert "--overwrite" in backup("restore", "--claim", claim).stderr
    assert "Stop the pod first" in lab.run("volume", "move", claim).stderr
    old_node = node()
    offered = lab.run("volume", "check-removal", old_node).stderr
    assert f"steer volume move --from {old_node}" in offered

    scale(lab, namespace, 0)
    lab.steer("volume", "move", claim)
    scale(lab, namespace, 1)
    assert node() != old_node
    assert lab.in_pod(namespace, "db-0", "cat /data/rows") == "newer\n"
    assert volume not in lab.on(old_node, "ls -a /var/lib/steersman/volumes")

    copy = f"{namespace}-copy"
    try:
        restored = backup("restore", "--namespace", namespace, "--into", copy)
        assert restored.returncode == 0, restored.stderr
        lab.wait_count(copy, "", 1)
        assert lab.in_pod(copy, "db-0", "cat /data/rows /data/hooks") == "saved\npre\n"
        images = json.loads(lab.steer("image", "list", "-o", "json"))["images"]
        assert {image["namespace"] for image in images if image["name"].endswith("/own")} == {namespace, copy}
    finally:
        lab.run("delete", "namespace", copy, "--wait=false")


@pytest.mark.release
def test_a_reinstalled_application_gets_all_its_data_or_none(lab: Lab, namespace: str, tmp_path: Path) -> None:
    flags = repository_flags(tmp_path)
    restore = ("backup", "restore", "-n", namespace, *flags)

    def rows(claim: str) -> str:
        volume = lab.client.get("pv", lab.client.get("pvc", claim, namespace)["spec"]["volumeName"])
        node = volume["metadata"]["annotations"]["volume.kubernetes.io/selected-node"]
        return lab.on(node, f"grep -rhaoE '(old|new)-rows' {volume['spec']['local']['path']}* | sort -u")

    start_database(lab, namespace)
    scale(lab, namespace, 3)
    for number in range(3):
        lab.in_pod(namespace, f"db-{number}", "echo old-rows >/data/rows")
    scale(lab, namespace, 0)
    released = lab.client.get("pvc", "data-db-2", namespace)["spec"]["volumeName"]
    lab.client.patch("pv", released, {"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
    lab.steer("delete", "-n", namespace, "pvc/data-db-2")
    lab.steer("backup", "create", *flags)
    lab.client.patch("pv", released, {"spec": {"persistentVolumeReclaimPolicy": "Delete"}})
    lab.steer("delete", "-n", namespace, "pvc", "--all")
    scale(lab, namespace, 2)
    lab.in_pod(namespace, "db-1", "echo new-rows >/data/rows")
    scale(lab, namespace, 1)

    refused = lab.run(*restore)
    assert (refused.returncode, "add --overwrite" in refused.stderr) == (1, True), refused.stderr
    assert lab.run(*restore, "--overwrite").returncode == 1
    assert rows("data-db-1") == "new-rows\n", "the other claim is in use"
    scale(lab, namespace, 0)
    done = lab.run(*restore, "--overwrite")
    assert done.returncode == 0, done.stderr
    lab.steer(*restore)
    follow(lab, done.stderr, "restoring.restore: steer backup restore {} --claim {}/{}", *flags)
    assert rows("data-db-0") == rows("data-db-1") == rows(released) == "old-rows\n"
    command = follow(lab, done.stderr, "volumes.trash: steer volume restore {} --claim {}-{}")
    assert rows(command[command.index("--claim") + 1]) == "new-rows\n"


def test_permission_to_read_everything_includes_neither_keys_nor_volume_data(
    lab: Lab, namespace: str, tmp_path: Path
) -> None:
    rules = [{"apiGroups": ["*"], "resources": ["*"], "verbs": ["get", "list", "watch", "create", "patch"]}]
    rbac = {"apiVersion": "rbac.authorization.k8s.io/v1", "metadata": {"name": namespace}}
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": namespace}
    lab.apply(
        {**rbac, "kind": "ClusterRole", "rules": rules},
        {**rbac, "kind": "ClusterRoleBinding", "roleRef": role, "subjects": [{"kind": "User", "name": "reader"}]},
    )
    try:
        refusal = lab.run("--as", "reader", "backup", "create", *repository_flags(tmp_path))
        assert "Forbidden" in refusal.stderr
        assert "export" in refusal.stderr
        assert not any((tmp_path / "repository/snapshots").iterdir())

        lab.apply(database(), namespace=namespace)
        lab.wait_count(namespace, "", 1)
        scale(lab, namespace, 0)
        refusal = lab.run("--as", "reader", "volume", "move", f"{namespace}/data-db-0")
        assert 'cannot export resource "nodes/volumes"' in refusal.stderr
        assert "moving-to" not in str(lab.client.list("persistentvolumes").items)
    finally:
        lab.client.delete("clusterrolebindings", namespace)
        lab.client.delete("clusterroles", namespace)


@pytest.mark.release
def test_the_drill_restores_its_rows(lab: Lab) -> None:
    done = lab.run("drill", "restore-backup", "--name", lab.topology.name, "-o", "json")
    assert done.returncode == 0, done.stdout + done.stderr
    assert "Traceback" not in done.stderr
    verdict = json.loads(done.stdout)
    assert verdict["kept"]
    assert verdict["promises"][1]["figures"] == {"rows": 1000}
