"""A node whose disk guard, disk, cgroups and writers are real. Its container runtime is a fake."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

from msgspec.structs import replace

from steersman import quantity
from steersman.clock import SystemClock
from steersman.types.storage import PersistentVolumeClaim
from steersman.v1 import node_pb2
from steersman_common.volumes import local
from steersman_common.volumes.trash import TrashedVolume
from steersman_node.host.isolation import in_thread
from steersman_node.pods.worker import PodWorker
from steersman_node.pressure.diskguard import DiskGuard
from steersman_node.pressure.pausing import ContainerPauser
from steersman_node.runtime.oci.cgroups import ROOT, Cgroups, container_path
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.volumes import layouts
from steersman_node.volumes.copying import freezer, freezing
from steersman_node.volumes.space.room import Room
from steersman_node.volumes.trash.trash import Trash
from steersman_node.volumes.upkeep import health
from tests.integration.volumes.conftest import MIB, Disk, ext4_disk, free
from tests.support.patience import until
from tests.unit.node.conftest import Node, make_pod

THRESHOLD = 150 * MIB  # 15% of the disk, whose margin is about 29 MiB
INODE_THRESHOLD = 56_000  # of 65,536, so that few files reach it
# Writes numbered files without fsync, and prints the number of each that gave no error.
WRITER = """
import itertools, sys, time
directory, size, pause_s = sys.argv[1], int(sys.argv[2]), float(sys.argv[3])
sys.stdin.readline()
for number in itertools.count(1):
    with open(f"{directory}/{number}", "wb") as file:
        file.write(bytes([number % 255 + 1]) * size)
    print(number, flush=True)
    time.sleep(pause_s)
