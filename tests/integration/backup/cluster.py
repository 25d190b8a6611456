"""A real member without agents, and an application to back up or migrate."""

from __future__ import annotations

import os
import shutil
import subprocess
import sys
from pathlib import Path

from steersman import Client
from steersman.types import Job
from tests.integration.api.conftest import ControlPlane
from tests.interruptions import Result, run
from tests.peers.kubectl import versions
from tests.support.kubeconfig import write_kubeconfig
from tests.support.patience import wait_until
from tests.support.restic import create_repository

DATABASE = "example.com/v1/Database"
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


class BackupCluster:
    def __init__(self, plane: ControlPlane) -> None:
        self.directory = directory = plane.folder
        write_kubeconfig(path := directory / "kubeconfig", f"https://{plane.members[0].rest}", directory)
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
            words[0] = versions.newest().path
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
