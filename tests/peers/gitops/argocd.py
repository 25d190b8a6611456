"""Argo CD's servers as plain processes, and a Git repository for them.

conda-forge's `argocd` contains the servers, but not the install manifest. The definitions here accept any object.
"""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path

import yaml

from steersman.document import Document
from tests.check.machine import ENDS_WITH_PARENT
from tests.differential.engine.client import Cluster
from tests.peers.gitops.manifests import DEFINITIONS, definition
from tests.support.patience import wait_until

ARGO = "/apis/argoproj.io/v1alpha1/namespaces/argocd"
REDIS = "--redis=127.0.0.1:6379"
CLUSTER_NAME = "steersman"


class Repository:
    """A local Git repository with one directory for each application."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        directory.mkdir()
        self._git("init", "--initial-branch=main")

    def commit(self, application: str, files: dict[str, Document | str]) -> str:
        """Replace an application's files, and return the commit."""
        self._git("rm", "-r", "--ignore-unmatch", application)
        for name, content in files.items():
            path = self.directory / application / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(content if isinstance(content, str) else yaml.safe_dump(content))
        self._git("add", ".")
        self._git("-c", "user.name=Tester", "-c", "user.email=tester@example.com", "commit", "--message=Change")
        return self._git("rev-parse", "HEAD")

    def _git(self, *arguments: str) -> str:
        done = subprocess.run(["git", *arguments], cwd=self.directory, capture_output=True, text=True, check=True)
        return done.stdout.strip()


class ArgoCD:
    """Deploys each application into the namespace of the same name, with pruning and self-healing."""

    def __init__(self, api: Cluster, directory: Path) -> None:
        self._api = api
        self._directory = directory
        self._repository = Repository(directory / "repository")

    def deploy(self, name: str, files: dict[str, Document | str], *sync_options: str) -> None:
        """Commit an application's files, and wait until that commit is synced and healthy."""
        commit = self._repository.commit(name, files)
        application = {
            "apiVersion": "argoproj.io/v1alpha1",
            "kind": "Application",
            "metadata": {"name": name, "annotations": {"argocd.argoproj.io/refresh": "normal"}},
            "spec": {
                "project": "default",
                "source": {"repoURL": self._repository.directory.as_uri(), "path": name, "targetRevision": commit},
                "destination": {"name": CLUSTER_NAME, "namespace": name},
                "syncPolicy": {"automated": {"prune": True, "selfHeal": True}, "syncOptions": sync_options},
            },
        }
        if not self._api.merge(f"{ARGO}/applications/{name}", application).ok:
            _create(self._api, f"{ARGO}/applications", application)
        wait_until(lambda: self._state(name) == (commit, "Synced", "Healthy", "Succeeded"), lambda: self._report(name))

    def _status(self, name: str) -> Document:
        return self._api.get(f"{ARGO}/applications/{name}").body.get("status", {})

    def _state(self, name: str) -> tuple[str | None, ...]:
        status = self._status(name)
        sync = status.get("sync", {})
        phase = status.get("operationState", {}).get("phase")
        return sync.get("revision"), sync.get("status"), status.get("health", {}).get("status"), phase

    def _report(self, name: str) -> str:
        return f"{yaml.safe_dump(self._status(name))}\nThe logs are in {self._directory}"


@contextmanager
def running(api: Cluster, directory: Path, namespaces: Sequence[str]) -> Iterator[ArgoCD]:
    """Run Argo CD. It listens on fixed ports, so call this in a closed network.

    It watches each kind once in each of `namespaces`.
    """
    _install(api, namespaces)
    environment = {
        "PATH": os.environ["PATH"],
        "HOME": str(directory),
        "TMPDIR": str(directory),
        "ARGOCD_ASK_PASS_SOCK": str(directory / "askpass"),
        "ARGOCD_GPG_ENABLED": "false",
    }
    commands = {
        "redis": ["redis-server", "--bind", "127.0.0.1", "--port", "6379", "--save", ""],
        "argocd-repo-server": ["argocd", REDIS, "--address=127.0.0.1", "--port=8081", "--disable-tls"],
        "argocd-application-controller": [
            "argocd",
            REDIS,
            f"--kubeconfig={api.kubeconfig}",
            "--namespace=argocd",
            "--repo-server=127.0.0.1:8081",
            "--repo-server-plaintext",
        ],
    }
    with ExitStack() as stack:
        for name, command in commands.items():
            log = stack.enter_context((directory / f"{name}.log").open("w"))
            process = subprocess.Popen(
                [*ENDS_WITH_PARENT, *command],
                env=environment | {"ARGOCD_BINARY_NAME": name},
                cwd=directory,
                stdout=log,
                stderr=log,
            )
            stack.enter_context(process)
            stack.callback(process.kill)
        yield ArgoCD(api, directory)


def _install(api: Cluster, namespaces: Sequence[str]) -> None:
    """Create the objects that the controller needs: its definitions, its settings, a cluster and a project."""
    for namespace in ("argocd", *namespaces):
        api.create_namespace(namespace)
    for kind in ("Application", "AppProject"):
        _create(api, DEFINITIONS, definition("argoproj.io", "v1alpha1", kind))
    core = "/api/v1/namespaces/argocd"
    labels = {"app.kubernetes.io/part-of": "argocd"}
    settings = {"cluster.inClusterEnabled": "false"}
    _create(api, f"{core}/configmaps", {"metadata": {"name": "argocd-cm", "labels": labels}, "data": settings})
    key = {"server.secretkey": "for tests"}
    _create(api, f"{core}/secrets", {"metadata": {"name": "argocd-secret", "labels": labels}, "stringData": key})
    _create(api, f"{core}/secrets", _cluster_secret(api.kubeconfig, namespaces))
    project = {
        "apiVersion": "argoproj.io/v1alpha1",
        "kind": "AppProject",
        "metadata": {"name": "default"},
        "spec": {
            "sourceRepos": ["*"],
            "destinations": [{"server": "*", "namespace": "*"}],
            "clusterResourceWhitelist": [{"group": "*", "kind": "*"}],
        },
    }
    wait_until(lambda: api.request("POST", f"{ARGO}/appprojects", project).ok, "AppProjects are served")


def _cluster_secret(kubeconfig: Path, namespaces: Sequence[str]) -> Document:
    config = yaml.safe_load(kubeconfig.read_text())
    cluster = config["clusters"][0]["cluster"]
    user = config["users"][0]["user"]
    tls = {
        "caData": cluster["certificate-authority-data"],
        "certData": user["client-certificate-data"],
        "keyData": user["client-key-data"],
    }
    return {
        "metadata": {"name": CLUSTER_NAME, "labels": {"argocd.argoproj.io/secret-type": "cluster"}},
        "stringData": {
            "name": CLUSTER_NAME,
            "server": cluster["server"],
            "namespaces": ",".join(namespaces),
            "clusterResources": "true",
            "config": json.dumps({"tlsClientConfig": tls}),
        },
    }


def _create(api: Cluster, path: str, document: Document) -> None:
    response = api.request("POST", path, document)
    assert response.ok, response.body
