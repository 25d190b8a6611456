"""A lab whose nodes have small disks, and the observation of where its data is.

The API says only which directory a claim uses. Whether data exists, and which, is read from the disks.
"""

from __future__ import annotations

import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from steersman import ApiError, streams
from steersman.document import Document, annotations_of
from steersman.types import Node, Pod
from steersman_common.pods.references import claim_names
from steersman_common.volumes import local
from steersman_common.volumes.data import FROM_LIVE_COPY, HELD, SWAPPING
from steersman_common.volumes.trash import TRASHED, TrashedVolume
from steersman_lab import hosts
from tests.e2e.datahistories import classes, contents
from tests.e2e.datahistories.contents import DAMAGED, EMPTY, FILE_BYTES, WAITING
from tests.e2e.datahistories.copies import ORPHANED, STORAGE_HOST, Copy, Observation, copy_of, read_volumes
from tests.e2e.datahistories.disks import DISK_MIB, Disk, Thresholds, installed_thresholds
from tests.e2e.raised import Lab, eventually, pod
from tests.support.patience import PATIENCE_S

CLAIMS, VOLUMES = "persistentvolumeclaims", "persistentvolumes"
EVICTION = installed_thresholds(has_images=True)
LAB_FLAGS = (EVICTION.flag,)


class SmallDiskLab:
    """A lab whose nodes keep their volumes on small disks. Taking the lab down frees the disks."""

    def __init__(self, lab: Lab, eviction: Thresholds = EVICTION, disk_mib: int = DISK_MIB) -> None:
        self.lab, self.client = lab, lab.client
        self.disks: dict[str, Disk] = {}
        self.written_at = 0.0  # by `time.monotonic`: when a pod has last written
        self.pod_rules: dict[str, Document] = {}  # by claim: the selectors, tolerations and affinities of its pods
        self._eviction = eviction
        self._disk_mib = disk_mib
        self._memory = lab.topology.directory / "disks"
        self._memory.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", self._memory], check=True)
        for node in lab.nodes:
            self.new_disk(node)
            self.mount(node)

    def new_disk(self, node: str) -> None:
        if node in self.disks:
            self.disks[node].destroy()
        self.disks[node] = Disk(self._memory / node, self._eviction, self._disk_mib)

    def mount(self, node: str) -> None:
        self.lab.on(node, f"mkdir -p {local.DEFAULT_PARENT} && mount {self.disks[node].device} {local.DEFAULT_PARENT}")

    def is_on(self, node: str) -> bool:
        return node in self.disks and bool(self._init_process(node))

    def is_reachable(self, node: str) -> bool:
        """Whether a node runs, and has mounted its disk. The storage host always runs."""
        return node == STORAGE_HOST or (self.is_on(node) and self.disks[node].is_mounted)

    def _init_process(self, node: str) -> int:
        return hosts.first_process(self.lab.topology, self.lab.topology.host(node))

    def seen_by_node(self, node: str, path: str) -> Path:
        """Where the test finds a path of a running node, with that node's mounts."""
        return Path(f"/proc/{self._init_process(node)}/root{path}")

    @contextmanager
    def nearly_full(self, spare_bytes: int = FILE_BYTES) -> Iterator[None]:
        """Leave just enough space for the trash to stay."""
        for disk in self.disks.values():
            disk.crowd(spare_bytes)
        try:
            yield
        finally:
            for disk in self.disks.values():
                disk.make_room()

    # --- observing ---

    def observe(self) -> Observation:
        """Wait until no volume is on its way into or out of the trash, and read all of them."""

        def at_rest() -> Observation:
            seen = self.look()
            assert not seen.pending, seen.pending
            return seen

        return eventually(at_rest, "the volumes are at rest", every=0.3)

    def look(self) -> Observation:
        """Read the objects and the disks. This is not atomic. Raises ApiError, OSError."""
        claims, volumes = self.client.list(CLAIMS).items, self.client.list(VOLUMES).items
        trash, nodes = self.client.list(TrashedVolume).items, self.client.list(Node).items
        on_disk = [copy for node in self.disks for copy in self._read_disk(node)]
        if storage := self.lab.topology.storage:
            brick = self.lab.topology.host_directory(storage) / "state" / "shared"
            on_disk += read_volumes(STORAGE_HOST, local.SHARED_PATH, brick, None)
        by_place = {copy.place: copy for copy in on_disk}
        reachable = set(filter(self.is_reachable, [*self.disks, STORAGE_HOST]))
        pending = {f"{key_of(claim)} is terminating" for claim in claims if "deletionTimestamp" in claim["metadata"]}
        pending |= {str(copy) for copy in on_disk if copy.contents.startswith(DAMAGED)}  # or it was being unmounted
        copies, bound, uids = [], {}, {claim["metadata"]["uid"] for claim in claims}
        for trashed in trash:
            copy = copy_of(trashed.spec.volume, by_place)._replace(status=trashed.state)
            copies.append(copy)
            if copy.node in reachable and copy.status != TRASHED:
                pending.add(f"{copy.name} is {copy.status}")
        for volume in volumes:
            copies.append(copy := copy_of(volume, by_place))
            uid = volume["spec"].get("claimRef", {}).get("uid")
            bound[uid, copy.name] = copy
            if copy.node not in reachable or copy.is_hand_made:
                continue
            is_deleted = "deletionTimestamp" in volume["metadata"] or (
                uid and volume["spec"]["persistentVolumeReclaimPolicy"] == "Delete"
            )
            if is_deleted and uid not in uids:
                pending.add(f"{copy.name} is not in the trash yet")
            elif copy.size and local.LAYOUT not in annotations_of(volume) and not copy.is_moving:
                pending.add(f"{copy.name} is not reported yet")
        named = {(copy.place, copy.is_hidden) for copy in copies}
        copies += [copy for copy in on_disk if (copy.place, copy.is_hidden) not in named]
        held = {key_of(claim) for claim in claims if SWAPPING in annotations_of(claim)}
        unaccepted = {key_of(claim) for claim in claims if annotations_of(claim).get(HELD) == FROM_LIVE_COPY}
        ready = {node.name: node.ready for node in nodes}
        seen = Observation({}, {}, copies, held, unaccepted, ready, pending, reachable)
        for claim in claims:
            key, name = key_of(claim), claim["spec"].get("volumeName")
            seen.claims[key] = WAITING if name or claim["spec"].get("dataSource") else EMPTY
            if copy := bound.get((claim["metadata"]["uid"], name)):
                seen.claims[key] = copy.contents
                seen.volumes[key] = copy._replace(storage_class=claim["spec"].get("storageClassName", ""))
        return seen

    def _read_disk(self, node: str) -> list[Copy]:
        """The volumes on a node's disk and below its mount point. Those that the node sees come last."""
        disk, process = self.disks[node], self._init_process(node)
        mount_point = self.lab.topology.host_directory(self.lab.topology.host(node)) / "state" / "volumes"
        live = Path(f"/proc/{process}/root{local.DEFAULT_PARENT}") if process else None
        own = list(_read_parents(node, disk.directory, live if disk.is_mounted else None))
        hidden = _read_parents(node, mount_point, None if disk.is_mounted else live)
        hidden = [copy._replace(is_hidden=True) for copy in hidden]
        return [*hidden, *own] if disk.is_mounted else [*own, *hidden]

    # --- pods ---

    def _is_block(self, key: str) -> bool:
        return self.client.get(CLAIMS, *reversed(key.split("/")))["spec"]["volumeMode"] == "Block"

    def start(
        self, key: str, *, may_wait: bool = False, node: str = "", sidecar: Document | None = None, second: str = ""
    ) -> bool:
        """Start a pod on a claim, and perhaps on a `second` one.

        With `may_wait`, return False at the first sign that the pod cannot start.
        """
        namespace, name = key.split("/")
        volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": name}}]
        mounts = {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}
        if self._is_block(key):
            mounts = {"volumeDevices": [{"name": "data", "devicePath": "/data"}]}
        if second:
            volumes.append({"name": "second", "persistentVolumeClaim": {"claimName": second.partition("/")[2]}})
            mounts.setdefault("volumeMounts", []).append({"name": "second", "mountPath": "/second"})
        self.stop(key)
        document = pod(name, "trap exit TERM; sleep 9999 & wait", node=node, volumes=volumes, container=mounts)
        document["spec"] |= self.pod_rules.get(key, {})
        for field, value in (sidecar or {}).items():
            document["spec"][field] = document["spec"][field] + value if isinstance(value, list) else value
        uid = self.client.create(document, namespace=namespace)["metadata"]["uid"]
        deadline = time.monotonic() + PATIENCE_S / (15 if may_wait else 4)
        while time.monotonic() < deadline:
            with suppress(TimeoutError):
                return bool(self.client.wait(Pod, name, lambda started: started.ready, namespace, timeout=1))
            if (
                may_wait
                and self.client.list("events", namespace, fields=f"involvedObject.uid={uid},type=Warning").items
            ):
                break
        return False

    def replace_contents(self, key: str, label: str, *, long_path: bool) -> str:
        """Write through the claim's pod. Returns the contents that the pod found."""
        script = (
            contents.block_script(label) if self._is_block(key) else contents.write_script(label, long_path=long_path)
        )
        rows = self.run_script(key, script)
        self.written_at = time.monotonic()
        return contents.of_rows(rows)

    def read_contents(self, key: str) -> str:
        """Read through the claim's pod."""
        script = f"head -c {FILE_BYTES} /data" if self._is_block(key) else "cat /data/rows || true"
        return contents.of_rows(self.run_script(key, script))

    def run_script(self, key: str, script: str) -> bytes:
        """Run a shell script in the claim's pod, and return its output."""
        namespace, name = key.split("/")
        command = ["sh", "-ec", script]
        result = self.client.call(lambda client: streams.run(client, name, command, namespace=namespace, container="c"))
        assert result.code == 0, result.stderr
        return result.stdout

    def write(self, key: str, label: str, *, long_path: bool) -> str:
        """Write through a pod, which keeps running. Returns the contents that the pod found."""
        assert self.start(key), f"no pod starts on {key}"
        return self.replace_contents(key, label, long_path=long_path)

    def stop(self, *keys: str) -> None:
        """Delete the pods and Deployments that use these claims. A pod on a node that is off is deleted by force."""

        def stopped() -> bool:
            deployments = [d for d in self.client.list("deployments") if mounted_claim(d) in keys]
            for metadata in (deployment["metadata"] for deployment in deployments):
                self.client.delete("deployments", metadata["name"], metadata["namespace"])
            users = [p for p in self.lab.pods("") if any(f"{p.namespace}/{claim}" in keys for claim in claim_names(p))]
            for user in users:
                if not self.is_on(user.spec.node_name):
                    self.client.delete(Pod, user.name, user.namespace, grace=0)
                elif not user.deleting:
                    self.client.delete(Pod, user.name, user.namespace)
            return not (deployments or users)

        eventually(stopped, f"no pod uses {keys}", every=0.2)

    def clear(self) -> None:
        """Remove all volumes and the tests' namespaces."""
        names = [namespace["metadata"]["name"] for namespace in self.client.list("namespaces")]
        if names := [name for name in names if name.startswith("test-")]:
            self.lab.steer("delete", "namespace", "--ignore-not-found", *names)
        for copy in self.observe().copies:
            if copy.status == TRASHED:
                self.client.delete(TrashedVolume, copy.name)
            elif copy.status != ORPHANED:
                with suppress(ApiError):
                    self.client.patch(VOLUMES, copy.name, {"metadata": {"finalizers": None}})
                    self.client.delete(VOLUMES, copy.name)
        for copy in self.observe().copies:
            self.lab.run("volume", "delete", copy.name, "--node", copy.node, "--yes")


def key_of(document: Document) -> str:
    return "{namespace}/{name}".format_map(document["metadata"])


def mounted_claim(deployment: Document) -> str:
    (volume,) = deployment["spec"]["template"]["spec"]["volumes"]
    return f"{deployment['metadata']['namespace']}/{volume['persistentVolumeClaim']['claimName']}"


def _read_parents(node: str, stored: Path, live: Path | None) -> Iterator[Copy]:
    """Read the volumes of all classes on a disk."""
    yield from read_volumes(node, local.DEFAULT_PARENT, stored, live)
    safe = Path(classes.SAFE_PARENT).name
    yield from read_volumes(node, classes.SAFE_PARENT, stored / safe, live and live / safe)
