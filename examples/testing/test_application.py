"""Tests of a Helm chart and a kopf operator. They need Helm, and `pip install pytest kopf kubernetes`.

pytest examples/testing                         # on simulated nodes, without root
pytest examples/testing --steersman-lab=lab     # on real pods
"""

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman.models import Deployment, Pod
from steersman.testing import Cluster

HERE = Path(__file__).parent
CHART = HERE.parent / "chart"


@pytest.fixture
def operator(steersman_cluster: Cluster, steersman_namespace: str) -> Iterator[None]:
    """Run the operator on this machine, for the test's namespace, with the permissions in rbac.yaml."""
    account = steersman_cluster.service_account("migrations", "default")
    command = ["kopf", "run", "--standalone", "--namespace", steersman_namespace, HERE / "migrations.py"]
    with subprocess.Popen([sys.executable, "-m", *command], env=account.env) as process:
        yield
        process.terminate()


def deploy(cluster: Cluster, namespace: str, greeting: str) -> None:
    command = ["helm", "upgrade", "--install", "hello", CHART, "--namespace", namespace]
    subprocess.run([*command, "--set", f"replicas=2,greeting={greeting}"], env=cluster.env, check=True)
    cluster.client.wait_for_rollout(Deployment, "hello", namespace, timeout=120)


def migrate(cluster: Cluster, namespace: str, script: str) -> str:
    """Create a Migration, and return the result that the operator reports."""
    metadata = {"name": "schema", "namespace": namespace}
    cluster.client.create(
        {"apiVersion": "example.com/v1", "kind": "Migration", "metadata": metadata, "spec": {"script": script}}
    )
    migration = cluster.client.wait(
        "migrations.example.com",
        "schema",
        lambda current: "result" in current.get("status", {}),
        namespace,
        timeout=120,
    )
    return migration["status"]["result"]


def test_a_new_greeting_replaces_the_pods(steersman_cluster: Cluster, steersman_namespace: str) -> None:
    deploy(steersman_cluster, steersman_namespace, "Hello")
    old_pods = {pod.name for pod in steersman_cluster.client.list(Pod, steersman_namespace)}

    deploy(steersman_cluster, steersman_namespace, "Ahoy")

    pods = steersman_cluster.client.list(Pod, steersman_namespace)
    assert [pod.status.phase for pod in pods if pod.name not in old_pods] == ["Running", "Running"]


@pytest.mark.usefixtures("operator")
def test_a_finished_job_completes_the_migration(steersman_cluster: Cluster, steersman_namespace: str) -> None:
    assert migrate(steersman_cluster, steersman_namespace, "true") == "Complete"


@pytest.mark.usefixtures("operator")
def test_a_failed_job_fails_the_migration(steersman_cluster: Cluster, steersman_namespace: str) -> None:
    if steersman_cluster.simulated:  # no container runs the script
        steersman_cluster.simulate_pods(steersman_namespace, labels="job-name=schema", exit_code=1, log="no database\n")

    assert migrate(steersman_cluster, steersman_namespace, "echo no database; exit 1") == "Failed"


@pytest.mark.steersman_real_pods
def test_the_server_greets(steersman_cluster: Cluster, steersman_namespace: str) -> None:
    deploy(steersman_cluster, steersman_namespace, "Hello")

    subprocess.run(["helm", "test", "hello", "--namespace", steersman_namespace], env=steersman_cluster.env, check=True)
