"""The agent resumes from the directory of each release's agent. An unreadable record would count as absent."""

from __future__ import annotations

import datetime as dt
import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest
from google.protobuf.any_pb2 import Any

from steersman.clock import ManualClock
from steersman.document import Document
from steersman_node.controlplane.credentials import IdentityFile
from steersman_node.host import mounts
from steersman_node.pods.checkpoint import Checkpoint
from steersman_node.runtime.containerd import containers_pb2
from steersman_node.runtime.containers import records
from steersman_node.runtime.interface import Container
from steersman_node.state.assignments import Assignments
from steersman_node.state.objectfiles import ObjectFiles
from steersman_node.volumes.csi.records import Records
from tests.compatibility.released_data import VOLUMES_SINCE, Facts, unpack
from tests.support.releases import RELEASES, releases_since
from tests.unit.node.conftest import Node

each_release = pytest.mark.parametrize("version", RELEASES)


@pytest.fixture
def facts(version: str, tmp_path: Path) -> Facts:
    """Unpack the agent's directory, without its volumes, where the fixture `node` has its own."""
    (sample := tmp_path / "sample").mkdir()
    facts = unpack(version, sample, "--exclude=node-1/volumes", "node-1")
    shutil.copytree(sample / "node-1", tmp_path, symlinks=True, dirs_exist_ok=True)
    return facts


def containers_in(facts: Facts, directory: Path) -> Iterator[Container]:
    for info in facts.containers:
        spec = Any(value=json.dumps(info["Spec"]).encode())
        record = containers_pb2.Container(id=info["ID"], image=info["Image"], labels=info["Labels"], spec=spec)
        started = records.read(directory / "runtime/containers" / info["ID"] / "started")
        yield records.container(record, started, 7, ManualClock())


def container_statuses(status: Document) -> list[Document]:
    return [*status.get("initContainerStatuses", ()), *status["containerStatuses"]]


def summary(status: Document) -> Document:
    containers = {
        container["name"]: (
            container.get("containerID"),
            container["restartCount"],
            container["state"].get("running"),
            container["state"].get("terminated", {}).get("exitCode"),
            container.get("lastState", {}).get("terminated", {}).get("exitCode"),
        )
        for container in container_statuses(status)
    }
    return {"phase": status["phase"], "ip": status["podIP"], "since": status["startTime"], "containers": containers}


@each_release
async def test_every_pod_continues_as_the_release_reported_it(
    node: Node, facts: Facts, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(mounts, "mount", lambda *_, **__: None)  # needs root, and would stay
    node.runtime._containers |= {container.id: container for container in containers_in(facts, tmp_path)}
    node.pod_cidr = facts.node["spec"]["podCIDR"]
    before = await node.runtime.containers()

    workers = await node.restart()

    reported = {pod["metadata"]["uid"]: summary(pod["status"]) for pod in facts.pods}
    assert {uid: summary(worker.status()) for uid, worker in workers.items()} == reported
    assert await node.runtime.containers() == before
    assert node.runtime.stops == node.runtime.signalled == []


@each_release
def test_every_running_container_is_matched_to_its_pod(facts: Facts, tmp_path: Path) -> None:
    containers = {container.id: container for container in containers_in(facts, tmp_path)}
    for pod in facts.pods:
        for status in container_statuses(pod["status"]):
            if "running" not in status["state"]:
                continue
            container = containers.pop(status["containerID"].partition("://")[2])
            assert (container.key.pod_uid, container.key.container) == (pod["metadata"]["uid"], status["name"])
            started_at = dt.datetime.fromisoformat(status["state"]["running"]["startedAt"])
            assert container.started_at.replace(microsecond=0) == started_at
    assert not containers


@each_release
def test_the_node_keeps_its_identity_its_network_and_its_lease(facts: Facts, tmp_path: Path) -> None:
    identity = IdentityFile(tmp_path).load()
    assert identity.members == ("172.29.0.11:7443",)
    assert identity.certificate.startswith(b"-----BEGIN CERTIFICATE")

    checkpoint = Checkpoint(tmp_path)
    network = checkpoint.load_network()
    assert (network.pod_cidr, network.dns_ip) == (facts.node["spec"]["podCIDR"], "10.96.0.10")

    stored = json.loads((tmp_path / "lease.json").read_bytes())
    lease = checkpoint.load_lease(stored["boot_id"])
    assert (lease.acknowledged, lease.lease_s) == (stored["acknowledged"], stored["lease_s"])


@pytest.mark.parametrize("version", releases_since("0.2.0"))  # the first with the cache
@pytest.mark.usefixtures("facts")
def test_cached_objects_serve_pods_without_a_control_plane(tmp_path: Path) -> None:
    assignments = Assignments()
    for kind, key, document in ObjectFiles(tmp_path).load():
        assignments.restore(kind, key, document)
    assert assignments.objects["ConfigMap"]["shop/settings"].data == {"colour": "blue"}
    assert assignments.objects["Service"]["kube-system/kube-dns"].spec.cluster_ip == "10.96.0.10"


@pytest.mark.parametrize("version", releases_since(VOLUMES_SINCE))
def test_csi_volumes_stay_published_for_their_pod(facts: Facts, tmp_path: Path) -> None:
    (uid,) = (pod["metadata"]["uid"] for pod in facts.pods if pod["metadata"]["name"] == "csi")
    boot_id = json.loads((tmp_path / "lease.json").read_bytes())["boot_id"]
    volumes = Records(tmp_path / "csi", boot_id).of_pod(uid)
    assert [volume.targets[uid].published for volume in volumes] == ["done", "done"]
    assert [volume.handle for volume in volumes if volume.staged] == ["volume-1"]
