"""The trash keeps its promise on a small ext4 disk, with the eviction thresholds of an installed host."""

from __future__ import annotations

import re
from collections.abc import Iterator

import pytest

from steersman.types import Node, Pod
from steersman_common.volumes.local import DEFAULT_PARENT, PROVISIONER
from tests.e2e.advice import advised
from tests.e2e.labs import raised
from tests.e2e.raised import Lab, eventually, pod

pytestmark = pytest.mark.release

NODE = "node-1"
NAMESPACE = "default"
DISK_MIB = 1024
# 15% of the disk and 5% of its inodes. Percentages would also apply to the disk of the machine that runs the lab.
THRESHOLDS = "--node-flag=--eviction-hard=nodefs.available<150Mi,nodefs.inodesFree<3200"
FILLER = f"{DEFAULT_PARENT}/filler"


@pytest.fixture(scope="module")
def small_lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    with raised("trash", 1, 1, tmp_path_factory.mktemp("lab"), "--offline", THRESHOLDS) as lab:
        image = f"{DEFAULT_PARENT}.img"
        lab.on(NODE, f"mkdir -p {DEFAULT_PARENT} && /sbin/mkfs.ext4 -q -m0 -b 4096 {image} {DISK_MIB}m")
        lab.on(NODE, f"mount -o loop {image} {DEFAULT_PARENT}")
        for size in ("reserved", "watched"):
            header = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": size}}
            binding = {"provisioner": PROVISIONER, "volumeBindingMode": "WaitForFirstConsumer"}
            lab.apply(header | binding | {"parameters": {"size": size}})
        yield lab


@pytest.fixture
def lab(small_lab: Lab) -> Iterator[Lab]:
    yield small_lab
    small_lab.on(NODE, f"rm -f {FILLER}")
    small_lab.steer("delete", "pods,pvc", "--all")
    eventually(lambda: not small_lab.client.list("persistentvolumes").items, "the volumes are in the trash")
    small_lab.steer("delete", "trashedvolumes", "--all")


def create(lab: Lab, name: str, storage_class: str, size: str) -> None:
    """Create a claim, and a pod of the same name that mounts it at /data."""
    spec = {"accessModes": ["ReadWriteOnce"], "storageClassName": storage_class}
    spec["resources"] = {"requests": {"storage": size}}
    lab.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec})
    mount(lab, name)


def mount(lab: Lab, name: str) -> None:
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": name}}]
    mounts = {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    lab.apply(pod(name, "trap exit TERM; sleep 999 & wait", volumes=volumes, container=mounts))


def put_into_trash(lab: Lab, storage_class: str, size: str, padding_mib: int = 0) -> str:
    """Delete a claim named db that has rows. Return its volume's name."""
    create(lab, "db", storage_class, size)
    lab.wait_ready(NAMESPACE, "db")
    lab.in_pod(
        NAMESPACE, "db", f"echo rows >/data/rows; head -c {padding_mib << 20} /dev/zero >/data/padding; sync /data/*"
    )
    lab.steer("delete", "pod/db", "pvc/db")
    return eventually(lambda: trash(lab), "the volume is in the trash")[0]


def trash(lab: Lab) -> list[str]:
    return [document["metadata"]["name"] for document in lab.client.list("trashedvolumes").items]


def leave_free(lab: Lab, mebibytes: int) -> None:
    lab.on(NODE, f"rm -f {FILLER}; sync -f {DEFAULT_PARENT}")
    free = int(lab.on(NODE, f"df -B1 --output=avail {DEFAULT_PARENT}").split()[-1])
    lab.on(NODE, f"fallocate -l {free - (mebibytes << 20)} {FILLER}")


def restored_rows(lab: Lab, volume: str) -> str:
    lab.steer("volume", "restore", volume, "--claim", "restored")
    mount(lab, "restored")
    lab.wait_ready(NAMESPACE, "restored")
    return lab.in_pod(NAMESPACE, "restored", "cat /data/rows").strip()


def advised_command(lab: Lab) -> list[str]:
    suggestion = "space.reservations: steer volume delete {}"
    return eventually(lambda: advised(lab.steer("why", "pod/db"), suggestion), "steer why names the trash", every=1)


def reported_disk_usage(lab: Lab) -> float:
    metrics = lab.steer("get", "--raw", f"/api/v1/nodes/{NODE}/proxy/metrics")
    match = re.search(r"^steersman_trash_disk_used_ratio\S* (\S+)$", metrics, re.MULTILINE)
    return float(match[1]) if match else 0.0


@pytest.mark.parametrize("size", ["460Mi", "400Mi"], ids=["does not fit", "would leave the disk full"])
def test_a_recreated_claim_spares_the_data_of_the_deleted_one(lab: Lab, size: str) -> None:
    volume = put_into_trash(lab, "reserved", size)
    create(lab, "db", "reserved", size)
    assert volume in advised_command(lab)
    lab.steer("delete", "pod/db", "pvc/db")  # as the manual says, or the empty claim takes the rest of the disk
    assert restored_rows(lab, volume) == "rows"


def test_a_waiting_claim_starts_when_the_trash_is_erased(lab: Lab) -> None:
    put_into_trash(lab, "reserved", "460Mi")
    create(lab, "db", "reserved", "460Mi")
    lab.steer(*advised_command(lab), "--yes")
    lab.wait_ready(NAMESPACE, "db")


def test_a_temporary_file_costs_neither_trash_nor_a_pod(lab: Lab) -> None:
    volume = put_into_trash(lab, "watched", "200Mi", padding_mib=120)
    lab.apply(pod("cache", "head -c 20000000 /dev/zero >/tmp/cache; trap exit TERM; sleep 999 & wait"))
    lab.wait_ready(NAMESPACE, "cache")
    leave_free(lab, 50)
    eventually(lambda: reported_disk_usage(lab) > 0.94, "the agent has seen the file", every=1)
    lab.kill_process(NODE, "node")  # a new agent has not counted the trash yet
    lab.apply(pod("new", "trap exit TERM; sleep 999 & wait"))
    lab.wait_ready(NAMESPACE, "new")
    # The agent may suspect pressure for a moment. Real pressure would last as long as the file.
    lab.wait(Node, NODE, lambda node: node.condition("DiskPressure").status == "False")
    assert lab.client.get(Pod, "cache", NAMESPACE).status.phase == "Running"
    lab.on(NODE, f"rm {FILLER}")
    assert restored_rows(lab, volume) == "rows"


def test_a_steady_writer_gets_the_space_of_the_trash(lab: Lab) -> None:
    put_into_trash(lab, "watched", "400Mi", padding_mib=300)
    create(lab, "writer", "watched", "400Mi")
    lab.wait_ready(NAMESPACE, "writer")
    leave_free(lab, 60)
    write = "dd if=/dev/zero of=/data/$n bs=1M count=1 conv=fsync 2>/dev/null"
    script = f"for n in $(seq 120); do {write} || echo failed; sleep 0.1; done; echo done"  # at most 10 MiB/s
    assert lab.in_pod(NAMESPACE, "writer", script).split() == ["done"]
    assert trash(lab) == []
