"""An administrator can paste a suggested command: it runs no user's text, and stays in the namespace."""

import shlex

import pytest

from steersman_common.volumes.local import FINALIZER
from tests.unit.control.insight.why.world import Scene, crashed, node, pod, waiting

TEXTS = ["x$(id)", "a; id", "a -n b", "x: steer version; id", "{0}"]


@pytest.fixture
def world():
    world = Scene()
    world.put(node())
    return world


def after_logging(world, line):
    world.put(pod("app", crashed(1)))
    world.logs["app"] = [line]
    return world.why("Pod", "app")


@pytest.mark.parametrize("text", TEXTS)
def test_a_name_is_one_argument(world, text):
    world.put(pod(state=waiting("ErrImagePull", "unauthorized (HTTP 401)"), imagePullSecrets=[{"name": text}]))
    world.event("Pod", "web", "Failed", "", container="c", cause="DENIED")
    command = world.why("Pod", "web").command
    assert f" {shlex.quote(text)} " in command
    assert command.endswith(" -n default")


def test_text_in_an_instruction_is_not_taken_for_its_command(world):
    world.put(pod(on="", schedulerName="x: steer version; id"))
    world.later(600)
    assert world.why("Pod", "web").command == ""


@pytest.mark.parametrize("fault", ["selector", "replicas"])
def test_a_log_line_leads_to_no_change_in_another_namespace(world, fault):
    world.put("{apiVersion: v1, kind: Namespace, metadata: {name: bank}}")
    metadata = {"name": "pay", "namespace": "bank"}
    spec = {"selector": {"app": "payments"}, "ports": [{"port": 80}]}
    world.put({"apiVersion": "v1", "kind": "Service", "metadata": {**metadata}, "spec": spec})
    if fault == "selector":
        world.put(pod(ready=True) | {"metadata": {**metadata, "labels": {"app": "payment"}}})
    else:
        spec = {"replicas": 0, "template": {"metadata": {"labels": {"app": "payments"}}}}
        world.put({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec})
    answer = after_logging(world, "error: connection to pay.bank.svc refused")
    assert "owners of namespace bank" in answer.fix
    assert answer.patch is None
    assert answer.command in ("steer why deployment/pay -n bank", "steer why service/pay -n bank")


@pytest.mark.parametrize(
    ("user", "scope", "has_command"),
    [
        ("system:serviceaccount:default:default", 'in the namespace "default"', True),
        ("system:serviceaccount:default:default", 'in the namespace "bank"', False),
        ("system:serviceaccount:default:default", "at the cluster scope", False),
        ("ann", 'in the namespace "default"', False),
    ],
)
def test_a_log_line_gets_no_rights_outside_its_namespace(world, user, scope, has_command):
    answer = after_logging(world, f'User "{user}" cannot get resource "secrets" in API group "" {scope}')
    assert bool(answer.command) is has_command


def test_a_log_line_gets_no_right_to_change_the_namespace(world):
    user = "system:serviceaccount:default:default"
    line = f'User "{user}" cannot patch resource "namespaces" in API group "" in the namespace "default"'
    assert not after_logging(world, line).command


@pytest.mark.parametrize("subject", [("Pod", "web"), ("PersistentVolumeClaim", "data")])
@pytest.mark.parametrize(
    ("case", "command"),
    [
        ("admin", "steer volume restore pvc-1 -n default"),
        ("team", "steer volume list -n default"),
        ("earlier namespace", ""),
    ],
)
def test_a_deleted_claim_leads_to_the_trash(world, subject, case, command):
    uid = "old" if case == "earlier namespace" else world.view().get("Namespace", "", "default")["metadata"]["uid"]
    world.put(f"""
        apiVersion: storage.steersman.io/v1
        kind: TrashedVolume
        metadata: {{name: pvc-1, finalizers: [{FINALIZER}]}}
        spec:
          namespaceUID: {uid}
          volume:
            metadata: {{name: pvc-1}}
            spec: {{claimRef: {{namespace: default, name: data}}, local: {{path: /v/pvc-1}}, capacity: {{storage: 1Gi}}}}
    """)
    world.put(pod(on="", volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]))
    world.forbidden = {"trashedvolumes"} if case == "team" else set()
    assert world.why(*subject).command == command
