"""`steer node recover` in a lab: a killed client, a killed leader, a claim without a copy, and the node's return."""

from __future__ import annotations

import json
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from steersman.document import Document
from steersman.types import Node
from steersman_common.volumes.local import OTHER_COPY_FOUND
from steersman_lab.drill.applications import BUSYBOX, stateful_set
from steersman_lab.restrictions import BACKUP_DIRECTORY
from tests.e2e.advice import advised, follow
from tests.e2e.raised import STEER, Lab, eventually, own_topology
from tests.e2e.sampledata import database, repository_flags, start_database

pytestmark = pytest.mark.timeout(900)
DEAD = "node-2"
RECOVER = ("node", "recover", DEAD, "--yes")


@pytest.fixture
def cluster(tmp_path: Path, request: pytest.FixtureRequest) -> Iterator[Lab]:
    """A lab with two nodes. The test's parameter is the number of members."""
    lab = Lab(own_topology("r", request.param, 2), tmp_path / "config.yaml")
    repository = BACKUP_DIRECTORY / lab.topology.name
    lab.environment |= {"RESTIC_REPOSITORY": str(repository), "RESTIC_PASSWORD": "only a test"}
    try:
        lab.up("--offline")
        yield lab
    finally:
        lab.down()
        shutil.rmtree(repository, ignore_errors=True)


def with_two_claims() -> Document:
    """A database that records its starts, and that the scheduler would put on a dead node again."""
    document = database()
    pod, templates = document["spec"]["template"]["spec"], document["spec"]["volumeClaimTemplates"]
    templates.append({**templates[0], "metadata": {"name": "wal"}})
    pod["containers"][0]["volumeMounts"].append({"name": "wal", "mountPath": "/wal"})
    pod["containers"][0]["command"] = ["sh", "-c", "echo start >>/data/starts; sync /data/starts; sleep 86400"]
    pod["tolerations"] = [{"key": "node.kubernetes.io/unreachable", "operator": "Exists"}]
    return document


@contextmanager
def restoring(lab: Lab) -> Iterator[subprocess.Popen[str]]:
    """Start the command, and yield when it has begun with the pod's second claim."""
    with subprocess.Popen([STEER, *RECOVER], env=lab.environment, stderr=subprocess.PIPE, text=True) as command:
        assert any(line.startswith("restoring claim default/wal-db-0") for line in command.stderr)
        yield command


@pytest.mark.parametrize("cluster", [1], indirect=True)
def test_a_dead_nodes_database_comes_back_from_its_backup(cluster: Lab) -> None:
    lab = cluster
    lab.steer("cordon", "node-1")
    start_database(lab, "default")
    lab.steer("uncordon", "node-1")
    lab.steer("backup", "schedule", "set", "@yearly", "--keep", "1")
    lab.command("kill", DEAD)
    lab.wait(Node, DEAD, lambda node: not node.ready)

    lab.steer(*RECOVER)
    assert [pod.spec.node_name for pod in lab.wait_count("default", "", 1)] == ["node-1"]
    assert lab.in_pod("default", "db-0", "cat /data/rows").split() == ["saved"]


