"""A nearly full disk pauses runaway writers and the pods of sparse images, while a database beside them runs on."""

from __future__ import annotations

import json
import shlex
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman.types import Node, Pod
from steersman_common.volumes.holds import IMAGE_PAUSED, SIZE_EXCEEDED
from steersman_common.volumes.local import DEFAULT_PARENT, DISK_FULL, RESIZE_ERROR
from tests.e2e.advice import follow
from tests.e2e.labs import raised
from tests.e2e.raised import BUSYBOX, Lab, eventually
from tests.e2e.volumes.volumefaults import claim, user

pytestmark = pytest.mark.release

NODE = "node-1"
NAMESPACE = "default"
DISK_MIB = 1536
THRESHOLD_MIB = 230  # 15% of the disk. A percentage would also apply to the disk of the machine that runs the lab.
FILLER = f"{DEFAULT_PARENT}/filler"
IDLE = "trap exit TERM; sleep 999 & wait"
# It ignores SIGTERM, as a shell does, and stops writing once /data/enough exists.
RUNAWAY = (
    "until [ -e /data/enough ]; do dd if=/dev/zero bs=8M count=1 >>/data/log 2>/dev/null; sleep 0.03; done; sleep 999"
)
UPLOADS = "i=0; while sleep 0.1; do i=$((i+1)); yes $i | head -c 1000000 >/data/$i && echo $i; done"
LIVENESS = {"exec": {"command": ["true"]}, "periodSeconds": 1, "timeoutSeconds": 10, "failureThreshold": 1}


@pytest.fixture(scope="module")
def small_lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    thresholds = f"--node-flag=--eviction-hard=nodefs.available<{THRESHOLD_MIB}Mi"
    with raised("guard", 1, 1, tmp_path_factory.mktemp("lab"), "--offline", thresholds) as lab:
        image = f"{DEFAULT_PARENT}.img"
        lab.on(NODE, f"mkdir -p {DEFAULT_PARENT} && /sbin/mkfs.ext4 -q -m0 -b 4096 {image} {DISK_MIB}m")
        lab.on(NODE, f"mount -o loop {image} {DEFAULT_PARENT}")
        lab.apply(claim("db"), user("db"))
        lab.wait_ready(NAMESPACE, "db")
        yield lab


@pytest.fixture
def lab(small_lab: Lab) -> Iterator[Lab]:
    yield small_lab
    small_lab.on(NODE, f"rm -f {FILLER}")
    small_lab.steer("delete", "pod/app", "pvc/app", "--ignore-not-found")
    eventually(lambda: small_lab.client.list("trashedvolumes").items, "the volume is in the trash")
    small_lab.steer("delete", "trashedvolumes", "--all")
    small_lab.wait(Node, NODE, lambda node: not node.spec.taints)
    rows = len(small_lab.log(NAMESPACE, "db"))
    eventually(lambda: len(small_lab.log(NAMESPACE, "db")) > rows, "the database writes on")
    assert not small_lab.client.get(Pod, "db", NAMESPACE).status.container_statuses[0].restart_count


def start(lab: Lab, script: str, **spec: object) -> None:
    document = user("app", script, **spec)
    document["spec"]["containers"][0]["livenessProbe"] = LIVENESS
    lab.apply(document)


def wait_until_held(lab: Lab, claim_reason: str, container_reason: str) -> None:
    def reasons() -> list[tuple[str, str]]:
        conditions = lab.client.get("pvc", "app", NAMESPACE)["status"].get("conditions", ())
        return [(condition["type"], condition.get("reason")) for condition in conditions]

    def is_held(pod: Pod) -> bool:
        states = [status.state.waiting for status in pod.status.container_statuses]
        return not pod.ready and any(state and state.reason == container_reason for state in states)

    eventually(lambda: reasons() == [(DISK_FULL, claim_reason)], "the claim says why")
    lab.wait(Pod, "app", is_held, NAMESPACE)


def wait_until_resumed(lab: Lab) -> None:
    (pod,) = lab.wait_ready(NAMESPACE, "app")
    assert pod.status.container_statuses[0].restart_count == 0
    eventually(lambda: not lab.client.get("pvc", "app", NAMESPACE)["status"].get("conditions"), "the claim is fine")


def path_of(lab: Lab) -> str:
    return f"{DEFAULT_PARENT}/{lab.client.get('pvc', 'app', NAMESPACE)['spec']['volumeName']}"


def free_mib(lab: Lab) -> int:
    return int(lab.on(NODE, f"df -BM --output=avail {DEFAULT_PARENT}").split()[-1].rstrip("M"))


def hold_runaway(lab: Lab, **spec: object) -> None:
    lab.apply(claim("app"))
    start(lab, RUNAWAY, **spec)
    wait_until_held(lab, SIZE_EXCEEDED, "VolumeSizeExceeded")
    assert free_mib(lab) > THRESHOLD_MIB


