"""After a namespace is restored, the tools that managed it carry on, and a copy cannot act on the original.

The member is real, and has no agents. tests/e2e/backups/test_backup_faults.py covers volumes and Compose.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from steersman.document import Document
from steersman.types import Job
from steersman_storage.backup.restoring.writer import ObjectWriter
from tests.integration.api.conftest import ControlPlane, control  # noqa: F401 - a fixture
from tests.integration.backup.cluster import APPLICATION, DATABASE, DEFINITION, SETTINGS, BackupCluster
from tests.interruptions import Scenario, interrupt_each_step
from tests.support.patience import wait_until
from tests.support.restic import create_repository

pytestmark = pytest.mark.release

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


@pytest.fixture(scope="module")
def cluster(control: ControlPlane) -> Iterator[BackupCluster]:  # noqa: F811
    """The namespaces `shop` and `release` were backed up, deleted and restored."""
    cluster = BackupCluster(control)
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


def test_helm_upgrades_a_restored_release_and_a_later_restore_leaves_its_history_alone(cluster: BackupCluster) -> None:
    cluster.program(f"helm upgrade app {cluster.directory}/chart -n release")
    assert cluster.client.get("configmaps", "chart", "release")["data"] == {"revision": "2", "only-in-2": "yes"}
    cluster.client.delete("secrets", "sh.helm.release.v1.app.v1", "release")
    assert " restored" not in cluster.steer("backup restore -n release").output


def test_uninstalling_a_copy_spares_the_original_and_what_it_has_outside_its_namespace(cluster: BackupCluster) -> None:
    cluster.steer("backup restore -n release --into copy")
    cluster.program("helm uninstall app -n copy")
    assert cluster.names("configmaps", "release") == ["chart", "kube-root-ca.crt"]
    assert {"chart", "hook"} & set(cluster.names("configmaps", "copy")) == {"hook"}
    assert "chart" in cluster.names("configmaps", "default")
    assert "chart" in cluster.names("clusterroles")


def test_kubectl_apply_changes_nothing_and_repeats_no_job(cluster: BackupCluster) -> None:
    output = cluster.program("kubectl apply -n shop -f -", APPLICATION.replace("VERSION", "2"))
    assert output.count(" unchanged") == 5, output
    job = cluster.client.get(Job, "migrate", "shop")
    assert (job.status.finished, job.spec.suspend) == (True, False)
    assert not cluster.client.list("pods", "shop", labels="job-name").items


@pytest.mark.parametrize("workload", ["deployment/web", "statefulset/db"])
def test_a_rollout_can_be_undone(cluster: BackupCluster, workload: str) -> None:
    get_image = f"kubectl get -n shop {workload} -o jsonpath={{.spec.template.spec.containers[0].image}}"
    assert cluster.program(get_image).endswith(":2")
    try:
        cluster.program(f"kubectl rollout undo -n shop {workload}")
        assert cluster.program(get_image).endswith(":1")
    finally:
        cluster.program("kubectl apply -n shop -f -", APPLICATION.replace("VERSION", "2"))


def test_server_side_apply_changes_and_removes_its_fields(cluster: BackupCluster) -> None:
    cluster.program("kubectl apply --server-side -n shop -f -", SETTINGS + "{a: new}")
    assert cluster.client.get("configmaps", "settings", "shop")["data"] == {"a": "new"}


def test_an_operator_has_nothing_to_do(cluster: BackupCluster) -> None:
    assert cluster.reconcile("shop") == []


def test_the_default_account_keeps_its_settings(cluster: BackupCluster) -> None:
    assert cluster.client.get("serviceaccounts", "default", "shop")["imagePullSecrets"] == [{"name": "registry"}]


@pytest.mark.parametrize("secret_exists", [False, True])
def test_a_repeated_restore_adds_owners_to_its_own_objects_only(cluster: BackupCluster, secret_exists: bool) -> None:
    cluster.create_namespace(name := f"quota-{secret_exists:d}")
    cluster.steer(f"create quota none -n {name} --hard=count/databases.example.com=0")
    wait_until(lambda: cluster.client.get("resourcequotas", "none", name).get("status", {}).get("used"), "the quota")
    if secret_exists:
        cluster.steer(f"create secret generic main -n {name} --from-literal=mine=yes")
    cluster.steer(f"backup restore -n shop --into {name}", status=1)
    cluster.client.delete("resourcequotas", "none", name)
    cluster.steer(f"backup restore -n shop --into {name}")
    assert ("ownerReferences" in cluster.client.get("secrets", "main", name)["metadata"]) != secret_exists


def test_an_interrupted_restore_can_be_repeated(cluster: BackupCluster) -> None:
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


@pytest.mark.parametrize("verb", ["patch", "apply"])
def test_an_empty_object_gets_its_owner_although_a_controller_fills_it_first(cluster, verb):
    """The second pass has a writer of its own, as in a repeated restore."""
    owner = cluster.client.get("namespaces", "default")
    reference = {"apiVersion": "v1", "kind": "Namespace", "name": "default", "uid": owner["metadata"]["uid"]}
    metadata = {"name": verb, "namespace": "default", "uid": "saved", "ownerReferences": [reference]}
    saved = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}

    cluster.client.call(lambda client: ObjectWriter(client, pytest.fail).create(saved))
    if verb == "patch":
        cluster.client.patch("configmaps", verb, {"data": {"a": "b"}}, "default")
    else:
        cluster.program("kubectl apply --server-side -n default -f -", SETTINGS.replace("settings", verb) + "{a: b}")
    cluster.client.call(lambda client: ObjectWriter(client, pytest.fail).finish(saved, {reference["uid"]: owner}))
    restored = cluster.client.get("configmaps", verb, "default")
    assert (restored["data"], restored["metadata"].get("ownerReferences")) == ({"a": "b"}, [reference])
    assert not restored["metadata"].get("annotations")


@pytest.mark.parametrize("change", [{"data": {"a": "b"}}, {"metadata": {}}])
def test_an_empty_object_of_the_user_gets_no_owners(cluster, change, tmp_path):
    create_repository(
        repository := tmp_path / "repository", "secret"
    )  # the other tests restore the shared one's latest
    cluster.create_namespace(namespace := f"untracked-{min(change)}")

    def create(name, **metadata):
        metadata |= {"name": name, "namespace": namespace}
        return cluster.client.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})

    owner = {"apiVersion": "v1", "kind": "ConfigMap", "name": "owner", "uid": create("owner")["metadata"]["uid"]}
    for name in ("ours", "theirs"):
        create(name, ownerReferences=[owner])
    cluster.steer(f"backup create --repo {repository}")
    for name in ("ours", "theirs"):
        cluster.client.delete("configmaps", name, namespace)
    create("theirs")  # an object that is created empty stays without managers
    cluster.client.patch("configmaps", "theirs", change, namespace)
    cluster.steer(f"backup restore -n {namespace} --repo {repository}")
    ours = cluster.client.get("configmaps", "ours", namespace)["metadata"]
    assert ours["ownerReferences"] == [owner]
    assert "annotations" not in ours
    assert "ownerReferences" not in cluster.client.get("configmaps", "theirs", namespace)["metadata"]
