"""Sets up the lab of a history, and observes where its data is. The bytes are read from the nodes' disks."""

from __future__ import annotations

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from functools import cache
from pathlib import Path
from typing import NamedTuple

from lab import cluster as labs
from steersman import ApiError, streams
from steersman.document import Document
from steersman_cli.volumes.listing import list_volumes
from steersman_common import localvolumes as local
from steersman_common.references import claim_names
from steersman_common.volumedata import SWAPPING
from steersman_common.volumelisting import Volume
from tests.e2e.raised import Lab, eventually, pod

# A claim's contents are the label of the last write, or one of these.
GONE = "(no claim)"
EMPTY = "(empty)"
WAITING = "(waits for its data)"  # no pod can start on the claim
NO_DATA = frozenset((GONE, EMPTY, WAITING))

CLAIMS, VOLUMES = "persistentvolumeclaims", "persistentvolumes"
FILE_BYTES = 256 << 10
DISK_MIB, EVICTION_MIB = 400, 60
LAB_FLAGS = (f"--node-flag=--eviction-hard=nodefs.available<{EVICTION_MIB}Mi",)
TRASH_LIMIT_BYTES = (EVICTION_MIB + DISK_MIB // 20) << 20  # with less free space, a node erases its trash


class Copy(NamedTuple):
    """A row of `steer volume list`, and what is on the disk."""

    volume: Volume
    contents: str


class Observation(NamedTuple):
    """The contents of each claim, by "namespace/name", and all volumes."""

    claims: dict[str, str]
    copies: list[Copy]

    @property
    def stored(self) -> set[str]:
        return {copy.contents for copy in self.copies} - NO_DATA

    @property
    def orphaned(self) -> set[str]:
        return {copy.contents for copy in self.copies if copy.volume.status == "Orphaned"} - NO_DATA


class SmallDiskLab:
    """A lab whose nodes keep their volumes on small disks."""

    def __init__(self, lab: Lab) -> None:
        self.lab, self.client = lab, lab.client
        self._roots: dict[str, Path] = {}
        self.find_nodes()

    def find_nodes(self) -> None:
        """Call this after adding or removing a node."""
        lab, disk = self.lab, local.DEFAULT_PARENT
        lab.topology = labs.load_running(lab.topology.name)
        for node in set(lab.nodes) - self._roots.keys():
            lab.on(node, f"mkdir -p {disk} && mount -t tmpfs -o size={DISK_MIB}m tmpfs {disk}")
        self._roots = {node: Path(f"/proc/{lab.pid(node, 'node')}/root") for node in lab.nodes}

    @contextmanager
    def nearly_full(self, spare_bytes: int = FILE_BYTES) -> Iterator[None]:
        """Leave just enough space for the trash to stay."""
        fillers = [root / local.DEFAULT_PARENT[1:] / "filler" for root in self._roots.values()]
        for filler in fillers:
            size = shutil.disk_usage(filler.parent).free - TRASH_LIMIT_BYTES - spare_bytes
            with filler.open("wb") as file:
                os.posix_fallocate(file.fileno(), 0, max(1, size))
        try:
            yield
        finally:
            for filler in fillers:
                filler.unlink()

    def held(self) -> set[str]:
        """The claims on which no pod starts until an interrupted restore is repeated."""
        claims = self.client.list(CLAIMS)
        return {key_of(claim) for claim in claims if SWAPPING in claim["metadata"].get("annotations", {})}

    def observe(self) -> Observation:
        """Wait until no volume is on its way into or out of the trash, and read all of them."""
        return eventually(self._observe, "the volumes are at rest", every=0.3)

    def _observe(self) -> Observation:
        claims = self.client.list(CLAIMS).items
        listing = self.client.call(list_volumes)
        assert not listing.unsearched, listing.unsearched
        assert not [claim for claim in claims if "deletionTimestamp" in claim["metadata"]], "a claim is terminating"
        uids = {claim["metadata"]["uid"] for claim in claims}
        copies = [Copy(volume, self._read(volume)) for volume in (*listing.volumes, *listing.trash)]
        bound = {}
        for volume, contents in copies:
            spec = {} if volume.trashed else volume.document.get("spec", {})
            uid = spec.get("claimRef", {}).get("uid")
            is_leaving = uid and uid not in uids and spec["persistentVolumeReclaimPolicy"] == "Delete"
            if volume.node in self._roots:
                assert not is_leaving, f"{volume.name} is not in the trash yet"
                assert volume.status not in ("Restoring", "Erasing"), f"{volume.name} is {volume.status}"
            bound[uid, volume.name] = contents
        by_key = {}
        for claim in claims:
            name = claim["spec"].get("volumeName")
            by_key[key_of(claim)] = bound.get((claim["metadata"]["uid"], name), WAITING) if name else EMPTY
        return Observation(by_key, copies)

    def _read(self, volume: Volume) -> str:
        if volume.node not in self._roots:
            return WAITING
        directory = self._roots[volume.node] / volume.path[1:]
        image = directory.with_name(f"{directory.name}.img")
        with suppress(FileNotFoundError):
            return _label((directory / "rows").read_bytes())
        if image.exists():
            return _read_image(image, image.stat().st_ctime_ns)
        annotations = volume.document.get("metadata", {}).get("annotations", {})
        is_lost = local.LAYOUT in annotations and local.LOSS_ACCEPTED not in annotations and not directory.exists()
        return WAITING if is_lost else EMPTY

    def write(self, key: str, label: str, *, long_path: bool) -> str:
        """Replace a claim's file through a pod, which keeps running. Returns the contents that the pod found."""
        namespace, name = key.split("/")
        volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": name}}]
        mounts = {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}
        self.stop(key)
        self.lab.apply(
            pod(name, "trap exit TERM; sleep 9999 & wait", volumes=volumes, container=mounts), namespace=namespace
        )
        self.lab.wait_ready(namespace, name)
        script = f"cd /data; cat rows || true; yes {label} | head -c {FILE_BYTES} >rows"
        if long_path:  # longer than PATH_MAX
            nest = f"mkdir up; mv deep up/{'d' * 250}; mv up deep"
            script += f"; if mkdir deep; then for _ in $(seq 17); do {nest}; done; fi"
        command = ["sh", "-ec", f"{script}; sync -f rows"]
        result = self.client.call(lambda client: streams.run(client, name, command, namespace=namespace))
        assert result.code == 0, result.stderr
        return _label(result.stdout)

    def stop(self, *keys: str) -> None:
        """Delete the pods and Deployments that use these claims."""

        def stopped() -> bool:
            users = [d for d in self.client.list("deployments") if mounted_claim(d) in keys]
            for running in self.lab.pods(""):
                if any(f"{running.namespace}/{claim}" in keys for claim in claim_names(running)):
                    users.append(running.to_dict())
            for user in users:
                if "deletionTimestamp" not in user["metadata"]:
                    self.client.delete(user["kind"], user["metadata"]["name"], user["metadata"]["namespace"])
            return not users

        eventually(stopped, f"no pod uses {keys}", every=0.2)

    def clear(self) -> None:
        """Remove what a history has left."""
        names = [namespace["metadata"]["name"] for namespace in self.client.list("namespaces")]
        if names := [name for name in names if name.startswith("test-")]:
            self.lab.steer("delete", "namespace", "--ignore-not-found", *names)
        for volume, _ in self.observe().copies:
            if volume.trashed:
                self.client.delete("trashedvolumes", volume.name)
            if volume.status != "Orphaned" and not (volume.trashed and volume.node in self._roots):
                kind = "trashedvolumes" if volume.trashed else VOLUMES
                with suppress(ApiError):
                    self.client.patch(kind, volume.name, {"metadata": {"finalizers": None}})
                    self.client.delete(kind, volume.name)
        for volume, _ in self.observe().copies:
            self.lab.run("volume", "delete", volume.name, "--node", volume.node, "--yes")


def key_of(document: Document) -> str:
    return "{namespace}/{name}".format_map(document["metadata"])


def mounted_claim(deployment: Document) -> str:
    (volume,) = deployment["spec"]["template"]["spec"]["volumes"]
    return f"{deployment['metadata']['namespace']}/{volume['persistentVolumeClaim']['claimName']}"


@cache
def _read_image(image: Path, _changed_at: int) -> str:
    return _label(subprocess.run(["/sbin/debugfs", "-R", "cat /rows", image], capture_output=True, check=True).stdout)


def _label(data: bytes) -> str:
    """The label that a file repeats. Every byte is compared."""
    if not data:
        return EMPTY
    line = data[:40].partition(b"\n")[0] + b"\n"
    is_whole = data == (line * (FILE_BYTES // len(line) + 1))[:FILE_BYTES]
    return line.decode().strip() if is_whole else f"damaged: {len(data)} bytes of {line!r}"
