"""Runs each command that changes objects, undoes it, and compares the cluster with its state before.

The commands run in this process, with their real transport, against a member with simulated nodes.
"""

from __future__ import annotations

import json
import shlex
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace

import grpc
import pytest
from grpc.aio import Metadata

from steersman.document import Document
from steersman.testing import Cluster, local_cluster
from steersman.transport import GrpcTransport
from steersman.v1 import objects_pb2 as pb
from steersman_cli import main
from steersman_common.wellknown import DEPLOYMENT_REVISION
from tests.support.patience import wait_until

Steer = Callable[[str], str]

KINDS = (
    "namespaces",
    "nodes",
    "deployments",
    "statefulsets",
    "jobs",
    "cronjobs",
    "services",
    "ingresses",
    "networkpolicies",
    "horizontalpodautoscalers",
    "configmaps",
    "secrets",
    "serviceaccounts",
    "roles",
    "rolebindings",
    "persistentvolumeclaims",
    "leases",
)
CLUSTER_NAMESPACES = ("kube-system", "kube-node-lease", "kube-public")
PROJECT = """
name: shop
services:
  web: {image: "web:${VERSION:-1}", restart: always, environment: {MODE: "${MODE:-plain}"}}
  worker: {image: "worker:${VERSION:-1}", restart: always, configs: [settings]}
  cache: {image: "cache:1", restart: always}
configs:
  settings: {content: "mode=${MODE:-plain}"}
"""
UP = "compose up --detach"
UP_CHANGED = "compose --env-file changed.env up --detach"


def deployment(name: str, version: int) -> Document:
    labels = {"app": name}
    containers = [{"name": "app", "image": f"{name}:{version}"}]
    template = {"metadata": {"labels": labels}, "spec": {"containers": containers}}
    spec = {"replicas": 2, "selector": {"matchLabels": labels}, "template": template}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name, "labels": labels}, "spec": spec}


def application(version: int, *names: str) -> str:
    settings = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}, "data": {"v": str(version)}}
    items = [settings, *(deployment(name, version) for name in names)]
    return json.dumps({"apiVersion": "v1", "kind": "List", "items": items})


def state_of(cluster: Cluster) -> Document:
    """Return what users have declared, and the number of pods for each namespace, image and phase."""
    state: Document = {}
    for kind in KINDS:
        for document in cluster.client.list(kind, ""):
            metadata = document.pop("metadata")
            if metadata.get("namespace") in CLUSTER_NAMESPACES:
                continue
            document.pop("status", None)
            for taint in document.get("spec", {}).get("taints", ()):
                taint.pop("timeAdded", None)
            annotations = metadata.get("annotations", {})
            annotations.pop(DEPLOYMENT_REVISION, None)  # an undo is a new revision
            document["metadata"] = [metadata.get("labels", {}), annotations, "deletionTimestamp" in metadata]
            state[f"{kind}/{metadata.get('namespace', '')}/{metadata['name']}"] = document
    pods = cluster.client.list("pods", "")
    state["pods"] = Counter(
        (pod["metadata"]["namespace"], pod["spec"]["containers"][0]["image"], pod["status"]["phase"]) for pod in pods
    )
    return state


def is_settled(cluster: Cluster) -> bool:
    for workload in cluster.client.list("deployments", ""):
        status = workload["status"]
        counts = {status.get(field, 0) for field in ("replicas", "updatedReplicas", "readyReplicas")}
        if status.get("observedGeneration") != workload["metadata"]["generation"]:
            return False
        if counts != {workload["spec"]["replicas"]}:
            return False
    for pod in cluster.client.list("pods", ""):
        is_starting = pod["status"]["phase"] == "Pending" and "nodeSelector" not in pod["spec"]
        if is_starting or "deletionTimestamp" in pod["metadata"]:
            return False
    return all(namespace["status"]["phase"] == "Active" for namespace in cluster.client.list("namespaces"))


def settled_state(cluster: Cluster) -> Document:
    wait_until(lambda: is_settled(cluster), "the workloads settle")
    return state_of(cluster)