def test_a_runaway_job_stays_held_through_an_agent_restart_until_its_claim_is_expanded(lab: Lab) -> None:
    hold_runaway(lab, restartPolicy="Never")
    size = lab.on(NODE, f"stat -c %s {path_of(lab)}/log")
    lab.kill_process(NODE, "containerd")
    lab.kill_process(NODE, "node")
    eventually(lambda: "expand the claim" in lab.run("exec", "app", "--", "true").stderr, "the new agent explains")
    assert lab.on(NODE, f"stat -c %s {path_of(lab)}/log") == size
    lab.on(NODE, f"touch {path_of(lab)}/enough")
    follow(lab, lab.run("why", "pod/app").stdout, "why: steer patch pvc {} -p {}")
    wait_until_resumed(lab)


def test_a_refused_expansion_does_not_end_a_hold(lab: Lab) -> None:
    def conditions() -> dict[str, str]:
        return {
            entry["type"]: entry["message"] for entry in lab.client.get("pvc", "app", NAMESPACE)["status"]["conditions"]
        }

    def expand(size_mib: int) -> None:
        lab.steer(
            "patch", "pvc/app", "-p", json.dumps({"spec": {"resources": {"requests": {"storage": f"{size_mib}Mi"}}}})
        )

    hold_runaway(lab)
    written = lab.on(NODE, f"stat -c %s {path_of(lab)}/log")
    expand(2 * DISK_MIB)
    eventually(lambda: "more than the whole file system" in conditions().get(RESIZE_ERROR, ""), "the node refuses")
    assert "paused" in conditions()[DISK_FULL]
    assert lab.on(NODE, f"stat -c %s {path_of(lab)}/log") == written
    lab.on(NODE, f"touch {path_of(lab)}/enough")
    expand(DISK_MIB - THRESHOLD_MIB)
    wait_until_resumed(lab)


def test_a_debug_container_deletes_files_from_a_held_claim(lab: Lab, tmp_path: Path) -> None:
    hold_runaway(lab)
    custom = tmp_path / "mount.json"
    custom.write_text(json.dumps({"volumeMounts": [{"name": "data", "mountPath": "/data"}]}))
    script = "touch /data/enough; truncate -s 0 /data/log"
    lab.steer("debug", "app", "--image", BUSYBOX, "--custom", str(custom), "--", "sh", "-c", script)
    wait_until_resumed(lab)


def test_a_deleted_runaway_does_not_fill_the_disk_in_its_grace_period(lab: Lab) -> None:
    hold_runaway(lab, terminationGracePeriodSeconds=8)
    lab.steer("delete", "pod/app")
    assert free_mib(lab) > THRESHOLD_MIB


def use_sparse_image(lab: Lab, script: str, **spec: object) -> None:
    """Start the pod on a volume as 0.9.0 made it."""
    lab.apply(claim("app", "4Gi"), user("app", IDLE))
    lab.wait_ready(NAMESPACE, "app")
    lab.steer("delete", "pod/app")
    path = path_of(lab)
    code = f"import pathlib, steersman_node.volumes.layouts as m; m.Ext4Image(pathlib.Path('{path}')).create(4 << 30)"
    lab.on(NODE, f"PATH=$PATH:/sbin {shlex.join([sys.executable, '-c', code])}")
    start(lab, script, **spec)
    lab.wait_ready(NAMESPACE, "app")


def test_a_sparse_image_keeps_its_files_when_the_disk_fills_slowly(lab: Lab) -> None:
    use_sparse_image(lab, UPLOADS)
    lab.on(NODE, f"fallocate -l {free_mib(lab) - 120}M {FILLER}")
    wait_until_held(lab, IMAGE_PAUSED, "DiskFull")
    assert "sparse disk image" in lab.run("why", "pod/app").stdout
    path = path_of(lab)
    unflushed = f"cat /sys/fs/ext4/$(basename $(findmnt -no SOURCE {path}))/delayed_allocation_blocks"
    eventually(lambda: lab.on(NODE, unflushed).strip() == "0", "the image is flushed")
    lab.on(NODE, f"cat /dev/zero >>{FILLER}; sync -f {path}", check=False)
    stored = lab.log(NAMESPACE, "app")
    lab.kill_process(NODE, "node")
    lab.on(NODE, f"rm {FILLER}")
    wait_until_resumed(lab)
    on_disk = "dd if=/data/$i iflag=direct bs=1M 2>/dev/null | md5sum"
    compare = f'[ "$({on_disk})" = "$(yes $i | head -c 1000000 | md5sum)" ] && echo $i'
    assert stored
    assert lab.in_pod(NAMESPACE, "app", f"for i in {' '.join(stored)}; do {compare}; done; true").split() == stored


def test_a_paused_pod_shuts_down_cleanly_when_it_is_deleted(lab: Lab) -> None:
    use_sparse_image(lab, "trap 'echo saved >/data/state; exit' TERM; sleep 999 & wait")
    lab.on(NODE, f"fallocate -l {free_mib(lab) - 18}M {FILLER}")
    wait_until_held(lab, IMAGE_PAUSED, "DiskFull")
    lab.steer("delete", "pod/app")
    assert lab.on(NODE, f"cat {path_of(lab)}/state").strip() == "saved"
