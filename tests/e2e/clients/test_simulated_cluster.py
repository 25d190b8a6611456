"""The same programs get the same results and exceptions from `simulated_cluster` and a lab, blocking and async."""

from __future__ import annotations

import asyncio
import inspect
import re
import subprocess
import threading
from contextlib import contextmanager

import pytest

from steersman import ApiError, AsyncClient, Cache, Client
from steersman.clock import SystemClock
from steersman.controller import Context, controller
from steersman.controller._process import serve
from steersman.models import ConfigMap, Deployment, Model, ObjectMeta, Pod, Resource, Service, field
from steersman.testing import simulated_cluster
from tests.e2e.raised import BUSYBOX
from tests.support.patience import PATIENCE_S

pytestmark = pytest.mark.release


class Door(Resource, api_version="parity.example.com/v1"):
    class Status(Model):
        reason: str = field()

    port: int
    status: Status = field()


@controller("doors", Door, owns=[Service])
def doors(door: Door, context: Context) -> None:
    spec = {"ports": [{"name": "http", "port": door.port}]}
    context.apply(Service.from_dict({"metadata": {"name": door.name}, "spec": spec}))
    context.set_condition("Ready", True, "Open")


@doors.on_error
def explain(door: Door, context: Context, error: Exception) -> None:
    door.status.reason = getattr(error, "reason", "")


class Awaiting:
    """Runs the calls of an AsyncClient in an event loop of the test, as an async test would."""

    def __init__(self, client, runner):
        vars(self).update(client=client, runner=runner)

    def __setattr__(self, name, value):
        setattr(self.client, name, value)

    def __getattr__(self, name):
        value = getattr(self.client, name)
        if inspect.iscoroutinefunction(value):
            return lambda *args, **options: self.runner.run(value(*args, **options))
        return value

    def call(self, work):
        return self.runner.run(work(self.client))

    def watch(self, *args, **options):
        events = self.client.watch(*args, **options)
        while True:
            yield self.runner.run(anext(events))


@contextmanager
def running_controller(client):
    client.apply(Door.crd(), check=True)
    stop = asyncio.Event()

    async def set_stop(_):
        stop.set()

    thread = threading.Thread(target=client.call, args=[lambda inner: serve(doors, inner, SystemClock(), stop)])
    thread.start()
    try:
        yield
    finally:
        client.call(set_stop)
        thread.join()
        client.delete("crd", "doors.parity.example.com", wait=True)


@pytest.fixture(scope="module")
def clients(lab):
    runner = asyncio.Runner(loop_factory=asyncio.new_event_loop)  # never closed: gRPC may still notify the loop
    with (
        Client.connect(path=lab.config) as real,
        running_controller(real),
        simulated_cluster(controllers=[doors]) as embedded,
        simulated_cluster() as separate,
    ):
        clients = {
            "lab": real,
            "lab, async": Awaiting(AsyncClient.connect(path=lab.config), runner),
            "simulated": embedded.client,
            "simulated, async": Awaiting(embedded.async_client, runner),
            "without controllers": separate.client,
        }
        for client in clients.values():
            created = client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"generateName": "parity-"}})
            client.namespace = created["metadata"]["name"]
        yield clients
        for client in clients.values():
            client.delete("namespaces", client.namespace)
        clients["lab, async"].close()
        embedded.errors.clear()


def failure(call, *args, **options):
    with pytest.raises((ApiError, TimeoutError)) as raised:
        call(*args, **options)
    return raised.type, getattr(raised.value, "reason", ""), re.sub(r"parity-\w+", "NAMESPACE", str(raised.value))


def config_map(name, **metadata):
    return ConfigMap(metadata=ObjectMeta(name=name, **metadata), data={"a": "b"})


def pod_spec(**container):
    containers = [{"name": "c", "image": BUSYBOX, "command": ["sleep", "600"], **container}]
    return {"terminationGracePeriodSeconds": 0, "nodeSelector": {"kubernetes.io/os": "linux"}, "containers": containers}


def initial_objects(client):
    yield client.wait("sa", "default", bool, timeout=PATIENCE_S)["kind"]
    yield client.wait(ConfigMap, "kube-root-ca.crt", bool, timeout=PATIENCE_S).data["ca.crt"][:27]
    yield client.get("clusterroles", "system:aggregate-to-view")["rules"]
    yield bool(client.get("clusterroles", "view")["rules"])
    yield client.get("storageclasses", "local")["provisioner"]
    yield client.get("priorityclasses", "system-node-critical")["value"]
    yield client.get(Service, "kubernetes", "default").spec.ports
    yield list(client.list("httproutes", None))
    spec = {"resourceAttributes": {"verb": "get", "resource": "pods"}, "user": "nobody"}
    yield client.create({"apiVersion": "authorization.k8s.io/v1", "kind": "SubjectAccessReview", "spec": spec})[
        "status"
    ]


