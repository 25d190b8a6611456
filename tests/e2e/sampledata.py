"""Claims with data, and a backup repository, for the tests of the commands that handle data."""

from __future__ import annotations

import io
import json
import tarfile
from collections.abc import AsyncIterator
from pathlib import Path
from unittest.mock import Mock
from uuid import uuid4

from steersman.client import AsyncClient
from steersman.document import Document
from steersman_common.volumes import local
from steersman_common.volumes.lineage import LINEAGE, PREDECESSORS
from steersman_common.volumes.listing import Volume
from steersman_lab.drill.applications import BUSYBOX, stateful_set
from steersman_storage.volumes import transfer
from steersman_storage.volumes.listing import list_volumes
from steersman_storage.volumes.orphaned import CLAIMS, VOLUMES
from tests.e2e.raised import Lab, eventually
from tests.support.restic import create_repository

HOOK = "{}.hook.backup.velero.io/command"


def database() -> Document:
    mounts = [{"name": "data", "mountPath": "/data"}]
    container = {"name": "c", "image": BUSYBOX, "command": ["sleep", "86400"], "volumeMounts": mounts}
    document = stateful_set("db", 1, containers=[container])
    document["spec"]["template"]["metadata"]["annotations"] = {
        HOOK.format(phase): json.dumps(["sh", "-c", f"echo {phase} >>/data/hooks"]) for phase in ("pre", "post")
    }
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "16Mi"}}}
    document["spec"]["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": claim}]
    return document


def repository_flags(directory: Path) -> tuple[str, ...]:
    (directory / "password").write_text("correct horse")
    create_repository(directory / "repository", "correct horse")
    return (
        "--repo",
        str(directory / "repository"),
        "--password-file",
        str(directory / "password"),
        "--restic-flag=--no-cache",
    )


def start_database(lab: Lab, namespace: str) -> str:
    """Start a pod whose volume holds one row. Returns the volume's name."""
    lab.apply(database(), namespace=namespace)
    lab.wait_count(namespace, "", 1)
    lab.in_pod(namespace, "db-0", "echo saved >/data/rows")
    volume = lab.client.get("persistentvolumeclaims", "data-db-0", namespace)["spec"]["volumeName"]
    eventually(
        lambda: "steersman.io/layout" in str(lab.client.get("persistentvolumes", volume)), "the volume is reported"
    )
    return volume


def scale(lab: Lab, namespace: str, replicas: int) -> None:
    lab.client.patch("statefulsets", "db", {"spec": {"replicas": replicas}}, namespace)
    eventually(lambda: len(lab.pods(namespace)) == len(lab.ready_pods(namespace)) == replicas, f"{replicas} pods")


async def write_file(client: AsyncClient, node: str, volume: Document, name: str) -> None:
    async def archive() -> AsyncIterator[bytes]:
        with tarfile.open(fileobj=(buffer := io.BytesIO()), mode="w") as tar:
            tar.addfile(tarfile.TarInfo(name))
        yield buffer.getvalue()

    await transfer.import_volume(client, node, volume, archive(), Mock(), overwrite=True)


async def file_names(client: AsyncClient, node: str, volume: Document) -> list[str]:
    async with transfer.exported(client, node, [volume], unused=True) as export:
        data = b"".join([chunk async for chunk in export.next_archive()])
    with tarfile.open(fileobj=io.BytesIO(data)) as tar:
        return [member.name.removeprefix("./") for member in tar if member.isfile()]


class Claim:
    """A new claim on the first node, with the file `rows`."""

    def __init__(self, lab: Lab, namespace: str) -> None:
        self.client, self.namespace, self.name = lab.client, namespace, f"data-{uuid4()}"
        self.source, self.target = lab.nodes[:2]
        self.command = ["-n", namespace, "volume", "move", self.name, "--to", self.target]
        self.env = {"STEERSMAN_CONFIG": str(lab.config)}
        metadata = {"name": self.name, "annotations": {local.SELECTED_NODE: self.source}}
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "8Mi"}}}
        lab.apply(
            {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec},
            namespace=namespace,
        )
        self.volume_name = eventually(lambda: self.get()["spec"].get("volumeName"), "a volume")
        self.volume = self.client.get(VOLUMES, self.volume_name)
        self.write(self.source, "rows")
        self.annotate({"example.com/owner": "shop"})
        eventually(lambda: local.LAYOUT in str(self.client.get(VOLUMES, self.volume_name)), "the node's report")

    def get(self) -> Document:
        return self.client.get(CLAIMS, self.name, self.namespace)

    def annotate(self, annotations: Document) -> None:
        self.client.patch(VOLUMES, self.volume_name, {"metadata": {"annotations": annotations}})

    def write(self, node: str, name: str) -> None:
        self.client.call(lambda client: write_file(client, node, self.volume, name))

    def files(self, node: str) -> list[str]:
        return self.client.call(lambda client: file_names(client, node, self.volume))

    def copies(self) -> list[Volume]:
        return [copy for copy in self.client.call(list_volumes).volumes if copy.name.startswith(self.volume_name)]

    def assert_data_exists(self, _result: object) -> None:
        homes = [copy.node for copy in self.copies() if copy.name == self.volume_name and copy.status != "Orphaned"]
        assert self.files(homes[0] if homes else self.target) == ["rows"]

    def state(self) -> Document:
        volume = self.client.get(VOLUMES, self.volume_name)
        eventually(lambda: self.get()["status"]["phase"] == "Bound", "the claim is bound")
        reported_later = dict.fromkeys((local.ACTUAL_CAPACITY, LINEAGE), "reported later")
        annotations = volume["metadata"]["annotations"] | reported_later
        if PREDECESSORS in annotations:
            annotations[PREDECESSORS] = len(annotations[PREDECESSORS].split())
        return {
            "copies": [(copy.node, self.files(copy.node)) for copy in self.copies()],
            "policy": volume["spec"]["persistentVolumeReclaimPolicy"],
            "finalizers": sorted(volume["metadata"]["finalizers"]),
            "annotations": annotations,
        }