@pytest.mark.release
@pytest.mark.parametrize("cluster", [3], indirect=True)
def test_a_dead_nodes_database_comes_back_and_its_newer_data_is_kept(cluster: Lab) -> None:
    lab = cluster
    lab.steer("cordon", "node-1")
    lab.apply(with_two_claims())
    lab.wait_count("default", "", 1)
    lab.in_pod("default", "db-0", "echo saved >/data/rows; echo saved >/wal/rows")
    lab.steer("backup", "schedule", "set", "@yearly", "--keep", "1")
    lab.in_pod("default", "db-0", "echo newer >>/data/rows; sync /data/rows")
    lab.steer("create", "namespace", "unsaved")
    lab.apply(database(), namespace="unsaved")
    lab.wait_count("unsaved", "", 1)
    lab.steer("uncordon", "node-1")
    del lab.environment["RESTIC_REPOSITORY"], lab.environment["RESTIC_PASSWORD"]

    assert "is Ready" in lab.run(*RECOVER).stderr
    lab.command("kill", DEAD)
    lab.wait(Node, DEAD, lambda node: not node.ready)
    assert f"steer node recover {DEAD}" in lab.steer("why")
    assert "already off when it became NotReady" in lab.run(*RECOVER, "--dry-run").stdout

    with restoring(lab) as command:
        command.kill()
        lab.command("kill", lab.leader())
    partial = lab.run(*RECOVER)
    assert (partial.returncode, "--start-empty unsaved/data-db-0" in partial.stderr) == (1, True), partial.stderr
    lab.wait_count("default", "", 1)
    assert lab.in_pod("default", "db-0", "cat /data/rows /wal/rows").split() == ["saved", "saved"]
    assert [pod.spec.node_name for pod in lab.pods("unsaved")] == [DEAD]

    lab.in_pod("default", "db-0", "echo since >>/data/rows")
    lab.steer(*RECOVER, "--start-empty", "unsaved/data-db-0", "--start-empty", "data-db-0")
    assert lab.in_pod("default", "db-0", "cat /data/rows").split() == ["saved", "since"]
    assert [pod.spec.node_name for pod in lab.ready_pods("unsaved")] == ["node-1"]

    lab.command("start", DEAD)
    lab.wait(Node, DEAD, lambda node: node.ready)

    def old_copy() -> Document | None:
        volumes = json.loads(lab.steer("volume", "list", "--node", DEAD, "-o", "json"))["volumes"]
        return next((volume for volume in volumes if volume["claim"] == "default/data-db-0"), None)

    copy = eventually(old_copy, "the returned node lists its copy")
    assert (copy["status"], copy["relation"]) == ("Orphaned", "Diverged")
    eventually(
        lambda: OTHER_COPY_FOUND in str(lab.client.get("persistentvolumeclaims", "data-db-0", "default")["status"]),
        "the claim tells of the other copy",
    )
    lab.steer("create", "namespace", "old")
    lab.steer("volume", "adopt", copy["name"], "--node", DEAD, "--claim", "data-db-0", "-n", "old")
    lab.apply(database(), namespace="old")
    lab.wait_count("old", "", 1)
    assert lab.in_pod("old", "db-0", "cat /data/rows /data/starts").split() == ["saved", "newer", "start"]


@pytest.mark.release
@pytest.mark.parametrize("cluster", [1], indirect=True)
def test_the_advice_for_a_running_node_and_for_a_cluster_without_a_schedule(cluster: Lab, tmp_path: Path) -> None:
    lab, flags = cluster, repository_flags(tmp_path)
    lab.steer("cordon", DEAD)
    start_database(lab, "default")
    lab.steer("uncordon", DEAD)
    refusal = lab.run("node", "recover", "node-1", "--yes").stderr
    follow(lab, refusal, "noderecovery.liveness: steer drain {} --ignore-daemonsets")
    follow(lab, refusal, "noderecovery.liveness: steer volume move --from {}")
    lab.wait_count("default", "", 1)
    container = {"name": "c", "image": BUSYBOX, "command": ["sleep", "86400"]}
    on_dead_node = {"nodeSelector": {"kubernetes.io/hostname": DEAD}, "tolerations": [{"operator": "Exists"}]}
    lab.steer("create", "namespace", "tolerant")
    lab.apply(stateful_set("web", 1, containers=[container], **on_dead_node), namespace="tolerant")
    lab.steer("uncordon", "node-1")
    lab.steer("backup", "create", *flags)

    lab.command("kill", DEAD)
    lab.wait(Node, DEAD, lambda node: not node.ready)
    plan = lab.run(*RECOVER, "--dry-run")
    assert plan.returncode == 1
    warning, problem = plan.stderr.split("error:")
    deletion = follow(lab, problem, "noderecovery.repository: steer delete node {}")
    assert advised(warning, "noderecovery.sideeffects: steer delete node {}") == deletion
    follow(lab, problem, "noderecovery.repository: steer backup restore --claim {}", *flags)
    eventually(lambda: [pod.spec.node_name for pod in lab.ready_pods("default")] == ["node-1"], "the pod has moved")
    assert lab.in_pod("default", "db-0", "cat /data/rows").split() == ["saved"]