def rejected_requests(client):
    first = client.create(config_map("taken"))
    client.patch(ConfigMap, "taken", {"data": {"a": "c"}})
    yield failure(client.create, config_map("taken"))
    yield failure(client.update, first)
    yield failure(client.apply, config_map("taken"), server_side=True, check=True)
    yield failure(client.create, config_map("Not a name"))
    yield failure(client.create, config_map("a", namespace="missing"))
    yield failure(client.create, {"apiVersion": "a.io/v1", "kind": "Missing", "metadata": {"name": "a"}})
    yield failure(client.create, {"metadata": {"name": "a"}})
    yield failure(client.patch, ConfigMap, "taken", {"unknown": 1})
    yield failure(
        client.create, Pod.from_dict({"metadata": {"name": "a"}, "spec": pod_spec() | {"serviceAccountName": "a"}})
    )
    yield failure(client.get, Pod, "missing")
    yield failure(client.delete, "missing", "a")
    yield failure(client.list, Pod, labels="a in")
    yield failure(list, client.watch("missing"))
    yield [
        str(result.error) for result in client.batch([client.delete_request(kind, "a") for kind in ("po", "missing")])
    ]


def timeouts(client):
    client.create(config_map("held", finalizers=["example.com/hold"]))
    yield failure(client.wait, Pod, "missing", "Ready", timeout=0.2)
    yield failure(list, client.watch("limitranges", client.namespace, timeout=0.2))
    yield client.delete(ConfigMap, "held").outcome
    yield failure(client.wait_for_deletion, ConfigMap, "held", timeout=0.2)[0]
    client.patch(ConfigMap, "held", {"metadata": {"finalizers": None}})
    yield client.wait_for_deletion(ConfigMap, "held", timeout=PATIENCE_S)


def caches(client):
    async def follow(inner):
        async with Cache(inner, ConfigMap, namespace=inner.namespace, labels="cached") as cache:
            created = await inner.create(config_map("cached", labels={"cached": ""}))
            await cache.reached(int(created.metadata.resource_version), timeout=PATIENCE_S)
            return [obj.name for obj in cache.list()]

    yield client.call(follow)
    yield client.get(ConfigMap, "cached").data


def a_workload_with_a_claim_and_a_config_map(client):
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "32Mi"}}}
    client.create({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"}, "spec": claim})
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": "data"}}]
    spec = pod_spec(envFrom=[{"configMapRef": {"name": "late"}}]) | {"volumes": volumes}
    spec = {"selector": {"matchLabels": {"a": "b"}}, "template": {"metadata": {"labels": {"a": "b"}}, "spec": spec}}
    client.create(Deployment.from_dict({"metadata": {"name": "web"}, "spec": spec}))
    yield failure(client.wait_for_rollout, Deployment, "web", timeout=3)[0]
    client.create(config_map("late"))
    yield client.wait_for_rollout(Deployment, "web", timeout=PATIENCE_S).spec
    (pod,) = client.list(Pod, None)
    yield {condition.type: condition.status for condition in pod.status.conditions}
    yield [(status.name, status.ready, bool(status.state.running)) for status in pod.status.container_statuses]
    yield pod.spec.service_account_name, len(pod.spec.volumes), pod.spec.tolerations, pod.status.qos_class
    yield client.get("pvc", "data")["status"]["phase"]
    yield client.delete(Deployment, "web", propagation="Foreground", wait=True).outcome


def a_controller(client):
    client.create(Door(metadata=ObjectMeta(name="front"), port=80))
    for port, condition in (80800, "Ready=False"), (81, "Ready"):
        client.wait(Door, "front", lambda door: bool(door.status), timeout=PATIENCE_S)
        client.patch(Door, "front", {"port": port})
        status = client.wait(Door, "front", condition, timeout=PATIENCE_S).status
        yield status.reason, [entry | {"lastTransitionTime": ""} for entry in status["conditions"]]
    client.patch(Service, "front", [{"op": "replace", "path": "/spec/ports/0/port", "value": 9}], format="json")
    yield client.wait(Service, "front", lambda service: service.spec.ports[0].port == 81, timeout=PATIENCE_S).spec.ports


@pytest.mark.parametrize(
    "program",
    [initial_objects, rejected_requests, timeouts, caches, a_workload_with_a_claim_and_a_config_map, a_controller],
)
def test_a_program_has_the_same_results_everywhere(clients, program):
    expected = list(program(clients["lab"]))
    for name, client in clients.items():
        if name != "lab" and (name, program) != ("without controllers", a_controller):
            assert list(program(client)) == expected, name


@pytest.mark.parametrize(
    "spelling",
    [
        "Deployments",
        "Deployment.apps",
        "Deployment.v1.apps",
        "deploy.app",
        "ing.networking",
        "pods.v1.",
        "po.",
    ],
)
def test_a_kind_is_spelled_as_for_kubectl(lab, clients, spelling):
    subprocess.run(["kubectl", "--kubeconfig", lab.topology.kubeconfig, "get", spelling], check=True)
    lab.steer("get", spelling)
    for client in clients.values():
        client.list(spelling)
