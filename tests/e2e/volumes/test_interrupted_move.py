"""`steer volume move`, interrupted at each of its steps."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from unittest.mock import Mock

import pytest

from steersman.document import Document
from steersman.types import Node
from steersman_common.volumes import local
from steersman_lab.drill.applications import BUSYBOX
from steersman_storage.volumes import rehoming, replacement, transfer
from steersman_storage.volumes.moving import move
from steersman_storage.volumes.orphaned import CLAIMS, VOLUMES, VolumeError
from tests.e2e.raised import Lab, eventually
from tests.e2e.sampledata import Claim
from tests.interruptions import Scenario, interrupt_each_step, run

WITHOUT_VOLUME = "kill at Objects.Create #2"  # the old PersistentVolume is deleted, and the new one does not exist yet
BEFORE_DELETION = "kill at Objects.Delete #1"


@contextmanager
def moving(lab: Lab, namespace: str) -> Iterator[Scenario]:
    claim = Claim(lab, namespace)

    def state() -> Document:
        assert all(copy.lineage.versions for copy in claim.copies()), "the move has lost the lineage"
        return claim.state()

    yield Scenario(claim.command, state, claim.assert_data_exists, claim.env)
    lab.client.delete(CLAIMS, claim.name, namespace)


@pytest.mark.release
def test_an_interrupted_move_loses_nothing_and_can_be_repeated(lab: Lab, namespace: str) -> None:
    interrupt_each_step(partial(moving, lab, namespace), sample=2, always=[WITHOUT_VOLUME])


def claim_with_image(lab: Lab, namespace: str) -> Claim:
    """A claim whose volume is an ext4 image without `size: reserved`, and whose command moves it within its node."""
    claim = Claim(lab, namespace)
    claim.volume["metadata"]["annotations"][local.SIZE] = local.RESERVED
    claim.write(claim.source, "rows")
    del claim.volume["metadata"]["annotations"][local.SIZE]
    claim.annotate({local.LAYOUT: local.IMAGE})
    claim.command[-1] = claim.source
    assert images_of(lab, claim)
    return claim


def images_of(lab: Lab, claim: Claim) -> list[Path]:
    return list(lab.topology.directory.glob(f"hosts/*/state/volumes/*{claim.volume_name}*.img"))


@contextmanager
def converting(lab: Lab, namespace: str) -> Iterator[Scenario]:
    claim = claim_with_image(lab, namespace)

    def state() -> Document:
        assert not images_of(lab, claim)
        eventually(lambda: claim.state()["annotations"][local.LAYOUT] == local.DIRECTORY, "the layout is recorded")
        return claim.state()

    yield Scenario(claim.command, state, claim.assert_data_exists, claim.env)
    lab.client.delete(CLAIMS, claim.name, namespace)


@pytest.mark.release
def test_an_interrupted_move_within_a_node_loses_nothing_and_can_be_repeated(lab: Lab, namespace: str) -> None:
    interrupt_each_step(partial(converting, lab, namespace), sample=2, always=["kill at Objects.Patch #1"])


@pytest.mark.release
def test_a_finished_pod_does_not_keep_an_image_from_becoming_a_directory(lab: Lab, namespace: str) -> None:
    claim = claim_with_image(lab, namespace)
    mounts = [{"name": "data", "mountPath": "/data"}, {"name": "data", "mountPath": "/part", "subPath": "part"}]
    container = {"name": "c", "image": BUSYBOX, "command": ["touch", "/part/job"], "volumeMounts": mounts}
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": claim.name}}]
    spec = {"restartPolicy": "Never", "containers": [container], "volumes": volumes}
    lab.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "job"}, "spec": spec}, namespace=namespace)
    eventually(lambda: lab.client.get("pods", "job", namespace)["status"]["phase"] == "Succeeded", "the pod has ended")
    lab.steer(*claim.command)
    assert (claim.files(claim.source), images_of(lab, claim)) == (["part/job", "rows"], [])


@pytest.mark.release
def test_data_written_after_a_cancelled_move_is_moved_too(lab: Lab, namespace: str) -> None:
    claim = Claim(lab, namespace)
    assert run(claim.command, claim.env, target=BEFORE_DELETION).status < 0
    assert {copy.node: copy.status for copy in claim.copies()} == {claim.source: "Bound", claim.target: "Moving"}
    claim.annotate({local.MOVING_TO: None})
    claim.write(claim.source, "newer")
    lab.steer(*claim.command)
    state = claim.state()
    assert (state["copies"], state["policy"]) == ([(claim.target, ["newer"])], "Delete")


@pytest.mark.release
def test_a_move_never_switches_to_a_copy_that_a_concurrent_move_has_deleted(
    lab: Lab, namespace: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    claim, real_rehome = Claim(lab, namespace), rehoming.rehome

    async def rehome(*arguments, **options) -> None:
        assert run(claim.command, claim.env, target="kill at send stdin #1").status < 0
        await real_rehome(*arguments, **options)

    monkeypatch.setattr(rehoming, "rehome", rehome)
    (volume,), target = claim.copies(), lab.client.get(Node, claim.target)
    with pytest.raises(VolumeError, match="another command is moving"):
        lab.client.call(lambda client: move(client, volume, target, Mock()))
    assert claim.files(claim.source) == ["rows"]


@pytest.mark.release
def test_a_new_finalizer_does_not_hide_an_interrupted_move(lab: Lab, namespace: str) -> None:
    claim = Claim(lab, namespace)
    assert run(claim.command, claim.env, target=BEFORE_DELETION).status < 0
    lab.client.patch(VOLUMES, claim.volume_name, {"metadata": {"finalizers": ["kubernetes.io/pv-protection"]}})
    lab.steer(*claim.command)
    assert claim.state()["policy"] == "Delete"


def move_beside_a_writer(lab: Lab, claim: Claim, patch: dict | None, monkeypatch: pytest.MonkeyPatch) -> None:
    """Move a volume that is patched, or else deleted, between its last read and its replacement."""
    real_replace = replacement.replace

    async def replace(client, old, new) -> None:
        monkeypatch.setattr(replacement, "replace", real_replace)
        if patch:
            await client.patch(VOLUMES, claim.volume_name, patch)
        else:
            await client.delete(VOLUMES, claim.volume_name)
        await real_replace(client, old, new)

    monkeypatch.setattr(replacement, "replace", replace)
    (volume,), target = claim.copies(), lab.client.get(Node, claim.target)
    lab.client.call(lambda client: move(client, volume, target, Mock()))


@pytest.mark.release
def test_a_late_write_to_the_volume_survives_its_move(
    lab: Lab, namespace: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    claim = Claim(lab, namespace)
    move_beside_a_writer(lab, claim, {"spec": {replacement.POLICY: "Retain"}}, monkeypatch)
    state = claim.state()
    assert (state["copies"], state["policy"]) == ([(claim.target, ["rows"])], "Retain")


@pytest.mark.release
@pytest.mark.parametrize(
    ("patch", "message"),
    [({"metadata": {"annotations": {local.MOVING_TO: None}}}, "was cancelled"), (None, "was deleted")],
)
def test_a_late_cancellation_or_deletion_stops_a_move(
    lab: Lab, namespace: str, patch: dict | None, message: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    claim = Claim(lab, namespace)
    with pytest.raises(VolumeError, match=message):
        move_beside_a_writer(lab, claim, patch, monkeypatch)
    assert claim.state()["annotations"][local.SELECTED_NODE] == claim.source
    assert claim.files(claim.source) == ["rows"]


@pytest.mark.release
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
