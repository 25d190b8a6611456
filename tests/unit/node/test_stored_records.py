"""An agent takes up what the agents of released versions left on a node: records on its disk, labels on containerd's."""

from __future__ import annotations

import datetime as dt
import shutil

import pytest

from steersman.clock import ManualClock
from steersman_common.kubelet.state import Running
from steersman_node.controlplane.credentials import IdentityFile
from steersman_node.host import mounts
from steersman_node.runtime.containerd import containers_pb2
from steersman_node.runtime.containers import records
from steersman_node.runtime.interface import Container, ContainerKey
from tests.compatibility.stored_data import FORMATS, unpack


@pytest.fixture(params=sorted(FORMATS))
def left(request, tmp_path, monkeypatch):
    """An agent's folder, as a version of each format left it; the same place as the fixture `node` has."""
    sample = unpack(FORMATS[request.param], tmp_path / "sample")
    shutil.copytree(sample / "node", tmp_path, dirs_exist_ok=True)
    monkeypatch.setattr(mounts, "mount", lambda *_, **__: None)  # needs root, and would stay
    return tmp_path


async def test_pods_go_on_under_their_addresses_and_nothing_is_started_or_stopped(node, left):
    found = node.checkpoint.load()
    assert {record.local.name.partition("-")[0] for record in found.values()} == {"once", "restarts", "web"}
    for local in (record.local for record in found.values()):
        for container in local.every():
            if isinstance(container.state, Running):
                key = ContainerKey(local.uid, local.namespace, local.name, container.name, container.attempt)
                began = dt.datetime.fromisoformat(container.state.started_at)
                node.runtime._containers[container.container_id] = Container(
                    container.container_id, key, container.image, container.image_id, "log", 7, began
                )
    before = await node.runtime.containers()
    assert len(before) == 3
    node.pod_cidr = node.checkpoint.load_network().pod_cidr
    workers = await node.restart()
    assert await node.runtime.containers() == before
    assert node.runtime.stops == node.runtime.signalled == []
    for uid, record in found.items():
        status = workers[uid].status()
        assert status["phase"] == ("Succeeded" if record.local.name.startswith("once") else "Running")
        assert status["podIP"] == record.local.ip != ""
        counts = {each["name"]: each["restartCount"] for each in status["containerStatuses"]}
        assert counts == {name: each.restart_count for name, each in record.local.containers.items()}


async def test_the_node_keeps_its_identity_its_network_and_its_lease(node, left):
    identity = IdentityFile(left).load()
    assert identity is not None
    assert identity.members == ("172.29.0.11:7443",)
    assert identity.certificate.startswith(b"-----BEGIN CERTIFICATE")
    network = node.checkpoint.load_network()
    assert network is not None
    assert (network.pod_cidr, network.dns_ip, network.cluster_domain) == (
        "10.244.0.0/24",
        "10.96.0.10",
        "cluster.local",
    )
    boot = records.read(left / "lease.json")["boot_id"]
    assert node.checkpoint.load_lease(boot).lease_s == 8


def test_a_container_is_known_by_its_labels_and_its_file(left):
    """The labels are those that format 1 wrote on containerd's record."""
    started = records.read(next(left.glob("runtime/containers/*/started")))
    labels = {
        "steersman/pod-uid": "u",
        "steersman/namespace": "shop",
        "steersman/pod": "web",
        "steersman/container": "main",
        "steersman/attempt": "2",
        "steersman/log-path": "/log",
        "steersman/image-id": "sha256:1",
        "steersman/stop-signal": "TERM",
        "steersman/label.team": "blue",
    }
    found = records.container(
        containers_pb2.Container(id="c", image="busybox", labels=labels), started, 7, ManualClock()
    )
    assert found.key == ContainerKey("u", "shop", "web", "main", 2)
    assert (found.log_path, found.image_id, found.labels) == ("/log", "sha256:1", (("team", "blue"),))
    assert found.started_at == dt.datetime.fromisoformat(started["at"])
