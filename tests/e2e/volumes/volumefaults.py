"""Faults of what serves volumes with real data.

A writer counts, and says a number when it is on the disk of its claim; a bystander on the same node does the same.
The faults are:

- an agent is killed again and again while it sets up volumes
- a node's power is cut while the writer writes
- a claim is deleted while its pod runs
- a volume is full
- the disk below a sparse volume is full, until the volume has turned read-only
- a volume is orphaned, adopted, orphaned again and deleted
- a node is drained
- a second pod asks for a claim of the mode ReadWriteOncePod
- a node is lost, whose pod has its data on shared storage and asks to be moved fast

Checked each time: no number that was said is missing, and the bystander's container is the one that it was (but on a
node without power).
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from steersman.document import Document
from steersman.types import Pod
from steersman_common.volumes.local import DEFAULT_PARENT, LAYOUT
from steersman_common.volumes.trash import PERIOD
from steersman_node.volumes.pods.volumes import PROVISIONED_RECORDS
from tests.e2e.raised import POLL_S, Lab, eventually, pod, uptime

COUNT = (
    f"i=$(tail -n 1 /data/rows 2>/dev/null || echo 0); while sleep {POLL_S / 2}; do i=$((i+1)); "
    "echo $i >>/data/rows && sync -d /data/rows && echo $i; done"
)
MOVE_S = 20.0  # promised in docs/reference/node-failure.md
PODS = 6  # that are set up while the agent dies
KILLS = 3


def claim(name: str, size: str = "64Mi", mode: str = "ReadWriteOnce", **more: Any) -> Document:
    spec = {"accessModes": [mode], "resources": {"requests": {"storage": size}}, **more}
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec}


def storage_class(name: str, **parameters: str) -> Document:
    return {
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {"name": name},
        "provisioner": "steersman.io/local",
        "parameters": parameters,
        "volumeBindingMode": "WaitForFirstConsumer",
    }


def user(name: str, script: str = COUNT, of: str = "", **more: Any) -> Document:
    """A pod with the claim of its name, or another one, at /data."""
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": of or name}}]
    return pod(
        name, script, volumes=volumes, container={"volumeMounts": [{"name": "data", "mountPath": "/data"}]}, **more
    )


class VolumeFaults:
    """One run in one namespace."""

    def __init__(self, lab: Lab, namespace: str) -> None:
        self.lab = lab
        self.namespace = namespace
        self.node = lab.nodes[0]

    def start(self, *names: str) -> None:
        """Pods that count, all on one node."""
        self.apply(*(document for name in names for document in (claim(name), user(name, node=self.node))))
        self.lab.wait_ready(self.namespace, *names)

    def apply(self, *documents: Document) -> None:
        self.lab.apply(*documents, namespace=self.namespace)

    def last_written(self, name: str) -> int:
        """The last number that a writer said; waits for its first."""
        numbers = eventually(lambda: list(filter(str.isdigit, self.lab.log(self.namespace, name))), f"{name} writes")
        return int(numbers[-1])

    def assert_kept(self, name: str, last: int) -> None:
        """Every number up to one that was said is in the claim, once and in order."""
        rows = self.lab.in_pod(self.namespace, name, f"head -n {last} /data/rows").split()
        assert rows == [str(number) for number in range(1, last + 1)], f"{name}: {len(rows)} rows of {last}"

    def incarnation(self, name: str) -> Any:
        return self.lab.incarnations([self.lab.client.get(Pod, name, self.namespace)])

    @contextmanager
    def sparing_bystander(self) -> Iterator[None]:
        before = self.incarnation("bystander")
        yield
        assert self.incarnation("bystander") == before, "the bystander has restarted"

    # --- the faults ---

    def agent_dies_while_mounting(self) -> None:
        names = [f"many-{number}" for number in range(PODS)]
        self.apply(*(document for name in names for document in (claim(name), user(name, node=self.node))))
        for _ in range(KILLS):
            self.lab.kill_process(self.node, "node")
        self.lab.wait_ready(self.namespace, *names)
        for name in names:
            self.assert_kept(name, self.last_written(name))
        for name in names:
            self.lab.client.delete(Pod, name, self.namespace, grace=0)
            self.lab.client.delete("persistentvolumeclaims", name, self.namespace)

    def power_is_cut(self) -> None:
        last = self.last_written("writer")
        self.lab.command("kill", self.node)
        self.lab.command("start", self.node)
        self.lab.settle()
        self.lab.wait_ready(self.namespace, "writer", "bystander")
        eventually(lambda: self.assert_kept("writer", last) is None, "the writer's rows are there")

    def claim_is_deleted(self) -> None:
        self.start("kept")
        last = self.last_written("kept")
        self.lab.client.delete("persistentvolumeclaims", "kept", self.namespace)
        eventually(lambda: self.last_written("kept") > last, "its pod goes on")
        self.assert_kept("kept", last)
        (volume,) = [one for one in self.volumes() if one["spec"]["claimRef"]["name"] == "kept"]
        self.lab.client.delete(Pod, "kept", self.namespace, grace=0)
        eventually(lambda: volume["metadata"]["name"] not in [v["metadata"]["name"] for v in self.volumes()], "it goes")
        path = volume["spec"]["local"]["path"]
        self.lab.steer("volume", "delete", volume["metadata"]["name"], "--yes")  # from the trash
        assert self.lab.on(self.node, f"ls -d {path} {path}.img", check=False) == ""

    def volumes(self) -> list[Document]:
        found = self.lab.client.list("persistentvolumes").items
        return [one for one in found if one["spec"].get("claimRef", {}).get("namespace") == self.namespace]

    def volume_is_full(self) -> None:
        self.lab.apply(storage_class("hard-limit", size="reserved"))
        self.apply(claim("full", storageClassName="hard-limit"), user("full", node=self.node))
        self.lab.wait_ready(self.namespace, "full")
        result = self.lab.run(
            "exec",
            *("-n", self.namespace),
            "full",
            "--",
            *("dd", "if=/dev/zero", "of=/data/more", "bs=1M", "count=200"),
        )
        assert "No space left on device" in result.stderr
        last = self.last_written("bystander")
        eventually(lambda: self.last_written("bystander") > last, "others write on")
        self.lab.in_pod(self.namespace, "full", "rm /data/more")
        last = self.last_written("full")
        eventually(lambda: self.last_written("full") > last, "so does its pod, once there is room")
        self.lab.client.delete(Pod, "full", self.namespace, grace=0)

    def disk_is_full(self) -> None:
        disk, name = "/run/small-disk", "crowded"
        self.lab.on(self.node, f"mkdir -p {disk} && mount -t tmpfs -o size=64m tmpfs {disk}")
        self.lab.apply(storage_class("small-disk", path=disk))
        writer = user(name, node=self.node)
        writer["spec"]["containers"][0]["volumeMounts"].append(
            {"name": "data", "mountPath": "/part", "subPath": "part"}
        )
        self.apply(claim(name, "2Gi", storageClassName="small-disk"), writer)
        self.lab.wait_ready(self.namespace, name)
        last = self.last_written(name)
        self.lab.on(self.node, f"cat /dev/zero >{disk}/hog", check=False)
        eventually(lambda: self.conditions(name) == ["DiskFull"], "the claim says that the disk is full")
        write = ("exec", "-n", self.namespace, name, "--", "sh", "-c", "seq 9999 | dd of=/data/more")
        assert "No space left on device" in self.lab.run(*write).stderr
        self.lab.on(self.node, f"rm {disk}/hog")
        eventually(lambda: self.lab.run(*write).returncode == 0, "the volume is writable again")
        eventually(lambda: not self.conditions(name), "the claim says so")
        self.lab.in_pod(self.namespace, name, "touch /part/file")
        self.assert_kept(name, last)
        self._retire_disk(name, disk)

    def _retire_disk(self, name: str, disk: str) -> None:
        """Erase a disk's volume, and make the node forget the disk, which it would miss after a power cut."""
        volume = self.lab.client.get("persistentvolumeclaims", name, self.namespace)["spec"]["volumeName"]
        self.lab.client.patch("persistentvolumes", volume, {"metadata": {"annotations": {PERIOD: "0"}}})
        self.lab.client.delete(Pod, name, self.namespace, grace=0)
        self.lab.client.delete("persistentvolumeclaims", name, self.namespace)
        eventually(lambda: volume not in [v["metadata"]["name"] for v in self.volumes()], "the volume is erased")
        # An installed agent has a subdirectory of its own.
        notes = f"find /var/lib/steersman -maxdepth 3 -path '*/{PROVISIONED_RECORDS}/.disk-*'"
        self.lab.on(self.node, f"rm $(grep -lx {disk} $({notes}) </dev/null)")

    def conditions(self, name: str) -> list[str]:
        status = self.lab.client.get("persistentvolumeclaims", name, self.namespace)["status"]
        return [condition["type"] for condition in status.get("conditions", ())]

    def volume_is_orphaned(self) -> None:
        name = "orphan"
        self.start(name)
        last = self.last_written(name)
        volume = self.lab.client.get("persistentvolumeclaims", name, self.namespace)["spec"]["volumeName"]
        eventually(
            lambda: LAYOUT in self.lab.client.get("persistentvolumes", volume)["metadata"]["annotations"],
            "it is recorded",
        )
        refused = self.lab.run("volume", "delete", volume, "--yes")
        assert "belongs to the claim" in refused.stderr

        self.forget(name, volume)
        refused = self.lab.run("lab", "remove-host", "--name", self.lab.topology.name, self.node)
        assert refused.returncode == 1
        assert f"{volume} (Orphaned, claim {self.namespace}/{name}, 64Mi)" in refused.stderr
        self.lab.steer("volume", "adopt", volume)
        self.apply(user(name))
        self.lab.wait_ready(self.namespace, name)
        assert int(self.lab.in_pod(self.namespace, name, "head -n 1 /data/rows")) == 1
        assert int(eventually(lambda: self.lab.log(self.namespace, name), "it writes")[0]) > last

        self.forget(name, volume)
        assert "--yes" in self.lab.run("volume", "delete", volume).stderr
        self.lab.steer("volume", "delete", volume, "--yes")
        assert volume not in self.lab.on(self.node, f"ls -a {DEFAULT_PARENT}")

    def forget(self, name: str, volume: str) -> None:
        """Remove a volume's objects and keep its data, as restoring an older snapshot does."""
        self.lab.client.patch("persistentvolumes", volume, {"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
        self.lab.client.delete(Pod, name, self.namespace, grace=0)
        self.lab.client.delete("persistentvolumeclaims", name, self.namespace)
        self.lab.client.delete("persistentvolumes", volume)
        eventually(
            lambda: volume not in [stored["metadata"]["name"] for stored in self.volumes()], "its objects are gone"
        )

    def node_is_drained(self) -> None:
        last = self.last_written("writer")
        self.lab.steer("cordon", self.node)
        self.end("writer")
        self.apply(user("writer"))
        eventually(lambda: "node(s)" in self.why_pending("writer"), "it waits for the node that has its data")
        self.lab.steer("uncordon", self.node)
        self.lab.wait_ready(self.namespace, "writer")
        self.assert_kept("writer", last)

    def two_want_one(self) -> None:
        self.apply(claim("single", mode="ReadWriteOncePod"), user("first", of="single"))
        self.lab.wait_ready(self.namespace, "first")
        self.apply(user("second", of="single"))
        eventually(lambda: "ReadWriteOncePod" in self.why_pending("second"), "the second waits, and says why")
        last = self.last_written("first")
        self.end("first")
        self.lab.wait_ready(self.namespace, "second")
        self.assert_kept("second", last)
        self.lab.client.delete(Pod, "second", self.namespace, grace=0)

    def node_is_lost(self) -> None:
        metadata = {"labels": {"app": "mover"}, "annotations": {"steersman.io/fencing": "lease"}}
        template = {"metadata": metadata, "spec": user("mover")["spec"]}
        spec = {"serviceName": "mover", "selector": {"matchLabels": {"app": "mover"}}, "template": template}
        mover = {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": "mover"}, "spec": spec}
        self.apply(claim("mover", storageClassName="shared"), mover)
        (before,) = self.lab.wait_ready(self.namespace, "mover-0")
        last, lost = self.last_written("mover-0"), before.spec.node_name
        self.lab.command("kill", lost)
        cut = uptime()
        self.lab.wait(Pod, "mover-0", lambda pod: pod.ready and pod.spec.node_name != lost, self.namespace)
        assert uptime() - cut < MOVE_S, f"it took {uptime() - cut:.1f} s"
        self.assert_kept("mover-0", last)
        self.lab.command("start", lost)
        self.lab.settle()

    def end(self, name: str) -> None:
        """Delete a pod, and wait until it is gone."""
        self.lab.steer("delete", "pod", "-n", self.namespace, name)

    def why_pending(self, name: str) -> str:
        condition = self.lab.client.get(Pod, name, self.namespace).condition("PodScheduled")
        return condition.message if condition is not None else ""
