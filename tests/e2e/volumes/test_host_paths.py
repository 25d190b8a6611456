"""What a lab's pods write to a host path is on their node's disk, and not on the user's."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from steersman_lab import cluster
from tests.e2e.raised import BUSYBOX, Lab, eventually, pod
from tests.e2e.volumes.hostpaths import files, hand_made, host_path, mounting, run

USER = 1000


@pytest.fixture
def home(tmp_path: Path) -> Path:
    """A directory with a file of the user."""
    (home := tmp_path / "home").mkdir()
    (home / "thesis").write_text("mine\n")
    os.chown(home / "thesis", USER, USER)
    return home


def test_pods_share_a_written_path_only_on_one_node(lab: Lab, namespace: str, home: Path) -> None:
    run(lab, namespace, host_path(home), "rm -f /data/*; echo one >/data/note")

    assert files(home) == {"thesis": "mine\n"}
    assert f"node-1:{home}" in cluster.volumes(lab.topology.name), "`lab down` asks before it deletes the data"
    assert run(lab, namespace, host_path(home), "cat /data/*", readOnly=True) == ["one"]
    assert run(lab, namespace, host_path(home), "cat /data/*", readOnly=True, node="node-2") == ["mine"]


@pytest.mark.release
@pytest.mark.parametrize("field", ["hostPath", "local"])
def test_a_hand_made_volume_is_on_the_node(lab: Lab, namespace: str, home: Path, field: str) -> None:
    claim = hand_made(lab, namespace, namespace, {field: {"path": str(home)}})

    run(lab, namespace, claim, "echo one >/data/thesis")
    run(lab, namespace, claim, "echo two >/data/note", subPath="part")

    assert files(home) == {"thesis": "mine\n"}
    assert run(lab, namespace, host_path(home), "cat /data/thesis /data/part/note") == ["one", "two"]
    lab.client.delete("persistentvolumes", namespace)


@pytest.mark.release
def test_a_pod_gets_the_directory_that_was_prepared_on_its_node(lab: Lab, namespace: str, tmp_path: Path) -> None:
    """https://github.com/kubernetes/minikube/issues/1990: the directory must be writable for the pod's user."""
    site = tmp_path / "site"
    script = f"mkdir {site} && echo hello >{site}/index.html && chown {USER} {site}"
    lab.command("exec", "node-1", "--", "sh", "-c", script)
    volume = mounting(host_path(site, "Directory"))
    lab.apply(pod("web", node="node-1", securityContext={"runAsUser": USER}, **volume), namespace=namespace)
    lab.wait_ready(namespace, "web")

    assert lab.in_pod(namespace, "web", "echo visit >/data/log; cat /data/index.html") == "hello\n"
    assert lab.on("node-1", f"cat /var/lib/steersman/hostpaths/root{site}/log") == "visit\n"
    assert files(site) == {"index.html": "hello\n"}


@pytest.mark.release
def test_a_log_collector_finds_the_pods_logs_in_a_writable_var_log(lab: Lab, namespace: str) -> None:
    """https://github.com/fluent/helm-charts/issues/306: Fluent Bit's chart mounts /var/log so, and a system file."""
    lab.apply(pod("talker", f"echo {namespace}; sleep 3600", node="node-1"), namespace=namespace)
    eventually(lambda: lab.log(namespace, "talker"), "the pod has logged")

    (line,) = run(lab, namespace, host_path("/var/log"), f"cat /data/pods/{namespace}_talker_*/c/0.log")
    assert line.endswith(namespace)
    release = run(lab, namespace, host_path("/etc/os-release", "File"), "cat /data")
    assert release == Path("/etc/os-release").read_text().splitlines()


@pytest.mark.release
def test_compose_binds_the_users_files_also_where_the_node_has_written(lab: Lab, namespace: str, home: Path) -> None:
    for node in lab.nodes:
        run(lab, namespace, host_path(home), "echo node >/data/thesis", node=node)
    file = home.with_name("compose.yaml")
    file.write_text(f'services: {{app: {{image: "{BUSYBOX}", volumes: ["./home:/data"]}}}}')
    compose = ("compose", "-f", str(file), "-p", namespace)

    lab.steer(*compose, "run", "--rm", "-T", "app", "sh", "-c", "echo more >>/data/thesis")

    assert files(home) == {"thesis": "mine\nmore\n"}
