"""The failover copies of 0.8.0, which are reserved, keep flowing in this version, and beside the previous release.

Both releases are installed from Git's history.
"""

from __future__ import annotations

import json
import tempfile
from contextlib import suppress
from pathlib import Path

import pytest

from steersman_common.cluster.versions import PREVIOUS_RELEASE
from steersman_common.volumes import failover, local
from steersman_common.wellknown import HOSTNAME
from steersman_node.volumes.diskimages import diskimage
from tests.e2e.datahistories import btrfsimages
from tests.e2e.raised import BUSYBOX, eventually
from tests.e2e.releasedlab import ReleasedLab, released_lab
from tests.support.releases import RELEASES, released_steer

pytestmark = [pytest.mark.release, pytest.mark.needs("history")]

NAMESPACE = "default"
OTHER_NODE = {"node-1": "node-2", "node-2": "node-1"}
CLAIMS = {"old": "node-1", "new-1": "node-1", "new-2": "node-2"}


def create(lab: ReleasedLab, name: str) -> None:
    """Create a replicated claim, and a pod of the same name that mounts it at /data."""
    spec = {"accessModes": ["ReadWriteOnce"], "storageClassName": failover.CLASS}
    spec["resources"] = {"requests": {"storage": "16Mi"}}
    lab.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec})
    mounts = [{"name": "data", "mountPath": "/data"}]
    host = {"key": HOSTNAME, "operator": "In", "values": [CLAIMS[name]]}
    preferred = [
        {"weight": 100, "preference": {"matchExpressions": [host]}}
    ]  # the copy needs a node that the pod allows
    spec = {
        "affinity": {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preferred}},
        "containers": [{"name": "c", "image": BUSYBOX, "command": ["sleep", "9999"], "volumeMounts": mounts}],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}],
    }
    lab.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})


def volume_of(lab: ReleasedLab, name: str) -> str:
    return lab.get("pvc", name)["spec"]["volumeName"]


def images_of(lab: ReleasedLab, name: str) -> tuple[Path, Path]:
    """Return the images of a claim's volume and of its copy."""
    volume, hosts = volume_of(lab, name), lab.topology.directory / "hosts"
    return (
        hosts / CLAIMS[name] / f"state/volumes/{volume}.img",
        hosts / OTHER_NODE[CLAIMS[name]] / f"state/volumes/.{volume}.failover.img",
    )


def copied_rows(lab: ReleasedLab, name: str) -> str:
    image = images_of(lab, name)[1]
    with suppress(OSError), tempfile.TemporaryDirectory() as directory:
        number = json.loads(image.with_suffix(".json").read_bytes())["copy"]["number"]
        btrfsimages.extract(image, ["rows"], Path(directory), str(number))
        return Path(directory, "rows").read_text()
    return ""


def append_and_await_copies(lab: ReleasedLab, rows: dict[str, str], row: str) -> None:
    """Check that each volume has its `rows`, and that its copy gets one more."""
    for name in list(rows):
        eventually(lambda name=name: lab.run("exec", name, "--", "true").returncode == 0, f"{name} runs", every=1)
        rows[name] += f"{row}\n"
        assert lab.in_pod(NAMESPACE, name, f"echo {row} >>/data/rows; sync /data/rows; cat /data/rows") == rows[name]
    for name, text in rows.items():
        eventually(
            lambda name=name, text=text: copied_rows(lab, name) == text, f"the copy of {name} has {row}", every=1
        )


def has_reserved_copy(lab: ReleasedLab, name: str) -> bool:
    """The volume's own image is so small that its margin covers all of it."""
    return not diskimage.unallocated(images_of(lab, name)[1])


def versions(lab: ReleasedLab) -> set[str]:
    return {node["status"]["nodeInfo"]["kubeletVersion"] for node in lab.get("nodes")["items"]}


def test_volumes_open_and_copies_flow_after_an_upgrade_and_a_rollback(tmp_path: Path) -> None:
    previous = released_steer(RELEASES[PREVIOUS_RELEASE])
    with released_lab("0.8.0", 2, tmp_path) as lab:
        rows = {"old": ""}
        create(lab, "old")
        append_and_await_copies(lab, rows, "released")

        lab.upgrade()
        for name in ("new-1", "new-2"):
            create(lab, name)
            rows[name] = ""
        append_and_await_copies(lab, rows, "upgraded")
        assert (has_reserved_copy(lab, "old"), has_reserved_copy(lab, "new-1")) == (True, False)
        lab.steer("annotate", "pv", volume_of(lab, "old"), f"{local.SIZE}-")
        eventually(lambda: not has_reserved_copy(lab, "old"), "the copy gives up its reservation")

        lab.command("kill", "node-2")
        lab.released = previous
        lab.command("start", "node-2")
        eventually(lambda: len(versions(lab)) == 2, "node-2 runs the released agent")
        append_and_await_copies(lab, rows, "mixed")

        lab.command("stop")
        lab.command("start")
        eventually(lambda: len(versions(lab)) == 1, "both nodes run the released agent")
        append_and_await_copies(lab, rows, "rolled-back")
