"""A pod is paused for several seconds, because its volume's copy does not fit on its disk and the client stalls."""

from __future__ import annotations

import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from steersman.types import Pod
from steersman_lab.drill.applications import BUSYBOX
from tests.e2e.raised import Lab, eventually
from tests.e2e.sampledata import repository_flags

pytestmark = pytest.mark.release

NODE = "node-1"
PAUSE_S = 5  # several periods and timeouts of every probe
SCRIPT = "echo ok >/data/index.html; head -c 200000000 /dev/urandom >/data/db; sync; exec httpd -f -p 8080 -h /data"
STRICT = {"periodSeconds": 1, "timeoutSeconds": 3, "failureThreshold": 1}


@pytest.fixture
def pod(lab: Lab, namespace: str) -> Iterator[Pod]:
    """Its disk stays mounted, or the shared lab's node would report a missing disk to later tests."""
    disk = f"/var/lib/steersman/{namespace}"
    lab.on(NODE, f"/sbin/mkfs.ext4 -q -m0 -b 4096 {disk}.img 420m && mkdir {disk} && mount -o loop {disk}.img {disk}")
    storage_class = {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": namespace, "annotations": {"steersman.io/trash-period": "0"}},
        "provisioner": "steersman.io/local",
        "parameters": {"path": disk},
        "volumeBindingMode": "WaitForFirstConsumer",
    }
    server = {
        "name": "server",
        "image": BUSYBOX,
        "command": ["sh", "-c", SCRIPT],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
        "livenessProbe": {"exec": {"command": ["true"]}, **STRICT},
        "startupProbe": {
            "exec": {"command": ["sh", "-c", "until pidof httpd; do sleep 0.1; done"]},
            "timeoutSeconds": 120,
        },
        "readinessProbe": {"httpGet": {"port": 8080}, **STRICT},
    }
    specs = {
        "PersistentVolumeClaim": {
            "accessModes": ["ReadWriteOnce"],
            "storageClassName": namespace,
            "resources": {"requests": {"storage": "1Gi"}},
        },
        "Pod": {
            "nodeSelector": {"kubernetes.io/hostname": NODE},
            "terminationGracePeriodSeconds": 1,
            "containers": [server],
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "app"}}],
        },
    }
    documents = [{"apiVersion": "v1", "kind": kind, "metadata": {"name": "app"}, "spec": specs[kind]} for kind in specs]
    lab.apply(storage_class, *documents, namespace=namespace)
    yield lab.wait_ready(namespace, "app")[0]
    lab.steer("delete", "pod/app", "pvc/app", f"storageclass/{namespace}", "-n", namespace, "--ignore-not-found")
    eventually(lambda: "pvc-" not in lab.on(NODE, f"ls {disk}"), "the volume is erased")


@contextmanager
def stalled_backup(lab: Lab, pod: Pod, directory: Path) -> Iterator[None]:
    """The pod stays paused during the block. The backup must then succeed."""
    steer = Path(sys.executable).with_name("steer")
    command = [steer, "backup", "create", *repository_flags(directory), "--restic-flag=--limit-upload=20000"]
    states = (
        f"find /sys/fs/cgroup/ -path '*/pod{pod.uid}/*' -name freezer.state -o -path '*/pod{pod.uid}/cgroup.freeze'"
    )
    with subprocess.Popen(command, env=lab.environment) as client:
        eventually(lambda: {"FROZEN", "1"} & set(lab.on(NODE, f"cat $({states})").split()), "the pod is paused")
        client.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            client.send_signal(signal.SIGCONT)
    assert client.returncode == 0


def test_a_pause_fails_no_probe(lab: Lab, namespace: str, pod: Pod, tmp_path: Path) -> None:
    with stalled_backup(lab, pod, tmp_path):
        lab.on(NODE, f"sleep {PAUSE_S}")
    assert lab.in_pod(namespace, "app", "wget -qO- localhost:8080").strip() == "ok"
    assert "Unhealthy" not in [event["reason"] for event in lab.client.list("events", namespace).items]
    assert lab.pods(namespace)[0].status.container_statuses[0].restart_count == 0


def test_a_paused_pod_can_be_deleted(lab: Lab, namespace: str, pod: Pod, tmp_path: Path) -> None:
    with stalled_backup(lab, pod, tmp_path):
        lab.steer("delete", "pod/app", "-n", namespace, "--wait=false")
        eventually(lambda: not lab.pods(namespace), "the pod is gone")