@pytest.fixture(scope="module")
def started() -> Iterator[Cluster]:
    with local_cluster(nodes=2) as cluster:
        yield cluster


@pytest.fixture
def steer(
    cluster: Cluster, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> Steer:
    def run(line: str) -> str:
        status = main.run(["--config", str(cluster.kubeconfig), *shlex.split(line)])
        output = capsys.readouterr()
        assert status == 0, f"steer {line}: {output.out}{output.err}"
        return output.out

    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("STEERSMAN_CONFIG", str(tmp_path / "config"))
    monkeypatch.setenv("KUBE_EDITOR", "sed -i -E 's/(web|api):1/other:2/g'")
    Path("one.json").write_text(application(1, "web", "api"))
    Path("two.json").write_text(application(2, "web", "api"))
    Path("more.json").write_text(application(2, "web", "api", "new"))
    Path("compose.yaml").write_text(PROJECT)
    Path("changed.env").write_text("VERSION=2\nMODE=turbo\n")
    return run


def latest_changes(cluster: Cluster, after: int) -> list[int]:
    return [change.revision for change in cluster.client.changes(namespace="") if change.revision > after]


def assert_undo_restores(cluster: Cluster, steer: Steer, preparations: list[str], command: str) -> None:
    for preparation in preparations:
        steer(preparation)
        settled_state(cluster)
    before = settled_state(cluster)
    start = cluster.client.moment().revision
    steer(command)
    settled_state(cluster)
    changes = latest_changes(cluster, start)
    steer(f"undo {changes[0]} --yes")
    assert settled_state(cluster) == before
    assert len(changes) == 1


UNSCHEDULABLE = """--overrides '{"spec": {"nodeSelector": {"no": "node"}}}'"""


@pytest.mark.release
@pytest.mark.parametrize(
    ("preparations", "command"),
    [
        ([], "apply -f more.json"),
        (["scale deployment web --replicas 5"], "apply -f two.json"),
        ([], "apply --server-side --force-conflicts -f more.json"),
        ([], "apply set-last-applied -f two.json"),
        ([], "apply edit-last-applied deployment web api"),
        ([], "edit deployment web api"),
        ([], "replace -f two.json"),
        ([], "replace --force -f two.json"),
        ([], "delete -f one.json"),
        ([], "delete deployments --all"),
        (["run a --image a", "run b --image b"], "delete pod a b"),
        (["run a --image a", "run b --image b"], "delete pod a b --force --grace-period 0"),
        ([f"run a --image a {UNSCHEDULABLE}", f"run b --image b {UNSCHEDULABLE}"], "delete pod a b"),
        (["create namespace a", "-n a apply -f one.json", "create namespace b"], "delete namespace a b"),
        (["delete -f one.json"], "create -f one.json"),
        ([], "create secret generic login --from-literal a=b"),
        ([], "run a --image a --port 80 --expose"),
        ([], "expose deployment web api --port 80"),
        ([], "autoscale deployment web --min 2 --max 3"),
        ([], "label deployments --all team=a"),
        ([], "annotate deployments --all note=a"),
        ([], """patch deployment web -p '{"spec": {"replicas": 1}}'"""),
        ([], "scale deployment web api --replicas 0"),
        ([], "set image deployments --all app=other:1"),
        ([], "set env deployments --all DEBUG=1"),
        ([], "set resources deployments --all --limits memory=1Gi"),
        ([], "rollout restart deployment web api"),
        ([], "rollout pause deployment web api"),
        (["apply -f two.json"], "rollout undo deployment web api"),
        ([], "cordon node-1 node-2"),
        (["cordon node-1 node-2"], "uncordon node-1 node-2"),
        ([], "taint nodes --all a=b:NoSchedule"),
        ([], "drain node-1"),
        (
            ["cordon node-2", "run a --image a", "run b --image b", "uncordon node-2", "cordon node-1"],
            "drain node-1 --force",
        ),
        ([], "user add bob --role view --namespace default --file bob.yaml"),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_undo_restores_the_state_before_a_command(
    cluster: Cluster, steer: Steer, preparations: list[str], command: str
) -> None:
    assert_undo_restores(cluster, steer, ["apply -f one.json", *preparations], command)


def lose_first_reply(monkeypatch: pytest.MonkeyPatch, method: str) -> list[object]:
    """Break the connection once a call of an `Objects` method has been performed. The list gets the lost reply."""
    lost: list[object] = []
    make_stub = GrpcTransport._stub

    def stub(transport: GrpcTransport, member: str, service: str) -> object:
        real = make_stub(transport, member, service)

        async def call(request: object, **options: object) -> object:
            lost.append(await getattr(real, method)(request, **options))
            raise grpc.aio.AioRpcError(grpc.StatusCode.UNAVAILABLE, Metadata(), Metadata(), "Socket closed")

        return real if lost or service != "Objects" else SimpleNamespace(**vars(real) | {method: call})

    monkeypatch.setattr(GrpcTransport, "_stub", stub)
    return lost


def repeat_first_write(monkeypatch: pytest.MonkeyPatch, method: str) -> list[object]:
    """Answer as a follower does that has lost the leader's reply. The list gets the lost reply."""
    lost: list[object] = []
    make_stub = GrpcTransport._stub

    def stub(transport: GrpcTransport, member: str, service: str) -> object:
        real = make_stub(transport, member, service)

        async def call(request: object, **options: object) -> object:
            lost.append(await getattr(real, method)(request, **options))
            if method == "Sequence":
                *earlier, _ = lost[0].results
                write = request.writes[len(earlier)]
                again = pb.WriteResponse(outcome=pb.WriteResponse.DELETED)
                if write.HasField("apply"):
                    again = await real.Apply(write.apply, **options)
                again.repeated = True
                return pb.SequenceResponse(results=[*earlier, pb.BatchResponse.Result(response=again)])
            answer = await getattr(real, method)(request, **options)
            answer.repeated = True
            return answer

        return real if lost or service != "Objects" else SimpleNamespace(**vars(real) | {method: call})

    monkeypatch.setattr(GrpcTransport, "_stub", stub)
    return lost


@pytest.mark.release
@pytest.mark.parametrize("lose", [lose_first_reply, repeat_first_write])
@pytest.mark.parametrize(
    ("method", "command"),
    [
        ("Sequence", "apply -f two.json"),
        ("Patch", "scale deployment web api --replicas 1"),
        ("Sequence", "delete deployment web api --ignore-not-found"),
    ],
)
def test_a_command_is_one_change_if_its_first_write_is_repeated(
    cluster: Cluster, steer: Steer, monkeypatch: pytest.MonkeyPatch, method: str, command: str, lose
) -> None:
    steer("apply -f one.json")
    lost = lose(monkeypatch, method)
    assert_undo_restores(cluster, steer, [], command)
    assert lost


@pytest.mark.release
@pytest.mark.parametrize(
    ("preparations", "command"),
    [
        ([UP], "compose stop"),
        ([UP], "compose restart"),
        ([UP], "compose down"),
        ([UP], "compose down web worker"),
        ([UP], UP_CHANGED),
        ([UP], f"{UP_CHANGED} web"),
        ([UP, UP_CHANGED], "compose rollback"),
        ([UP], f"{UP} --force-recreate"),
        ([UP, "compose stop"], "compose start"),
        ([], UP),
    ],
    ids=lambda value: value if isinstance(value, str) else "",
)
def test_undo_restores_a_project_of_several_services(
    cluster: Cluster, steer: Steer, preparations: list[str], command: str
) -> None:
    assert_undo_restores(cluster, steer, preparations, command)


@pytest.mark.release
def test_a_release_can_be_repeated_after_its_undo(cluster: Cluster, steer: Steer) -> None:
    steer(UP)
    steer(UP_CHANGED)
    released = settled_state(cluster)["pods"]
    steer("-n shop undo deployment/web --yes")
    assert settled_state(cluster)["pods"] != released
    steer(UP_CHANGED)
    assert settled_state(cluster)["pods"] == released
