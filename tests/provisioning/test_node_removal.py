"""drain-and-remove-node.yml after a node's Node was deleted. The tests follow each other."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from steersman_common.volumes.local import DEFAULT_PARENT
from tests.e2e.raised import eventually
from tests.provisioning.ansibles import each_ansible
from tests.provisioning.plays import COMMAND_S, Site

pytestmark = [pytest.mark.release, pytest.mark.timeout(3600), each_ansible]
HOSTS = (1, 1)
PLAYBOOK = "drain-and-remove-node.yml"
READ = f"cat {DEFAULT_PARENT}/pvc-*/rows"


@pytest.fixture(scope="module")
def node(site: Site, tmp_path_factory: pytest.TempPathFactory) -> str:
    """A node that was drained, stopped and deleted, and has the only copy of the claim `data`."""
    site.leave_out_monitoring()
    site.preload_release()
    site.must_play("site.yml")
    host, directory = site.topology.workers[0], tmp_path_factory.mktemp("app")
    (directory / "busybox").write_bytes(Path("/bin/busybox").read_bytes())
    (directory / "busybox").chmod(0o755)
    (directory / "Dockerfile").write_text("FROM scratch\nCOPY busybox /\n")
    site.steer("image", "build", "-t", "writer:v1", str(directory))
    request = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "16Mi"}}}
    container = {
        "name": "writer",
        "image": "writer:v1",
        "command": ["/busybox", "sh", "-c", "echo saved >/data/rows"],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    pod = {
        "nodeName": host.name,
        "restartPolicy": "Never",
        "containers": [container],
        "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}],
    }
    items = [
        {
            "kind": "PersistentVolumeClaim",
            "metadata": {"name": "data"},
            "spec": request | {"storageClassName": "local-path"},
        },
        {"kind": "Pod", "metadata": {"name": "writer"}, "spec": pod},
    ]
    manifest = {"apiVersion": "v1", "kind": "List", "items": [{"apiVersion": "v1", **item} for item in items]}
    (directory / "app.json").write_text(json.dumps(manifest))
    site.steer("apply", "-f", str(directory / "app.json"))
    eventually(lambda: "Completed" in site.steer("get", "pods"), "the pod has written", within=COMMAND_S, every=2)
    site.steer("drain", host.name, "--ignore-daemonsets", "--force")
    site.on(host, "systemctl stop steersman-node")
    site.steer("delete", "node", host.name)
    return host.name


def test_the_playbook_refuses_to_remove_the_only_copy(site: Site, node: str) -> None:
    played = site.play(PLAYBOOK, host=node)
    assert played.code != 0
    assert "claim default/data" in played.one_line
    assert site.on(site.topology.workers[0], f"{READ}; ls /opt/steersman").split()[:2] == ["saved", "current"]


def test_the_playbook_refuses_data_that_only_the_host_knows(site: Site, node: str) -> None:
    site.steer("volume", "trash", "--period", "0")
    site.steer("delete", "pvc", "data")
    eventually(lambda: "pvc-" not in site.steer("volume", "list"), "the cluster has forgotten the volume", every=2)
    played = site.play(PLAYBOOK, host=node)
    assert played.code != 0
    assert "Cannot tell" in played.one_line
    assert site.on(site.topology.workers[0], READ) == "saved\n"


def test_the_playbook_deletes_the_data_when_told_to(site: Site, node: str) -> None:
    site.must_play(PLAYBOOK, host=node, delete_volumes=True)
    assert site.on(site.topology.workers[0], f"ls {DEFAULT_PARENT} /opt/steersman 2>/dev/null || true") == ""


def test_the_playbook_can_be_repeated_for_a_host_without_volumes(site: Site, node: str) -> None:
    assert set(site.must_play(PLAYBOOK, host=node).failed.values()) == {0}
