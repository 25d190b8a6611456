"""A sparse ext4 image can leave a disk that is so full that the node has paused its pods."""

from __future__ import annotations

from pathlib import Path

import pytest

from steersman_common.volumes import local
from tests.e2e.advice import advised
from tests.e2e.datahistories import oldimages
from tests.e2e.labs import raised
from tests.e2e.raised import Lab, eventually, pod

pytestmark = pytest.mark.release

NODE, OTHER_NODE, NAMESPACE = "node-1", "node-2", "default"
PARENT = local.DEFAULT_PARENT


def create_claim_with_image(lab: Lab) -> str:
    """Returns the name of its volume."""
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": oldimages.CLAIM_SIZE}}}
    metadata = {"name": "data", "annotations": {local.SELECTED_NODE: NODE}}
    lab.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec})
    name = eventually(lambda: lab.client.get("pvc", "data", NAMESPACE)["spec"].get("volumeName"), "a volume")
    image = f"{PARENT}/{name}.img"
    lab.on(
        NODE, f"truncate -s {oldimages.IMAGE_BYTES} {PARENT}/new && /sbin/mkfs.ext4 {oldimages.MKFS_FLAGS} {PARENT}/new"
    )
    lab.on(NODE, f"mv {PARENT}/new {image}")
    return name


def start_pod(lab: Lab) -> None:
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]
    mounts = {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    lab.apply(pod("db", "trap exit TERM; sleep 999 & wait", volumes=volumes, container=mounts))
    lab.wait_ready(NAMESPACE, "db")


def test_a_paused_image_moves_to_another_node_with_its_unsynced_files(tmp_path: Path) -> None:
    with raised("paused", 1, 2, tmp_path, "--offline") as lab:
        lab.on(NODE, f"mkdir -p {PARENT} && /sbin/mkfs.ext4 -q -m0 -b 4096 {PARENT}.img 1024m")
        lab.on(NODE, f"mount -o loop {PARENT}.img {PARENT}")
        name = create_claim_with_image(lab)
        start_pod(lab)
        written = lab.in_pod(NAMESPACE, "db", "head -c 1000000 /dev/urandom >/data/rows; md5sum /data/rows")
        lab.on(NODE, f"fallocate -l $(($(stat -f -c '%a * %S' {PARENT}) - 12000000)) {PARENT}/filler")
        eventually(
            lambda: local.DISK_FULL in str(lab.client.get("pods", "db", NAMESPACE)["status"]), "the pod is paused"
        )

        doctor = lab.run("doctor", "--only", "cluster").stdout
        refusal = lab.run(*advised(doctor, "doctor.volumes: steer volume move {} --to {}")).stderr
        assert "move the volume to another node" in refusal
        lab.steer("delete", "pod", "db")
        lab.steer("volume", "move", "data", "--to", OTHER_NODE)

        start_pod(lab)
        assert lab.in_pod(NAMESPACE, "db", "md5sum /data/rows") == written
        assert lab.client.get("pv", name)["metadata"]["annotations"][local.LAYOUT] == local.DIRECTORY
        assert name not in lab.on(NODE, f"ls -A {PARENT}")