"""


class GuardedNode:
    """One disk of 1 GiB. `restart` ends the agent as a kill would, and starts the next one."""

    def __init__(self, disk: Disk) -> None:
        self.parent = ext4_disk(disk)
        self.thresholds = THRESHOLD, INODE_THRESHOLD
        self.node = Node(disk.folder / "agent")
        self.node.time = SimpleNamespace(clock=SystemClock(), sleep=asyncio.sleep)
        self.notes = disk.notes
        self.cgroup_parent = f"steersman-test-guard-{os.getpid()}"
        self.volumes: dict[str, PersistentVolume] = {}
        self.trashed: dict[str, TrashedVolume] = {}
        self._folder = disk.folder
        self._writers: list[subprocess.Popen[bytes]] = []

    async def boot(self) -> None:
        node = self.node
        await node.boot()
        node.host.in_thread = in_thread
        node.assignments.synced = True
        for volume in self.volumes.values():
            self._assign(volume)
        room = Room(lambda _: self.thresholds, self.trashed, node.host.clock)
        pauser = ContainerPauser(node.host, node.workers, self.cgroup_parent)
        self.guard = DiskGuard(node.host, pauser, room, self.notes, lambda _volume: None)
        self.guard.restore()
        for record in node.checkpoint.load().values():
            await node.begin(bytes(record.document), record.local)
        trash = Trash(
            self.trashed,
            self.volumes,
            {},
            {},
            self.notes,
            room,
            self._confirm_erasure,
            Mock(),
            in_thread,
            node.host.clock,
            asyncio.sleep,
            measure_afresh=self.guard.measure_afresh,
            needed_by_images=self.guard.needed_by_images,
        )
        node.tasks += [asyncio.ensure_future(self.guard.run()), asyncio.ensure_future(trash.run())]

    def _confirm_erasure(self, message: node_pb2.AgentMessage) -> None:
        trashed = self.trashed.pop(message.trash_erasure.name, None)
        if trashed is not None and not message.trash_erasure.erased:
            self.trashed[trashed.name] = replace(trashed, metadata=replace(trashed.metadata, deletion_timestamp="now"))

    async def restart(self) -> None:
        await self.node.kill()
        freezing.thaw(self.notes)
        freezing.resume_pods(self.cgroup_parent)
        await self.boot()

    async def close(self) -> None:
        await self.node.kill()
        for writer in self._writers:
            writer.kill()
        Cgroups().kill(self.cgroup_parent)
        for writer in self._writers:
            writer.communicate()
        Cgroups().remove(self.cgroup_parent)

    def claim(self, name: str, size: str, layout: type[layouts.Layout] = layouts.Directory, mode: str = "") -> Path:
        """Create a claim and its volume, or change their size. `mode` is the class's parameter `size`."""
        path = self.parent / f"pvc-{name}"
        annotations = {local.PROVISIONED_BY: local.PROVISIONER, local.SELECTED_NODE: "node-1"}
        if mode:
            annotations[local.SIZE] = mode
        spec = {
            "local": {"path": str(path)},
            "capacity": {"storage": size},
            "claimRef": {"namespace": "default", "name": name, "uid": name},
            "persistentVolumeReclaimPolicy": "Delete",
        }
        metadata = {"name": path.name, "uid": path.name, "annotations": annotations}
        if not path.exists():
            layout(path).create(quantity.units(size))
            layout(path).mount()
        self._assign(PersistentVolume.from_dict({"metadata": metadata, "spec": spec}))
        return path

    def _assign(self, volume: PersistentVolume) -> None:
        assignments = self.node.assignments
        self.volumes[volume.name] = assignments.volumes[volume.name] = volume
        document = {"metadata": volume.spec["claimRef"], "spec": {"volumeName": volume.name}}
        claim = PersistentVolumeClaim.from_dict(document | {"status": {"phase": "Bound"}})
        assignments.claims[claim.key] = claim

    async def pod(self, name: str, claim: str = "", **spec: Any) -> PodWorker:
        """Start a pod whose container `main` mounts a claim writable, and `reader` read-only."""
        mount = {"name": "data", "mountPath": "/data"}
        containers = [
            {"name": "reader", "image": "busybox", "volumeMounts": [mount | {"readOnly": True}]},
            {"name": "main", "image": "busybox", "volumeMounts": [mount]},
        ]
        volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": claim or name}}]
        worker = await self.node.start(make_pod(name, containers=containers, volumes=volumes, **spec))
        await until(lambda: self.state(name, "reader") == "running", "the pod starts")
        return worker

    async def writer(self, name: str, file_size: int, pause_s: float, **spec: Any) -> None:
        """Start a pod whose container `main` writes files to the claim of the same name."""
        worker = await self.pod(name, **spec)
        await until(lambda: self.state(name) == "running", "the container starts")
        command = [sys.executable, "-IS", "-c", WRITER, f"{self.parent}/pvc-{name}", str(file_size), str(pause_s)]
        with (self._folder / f"{name}.log").open("wb") as output:
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=output)  # noqa: ASYNC220
        self._writers.append(process)
        for container in worker.local.every():
            self._cgroup(name, container.name).mkdir(parents=True)
        (self._cgroup(name, "main") / "cgroup.procs").write_text(str(process.pid))
        os.write(process.stdin.fileno(), b"\n")

    def _cgroup(self, pod: str, container: str) -> Path:
        tree = ROOT / "freezer" if (ROOT / "freezer").is_dir() else ROOT
        container_id = self.node.workers[f"uid-{pod}"].local.containers[container].container_id
        return tree / container_path(self.cgroup_parent, f"uid-{pod}", container_id).lstrip("/")

    def is_frozen(self, pod: str, container: str = "main") -> bool:
        cgroup = self._cgroup(pod, container)
        if (cgroup / freezer.CGROUP_V1).exists():
            return (cgroup / freezer.CGROUP_V1).read_text().strip() == "FROZEN"
        return "frozen 1" in (cgroup / "cgroup.events").read_text()

    def state(self, pod: str, container: str = "main") -> str:
        """Return "running", "terminated", or the reason for which a container waits."""
        statuses = self.node.workers[f"uid-{pod}"].status()["containerStatuses"]
        ((kind, details),) = next(status for status in statuses if status["name"] == container)["state"].items()
        return details["reason"] if kind == "waiting" else kind

    def written(self, pod: str) -> int:
        """Return how many files a writer has stored without an error."""
        return len((self._folder / f"{pod}.log").read_text().split())

    async def writes_on(self, pod: str) -> None:
        before = self.written(pod)
        await until(lambda: self.written(pod) > before + 1, f"{pod} writes")

    def leave_free(self, size: int) -> None:
        """Fill the disk as another program would, or free its space."""
        with (self.parent / "other").open("ab") as file:
            wanted = file.tell() + free(self.parent) - size
            if wanted > file.tell():
                os.posix_fallocate(file.fileno(), 0, wanted)
            else:
                file.truncate(max(0, wanted))
            os.fsync(file.fileno())

    def trash(self, mebibytes: int) -> Path:
        """Put a volume into the trash, and return its file."""
        path = self.claim("deleted", "1Gi", mode=local.WATCHED)
        with (path / "rows").open("wb") as file:
            os.posix_fallocate(file.fileno(), 0, mebibytes * MIB)
        volume = self.volumes.pop(path.name)
        del self.node.assignments.volumes[path.name]
        volume.metadata.annotations[local.LAYOUT] = health.observe(volume, self.notes).layout
        metadata = {"name": path.name, "uid": path.name, "creationTimestamp": "1", "finalizers": [local.FINALIZER]}
        spec = {"volumeUID": path.name, "namespace": "default", "namespaceUID": "uid", "volume": volume.to_dict()}
        self.trashed[path.name] = TrashedVolume.from_dict({"metadata": metadata, "spec": spec})
        return path / "rows"
