"""After a namespace is restored, the tools that managed it carry on, and a copy cannot act on the original.

The member is real, and has no agents. tests/e2e/test_backup_faults.py covers volumes and Compose.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from steersman import Client
from steersman.types import Job
from tests.integration.api.conftest import ControlPlane, control  # noqa: F401 - a fixture
from tests.interruptions import Result, Scenario, interrupt_each_step, run
from tests.kubectl import versions
from tests.patience import wait_until
from tests.restic import create_repository

Document = dict[str, Any]

DATABASE = "example.com/v1/Database"
CHART = """
apiVersion: v1
kind: ConfigMap
metadata: {name: chart, namespace: "{{ .Release.Namespace }}"}
data: {revision: "{{ .Release.Revision }}", "only-in-{{ .Release.Revision }}": "yes"}
---
{apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRole, metadata: {name: chart}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: chart, namespace: default}}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: hook
  namespace: "{{ .Release.Namespace }}"
  annotations: {helm.sh/hook: pre-delete}
"""
APPLICATION = """
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template: {metadata: {labels: {app: web}}, spec: {containers: [{name: c, image: "web:VERSION"}]}}
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db}
spec:
  selector: {matchLabels: {app: db}}
  template: {metadata: {labels: {app: db}}, spec: {containers: [{name: c, image: "db:VERSION"}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {type: NodePort, ports: [{port: 80}]}}
---
apiVersion: v1
kind: Pod
metadata: {name: pinned}
spec: {nodeName: node-1, terminationGracePeriodSeconds: 0, containers: [{name: c, image: web}]}
---
apiVersion: batch/v1
kind: Job
metadata: {name: migrate}
spec: {template: {spec: {restartPolicy: Never, containers: [{name: c, image: migrate}]}}}
"""
SETTINGS = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\ndata: "
DEFINITION = """
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: databases.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {kind: Database, plural: databases}
  versions:
  - name: v1
    served: true
    storage: true
    subresources: {status: {}}
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
"""


class Cluster:
    def __init__(self, plane: ControlPlane) -> None:
        self.directory = directory = plane.folder
        user = {"client-certificate": str(directory / "admin.crt"), "client-key": str(directory / "admin.key")}
        server = {"server": f"https://{plane.members[0].rest}", "certificate-authority": str(directory / "ca/ca.crt")}
        kubeconfig = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "test", "cluster": server}],
            "users": [{"name": "test", "user": user}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
            "current-context": "test",
        }
        (path := directory / "kubeconfig").write_text(json.dumps(kubeconfig))
        create_repository(directory / "repository", "secret")
        self.env = {"KUBECONFIG": str(path), "STEERSMAN_CONFIG": str(path), "HOME": str(directory)}
        self.env |= {"RESTIC_REPOSITORY": str(directory / "repository"), "RESTIC_PASSWORD": "secret"}
        self.client = Client.connect(path=path)

    def steer(self, command: str, status: int = 0) -> Result:
        result = run(command.split(), self.env)
        assert result.status == status, result.output
        return result

    def program(self, command: str, stdin: str = "") -> str:
        """Run kubectl or Helm. Without `helm` on the PATH, `steer package` finds one."""
        words = command.split()
        if words[0] == "kubectl":
            words[0] = versions.chosen("")[-1].path
        elif not shutil.which("helm"):
            words[:1] = [str(Path(sys.executable).with_name("steer")), "package"]
        result = subprocess.run(
            words, input=stdin, env=os.environ | self.env, capture_output=True, text=True, check=False
        )
        assert result.returncode == 0, result.stderr
        return result.stdout

    def names(self, kind: str, namespace: str = "") -> list[str]:
        return [document["metadata"]["name"] for document in self.client.list(kind, namespace).items]

    def create_namespace(self, name: str) -> None:
        self.client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
        wait_until(lambda: self.names("serviceaccounts", name), "the default account")

    def delete_namespace(self, name: str) -> None:
        for database in self.names(DATABASE, name):
            self.client.patch(DATABASE, database, {"metadata": {"finalizers": None}}, name)
        self.client.delete("namespaces", name)
        wait_until(lambda: name not in self.names("namespaces"), "the deletion")

    def reconcile(self, namespace: str) -> list[str]:
        """One round of a typical operator. Returns what it had to do."""
        database, actions = self.client.get(DATABASE, "main", namespace), []
        metadata = database["metadata"]
        if "finalizers" not in metadata:
            actions.append("add the finalizer")
            self.client.patch(DATABASE, "main", {"metadata": {"finalizers": ["example.com/drop"]}}, namespace)
        if database.get("status", {}).get("observedGeneration") != metadata["generation"]:
            actions.append("initialize")
            status = {"status": {"observedGeneration": metadata["generation"]}}
            self.client.patch(DATABASE, "main", status, namespace, subresource="status")
        owner = {"apiVersion": "example.com/v1", "kind": "Database", "name": "main", "uid": metadata["uid"]}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "main", "ownerReferences": [owner]}}
        before = self.client.list("secrets", namespace).items
        self.client.apply([secret], namespace=namespace, server_side=True, field_manager="operator", check=True)
        return actions + ["write the Secret"] * (self.client.list("secrets", namespace).items != before)

    def install_application(self, namespace: str) -> None:
        client = self.client
        self.create_namespace(namespace)
        for version in (1, 2):
            self.program(f"kubectl apply -n {namespace} -f -", APPLICATION.replace("VERSION", str(version)))
            for kind in ("replicasets", "controllerrevisions"):
                wait_until(lambda kind=kind, number=version: len(self.names(kind, namespace)) == number, kind)
        wait_until(lambda: client.list("pods", namespace, labels="job-name").items, "the Job's pod")
        (pod,) = client.list("pods", namespace, labels="job-name").items
        client.patch(
            "pods", pod["metadata"]["name"], {"status": {"phase": "Succeeded"}}, namespace, subresource="status"
        )
        wait_until(lambda: client.get(Job, "migrate", namespace).status.finished, "the Job")
        self.program(f"kubectl apply --server-side -n {namespace} -f -", SETTINGS + "{a: old, b: old}")
        client.patch("serviceaccounts", "default", {"imagePullSecrets": [{"name": "registry"}]}, namespace)
        client.create(
            {"apiVersion": "example.com/v1", "kind": "Database", "metadata": {"name": "main"}}, namespace=namespace
        )
        client.patch(DATABASE, "main", {"spec": {"size": 2}}, namespace)
        assert len(self.reconcile(namespace)) == 3


@pytest.fixture(scope="module")
def cluster(control: ControlPlane) -> Iterator[Cluster]:  # noqa: F811
    """The namespaces `shop` and `release` were backed up, deleted and restored."""
    cluster = Cluster(control)
    with cluster.client:
        cluster.client.apply(DEFINITION, check=True)
        cluster.client.create({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node-1"}})
        cluster.install_application("shop")
        (chart := cluster.directory / "chart").joinpath("templates").mkdir(parents=True)
        (chart / "Chart.yaml").write_text("apiVersion: v2\nname: app\nversion: 0.1.0\n")
        (chart / "templates/all.yaml").write_text(CHART)
        cluster.program(f"helm install app {chart} -n release --create-namespace")
        cluster.steer("backup create")
        for namespace in ("shop", "release"):
            cluster.delete_namespace(namespace)
            cluster.steer(f"backup restore -n {namespace}")
        yield cluster


def test_helm_upgrades_a_restored_release_and_a_later_restore_leaves_its_history_alone(cluster: Cluster) -> None:
    cluster.program(f"helm upgrade app {cluster.directory}/chart -n release")
    assert cluster.client.get("configmaps", "chart", "release")["data"] == {"revision": "2", "only-in-2": "yes"}
    cluster.client.delete("secrets", "sh.helm.release.v1.app.v1", "release")
    assert " restored" not in cluster.steer("backup restore -n release").output


def test_uninstalling_a_copy_spares_the_original_and_what_it_has_outside_its_namespace(cluster: Cluster) -> None:
    cluster.steer("backup restore -n release --into copy")
    cluster.program("helm uninstall app -n copy")
    assert cluster.names("configmaps", "release") == ["chart", "kube-root-ca.crt"]
    assert {"chart", "hook"} & set(cluster.names("configmaps", "copy")) == {"hook"}
    assert "chart" in cluster.names("configmaps", "default")
    assert "chart" in cluster.names("clusterroles")


def test_kubectl_apply_changes_nothing_and_repeats_no_job(cluster: Cluster) -> None:
    output = cluster.program("kubectl apply -n shop -f -", APPLICATION.replace("VERSION", "2"))
    assert output.count(" unchanged") == 5, output
    job = cluster.client.get(Job, "migrate", "shop")
    assert (job.status.finished, job.spec.suspend) == (True, False)
    assert not cluster.client.list("pods", "shop", labels="job-name").items


@pytest.mark.parametrize("workload", ["deployment/web", "statefulset/db"])
def test_a_rollout_can_be_undone(cluster: Cluster, workload: str) -> None:
    get_image = f"kubectl get -n shop {workload} -o jsonpath={{.spec.template.spec.containers[0].image}}"
    assert cluster.program(get_image).endswith(":2")
    try:
        cluster.program(f"kubectl rollout undo -n shop {workload}")
        assert cluster.program(get_image).endswith(":1")
    finally:
        cluster.program("kubectl apply -n shop -f -", APPLICATION.replace("VERSION", "2"))


def test_server_side_apply_changes_and_removes_its_fields(cluster: Cluster) -> None:
    cluster.program("kubectl apply --server-side -n shop -f -", SETTINGS + "{a: new}")
    assert cluster.client.get("configmaps", "settings", "shop")["data"] == {"a": "new"}


def test_an_operator_has_nothing_to_do(cluster: Cluster) -> None:
    assert cluster.reconcile("shop") == []


def test_the_default_account_keeps_its_settings(cluster: Cluster) -> None:
    assert cluster.client.get("serviceaccounts", "default", "shop")["imagePullSecrets"] == [{"name": "registry"}]


@pytest.mark.parametrize("secret_exists", [False, True])
def test_a_repeated_restore_adds_owners_to_its_own_objects_only(cluster: Cluster, secret_exists: bool) -> None:
    cluster.create_namespace(name := f"quota-{secret_exists:d}")
    cluster.steer(f"create quota none -n {name} --hard=count/databases.example.com=0")
    wait_until(lambda: cluster.client.get("resourcequotas", "none", name).get("status", {}).get("used"), "the quota")
    if secret_exists:
        cluster.steer(f"create secret generic main -n {name} --from-literal=mine=yes")
    cluster.steer(f"backup restore -n shop --into {name}", status=1)
    cluster.client.delete("resourcequotas", "none", name)
    cluster.steer(f"backup restore -n shop --into {name}")
    assert ("ownerReferences" in cluster.client.get("secrets", "main", name)["metadata"]) != secret_exists


def test_an_interrupted_restore_can_be_repeated(cluster: Cluster) -> None:
    def summary(document: Document) -> object:
        metadata = document["metadata"]
        return (
            metadata["name"],
            metadata.get("finalizers"),
            [owner["name"] for owner in metadata.get("ownerReferences", ())],
            sorted({entry["manager"] for entry in metadata.get("managedFields", ()) if "subresource" not in entry}),
            document.get("imagePullSecrets"),
            document.get("spec", {}).get("suspend"),
            document.get("status") if document["kind"] in ("Database", "Job") else None,
        )

    def state() -> object:
        assert not cluster.client.list("pods", "shop", labels="job-name").items
        kinds = ("secrets", "serviceaccounts", "services", "jobs", "statefulsets", DATABASE)
        return [summary(document) for kind in kinds for document in cluster.client.list(kind, "shop").items]

    @contextmanager
    def prepare() -> Iterator[Scenario]:
        cluster.delete_namespace("shop")
        yield Scenario(["backup", "restore", "-n", "shop"], state, env=cluster.env)

    assert interrupt_each_step(prepare, sample=1)
