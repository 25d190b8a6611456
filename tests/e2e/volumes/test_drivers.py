"""A driver of volumes (CSI) as people install them: a DaemonSet with the kubelet's folders, a CSIDriver, and somebody
who attaches.
"""

from __future__ import annotations

import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from steersman import ApiError
from steersman.types import DaemonSet, Pod
from tests.e2e.raised import BUSYBOX, ROOT, Lab, eventually

pytestmark = pytest.mark.release

KUBELET = "/var/lib/kubelet"
ATTACHMENT = "storage.k8s.io/v1/VolumeAttachment"


def daemon(name: str, data: Path) -> dict[str, Any]:
    """The tests' driver on every node. Its image is the machine's Python, which lies in folders of the host."""
    command = [
        sys.executable,
        "-m",
        "tests.support.csi_driver",
        "--name",
        name,
        "--node",
        "$(NODE)",
        "--data",
        str(data),
    ]
    where = {"/lib": "/usr/lib", "/lib64": "/usr/lib64"}
    where |= {path: path for path in ("/usr", sys.base_prefix, str(ROOT), str(data))}
    volumes = [{"name": f"v{n}", "hostPath": {"path": path}} for n, path in enumerate(where.values())]
    mounts = [{"name": f"v{n}", "mountPath": path, "readOnly": path != str(data)} for n, path in enumerate(where)]
    container = {
        "name": "driver",
        "image": BUSYBOX,
        "command": command,
        "workingDir": str(ROOT),
        "env": [{"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}],
        "securityContext": {"privileged": True},
        "volumeMounts": [*mounts, {"name": "kubelet", "mountPath": KUBELET, "mountPropagation": "Bidirectional"}],
    }
    template = {
        "metadata": {"labels": {"app": "driver"}},
        "spec": {
            "containers": [container],
            "volumes": [*volumes, {"name": "kubelet", "hostPath": {"path": KUBELET, "type": "Directory"}}],
            "terminationGracePeriodSeconds": 1,
        },
    }
    spec = {"selector": {"matchLabels": {"app": "driver"}}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "driver"}, "spec": spec}


@contextmanager
def attacher(lab: Lab, driver: str) -> Iterator[None]:
    """What the sidecar external-attacher does for a driver with nothing to attach: it says that all is attached."""
    over = threading.Event()

    def attach() -> None:
        while not over.wait(0.1):
            for one in lab.client.list(ATTACHMENT):
                if one["spec"]["attacher"] == driver and not one["status"]["attached"]:
                    try:
                        lab.client.patch(
                            ATTACHMENT, one["metadata"]["name"], {"status": {"attached": True}}, subresource="status"
                        )
                    except ApiError:
                        continue  # it is gone, or is tried again

    thread = threading.Thread(target=attach)
    thread.start()
    try:
        yield
    finally:
        over.set()
        thread.join()


def name_at(lab: Lab, node: str, driver: str) -> list[str]:
    """What a driver calls a node."""
    drivers = lab.client.get("storage.k8s.io/v1/CSINode", node)["spec"]["drivers"]
    return [one["nodeID"] for one in drivers if one["name"] == driver]


def test_a_replaced_pod_finds_its_data_on_a_drivers_volume(lab: Lab, namespace: str, tmp_path: Path) -> None:
    name = f"{namespace}.example.com"
    (tmp_path / "volume-1").mkdir()
    for node in lab.nodes:  # the driver's storage, which all nodes reach
        lab.on(node, f"mount --bind {tmp_path} {tmp_path}")
    held = {"namespace": namespace, "name": "data-db-0"}
    volume = {
        "accessModes": ["ReadWriteOnce"],
        "capacity": {"storage": "1Gi"},
        "claimRef": held,
        "csi": {"driver": name, "volumeHandle": "volume-1"},
    }
    wanted = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}, "storageClassName": ""}
    script = "hostname >> /data/log; cat /data/log; exec sleep 3600"
    container = {
        "name": "c",
        "image": BUSYBOX,
        "command": ["sh", "-c", script],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    db = {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": {"name": "db"},
        "spec": {
            "serviceName": "db",
            "selector": {"matchLabels": {"app": "db"}},
            "template": {
                "metadata": {"labels": {"app": "db"}},
                "spec": {"containers": [container], "terminationGracePeriodSeconds": 0},
            },
            "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": wanted}],
        },
    }
    lab.apply(
        {"apiVersion": "storage.k8s.io/v1", "kind": "CSIDriver", "metadata": {"name": name}, "spec": {}},
        {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": volume},
        daemon(name, tmp_path),
        db,
        namespace=namespace,
    )
    with attacher(lab, name):
        lab.wait(DaemonSet, "driver", lambda ds: ds.status.number_available == len(lab.nodes), namespace)
        (first,) = lab.wait_ready(namespace, "db-0")
        eventually(lambda: lab.log(namespace, "db-0") == ["db-0"], "it has written its line")
        assert (tmp_path / "volume-1" / "log").read_text() == "db-0\n", "the volume is the driver's"
        for node in lab.nodes:
            eventually(lambda node=node: name_at(lab, node, name) == [node], f"{node} tells of its driver")
        lab.kill_process(first.spec.node_name, "node")
        lab.client.delete(Pod, "db-0", namespace)
        lab.wait(Pod, "db-0", lambda pod: pod.uid != first.uid and pod.ready, namespace)
        eventually(lambda: lab.log(namespace, "db-0") == ["db-0", "db-0"], "it reads what it wrote before")
        lab.client.delete("apps/v1/StatefulSet", "db", namespace)  # before the driver, who unmounts its volume
        eventually(lambda: not [pod for pod in lab.pods(namespace) if pod.name == "db-0"], "the pod is gone")
        eventually(lambda: not _attachments(lab, name), "its volume is detached")
    for node in lab.nodes:
        assert name not in lab.on(node, "cat /proc/self/mountinfo")
        lab.on(node, f"umount --lazy {tmp_path}")
    lab.client.delete("storage.k8s.io/v1/CSIDriver", name)
    lab.client.delete("v1/PersistentVolume", name)


def _attachments(lab: Lab, driver: str) -> list[dict[str, Any]]:
    return [one for one in lab.client.list(ATTACHMENT) if one["spec"]["attacher"] == driver]
