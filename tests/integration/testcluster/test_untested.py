"""Outside of pytest too, a test cluster says what it did not test."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

from steersman.testing import simulated_cluster
from steersman.types import Pod
from tests.support.patience import PATIENCE_S
from tests.support.testclusters import named

SIMULATE = "steersman.io/simulate"
EXAMPLE = Path(__file__).parents[3] / "examples" / "testing"


def pod(rules=""):
    document = named("Pod", "web", spec={"containers": [{"name": "web", "image": "web"}]})
    document["metadata"]["annotations"] = {SIMULATE: rules}
    return document


def test_only_the_unused_rules_of_annotations_are_reported_and_only_once(cluster):
    cluster._take_unused_rules()
    rules = "[{image: web, firstRuns: 1, log: a}, {labels: app=shop, ready: false}]"
    cluster.client.patch("namespaces", "default", {"metadata": {"annotations": {SIMULATE: rules}}})
    cluster.client.create(pod("[{container: web, log: b}, {container: typo, exitCode: 0}]"))
    cluster.client.wait("pods", "web", "Ready", timeout=PATIENCE_S)
    cluster.reset()
    assert [message.partition(" matched no container")[0] for message in cluster._take_unused_rules()] == [
        'the rule {"labels":"app=shop","ready":false} in the annotation of namespace default',
        'the rule {"container":"typo","exitCode":0} in the annotation of pod web',
    ]
    assert not cluster._take_unused_rules()


def test_a_used_rule_is_not_reported_when_its_annotation_gets_another_rule(cluster):
    cluster._take_unused_rules()
    first = "{image: web, exitCode: 0}"
    task = pod()
    task["spec"]["restartPolicy"] = "Never"
    cluster.client.patch("namespaces", "default", {"metadata": {"annotations": {SIMULATE: first}}})
    cluster.client.create(task)
    cluster.client.wait(Pod, "web", lambda pod: pod.finished, timeout=PATIENCE_S)
    both = f"[{first}, {{image: other, log: a}}]"
    cluster.client.patch("namespaces", "default", {"metadata": {"annotations": {SIMULATE: both}}})
    cluster.client.create(named("Pod", "other", spec={"containers": [{"name": "other", "image": "other"}]}))
    cluster.client.wait(Pod, "other", "Ready", timeout=PATIENCE_S)
    assert not cluster._take_unused_rules()


@pytest.mark.release
def test_the_command_reports_unused_rules_and_simulated_pods(tmp_path):
    (tmp_path / "pod.json").write_text(json.dumps(pod("{container: typo, exitCode: 0}")))
    steer = Path(sys.executable).with_name("steer")
    script = f"{steer} wait --for=condition=Ready --timeout=120s pod/web; exit 3"
    ran = subprocess.run(
        [steer, "test-cluster", "-f", tmp_path / "pod.json", "--", "sh", "-c", script],
        capture_output=True,
        text=True,
        check=False,
    )
    assert ran.returncode == 3
    assert ran.stderr.count("matched no container") == 1
    assert "These pods are simulated: default/web" in ran.stderr


@pytest.mark.release
def test_a_cluster_in_simulated_time_says_that_it_has_no_rules():
    with pytest.warns(UserWarning, match="pods/web matched no container"), simulated_cluster(nodes=1) as cluster:
        cluster.client.create(pod("{exitCode: 1}"))


@pytest.mark.release
def test_the_example_fails_without_its_binding(tmp_path):
    shutil.copytree(EXAMPLE, tmp_path, dirs_exist_ok=True)
    *others, binding = (tmp_path / "rbac.yaml").read_text().split("---\n")
    assert "kind: ClusterRoleBinding" in binding
    (tmp_path / "rbac.yaml").write_text("---\n".join(others))
    tests = tmp_path / "test_application.py"
    tests.write_text(tests.read_text().replace("timeout=120", "timeout=20"))
    environment = {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}
    command = [sys.executable, "-m", "pytest", "-k", "finished_job"]
    ran = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert "1 failed" in ran.stdout
    assert "system:serviceaccount:default:migrations" in ran.stdout
