"""`steer volume move`, interrupted at each of its steps."""

from __future__ import annotations

import io
import tarfile
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from functools import partial
from unittest.mock import Mock
from uuid import uuid4

import pytest

from lab.drill.applications import BUSYBOX
from steersman.client import AsyncClient
from steersman.types import Node
from steersman_cli.volumes import placement, transfer
from steersman_cli.volumes.listing import Volume, list_volumes
from steersman_cli.volumes.moving import move
from steersman_cli.volumes.recovery import CLAIMS, VOLUMES, VolumeError
from steersman_common import localvolumes as local
from tests.e2e.raised import Document, Lab, eventually
from tests.interruptions import Scenario, interrupt_each_step, run

WITHOUT_VOLUME = "kill at Objects.Create #2"  # the old PersistentVolume is deleted, and the new one does not exist yet
BEFORE_DELETION = "kill at Objects.Delete #1"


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
        return {
            "copies": [(copy.node, self.files(copy.node)) for copy in self.copies()],
            "policy": volume["spec"]["persistentVolumeReclaimPolicy"],
            "finalizers": sorted(volume["metadata"]["finalizers"]),
            "annotations": volume["metadata"]["annotations"] | {local.ACTUAL_CAPACITY: "reported later"},
        }


@contextmanager
def moving(lab: Lab, namespace: str) -> Iterator[Scenario]:
    claim = Claim(lab, namespace)
    yield Scenario(claim.command, claim.state, claim.assert_data_exists, claim.env)
    lab.client.delete(CLAIMS, claim.name, namespace)


def test_an_interrupted_move_loses_nothing_and_can_be_repeated(lab: Lab, namespace: str) -> None:
    interrupt_each_step(partial(moving, lab, namespace), sample=2, always=[WITHOUT_VOLUME])


def test_data_written_after_a_cancelled_move_is_moved_too(lab: Lab, namespace: str) -> None:
    claim = Claim(lab, namespace)
    assert run(claim.command, claim.env, target=BEFORE_DELETION).status < 0
    assert {copy.node: copy.status for copy in claim.copies()} == {claim.source: "Bound", claim.target: "Moving"}
    claim.annotate({local.MOVING_TO: None})
    claim.write(claim.source, "newer")
    lab.steer(*claim.command)
    state = claim.state()
    assert (state["copies"], state["policy"]) == ([(claim.target, ["newer"])], "Delete")


def test_a_move_never_switches_to_a_copy_that_a_concurrent_move_has_deleted(
    lab: Lab, namespace: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    claim, real_rehome = Claim(lab, namespace), placement.rehome

    async def rehome(*arguments, **options) -> None:
        assert run(claim.command, claim.env, target="kill at send stdin #1").status < 0
        await real_rehome(*arguments, **options)

    monkeypatch.setattr(placement, "rehome", rehome)
    (volume,), target = claim.copies(), lab.client.get(Node, claim.target)
    with pytest.raises(VolumeError, match="another command is moving"):
        lab.client.call(lambda client: move(client, volume, target, Mock()))
    assert claim.files(claim.source) == ["rows"]


def test_a_pod_that_waits_on_the_old_node_does_not_hide_the_old_copy(lab: Lab, namespace: str) -> None:
    claim = Claim(lab, namespace)
    assert run(claim.command, claim.env, target="kill at Objects.Delete #2").status < 0
    container = {"name": "c", "image": BUSYBOX, "volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": claim.name}}]
    spec = {"nodeName": claim.source, "containers": [container], "volumes": volumes}
    lab.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "late"}, "spec": spec}, namespace=namespace)
    eventually(lambda: f"not on {claim.source}" in str(lab.client.list("events", namespace).items), "the pod waits")
    assert "waits for the volume" in lab.run("-n", namespace, "volume", "move", claim.name).stderr
    assert claim.state()["copies"] == [(claim.target, ["rows"])]
    with pytest.raises(transfer.NoDataError):
        claim.files(claim.source)


def test_a_copy_that_the_move_did_not_make_is_never_deleted(lab: Lab, namespace: str) -> None:
    claim = Claim(lab, namespace)
    claim.write(claim.target, "other")
    for _ in range(2):
        assert "already has data" in lab.run(*claim.command).stderr
    assert claim.files(claim.target) == ["other"]
    lab.steer("volume", "delete", claim.volume_name, "--node", claim.target, "--yes")
