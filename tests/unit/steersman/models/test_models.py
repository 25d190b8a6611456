"""Models read and write every field, and write nothing that the program did not set."""

from __future__ import annotations

import copy
import json
import pickle
import subprocess
import sys
from datetime import UTC, datetime, timedelta, timezone
from importlib import import_module

import pytest

from steersman import models as m
from steersman.models._fields import split
from steersman_control.api.pythonpolicies.definition import definition
from steersman_control.ingress.gateway.definitions import definitions
from steersman_control.registry import REGISTRY
from tests.support.roundtrip import classes_of, read_every_field

POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "future": [1],
    "metadata": {"name": "web", "creationTimestamp": None, "deletionTimestamp": "2026-01-01T01:00:00.5+01:00"},
    "spec": {
        "containers": [{"name": "a", "future": {"self": None}, "args": []}, {"name": "b"}],
        "volumes": [{"name": "scratch", "emptyDir": {}}],
    },
}


def assert_covers(hint, schema, seen):
    base, arguments = split(hint)
    if schema.item is not None:
        assert_covers(arguments[-1], schema.item, seen)
    elif schema.fields and base not in seen:
        seen.add(base)
        fields = {spec.key: spec for spec in base._fields.values()}
        for key in schema.fields.keys() - ({"apiVersion", "kind"} if hasattr(base, "KIND") else set()):
            assert_covers(fields[key].hint, schema.fields[key].schema, seen)


def test_every_served_kind_has_a_complete_model():
    seen = set()
    for resource in REGISTRY.resources:
        if resource.api_version == "authentication.k8s.io/v1beta1":  # an alias for old versions of kubectl
            continue
        model = classes_of(resource.api_version, resource.kind)[0]
        assert (resource.api_version, resource.plural, resource.namespaced) == (
            model.API_VERSION,
            model.PLURAL,
            model.NAMESPACED,
        )
        assert_covers(model, resource.schema, seen)
    assert len(seen) > 400


def field_paths(schema, path=""):
    children = schema.get("items", schema).get("properties", {})
    return {path}.union(*(field_paths(child, f"{path}.{key}") for key, child in children.items()))


def test_every_built_in_custom_kind_has_a_complete_model():
    for served in (crd["spec"] for crd in (*definitions(), definition())):
        derived = getattr(m, served["names"]["kind"]).crd()["spec"]
        assert (derived["group"], derived["scope"]) == (served["group"], served["scope"])
        assert derived["names"].items() <= served["names"].items()
        expected, actual = (field_paths(spec["versions"][0]["schema"]["openAPIV3Schema"]) for spec in (served, derived))
        assert actual == expected | {".apiVersion", ".kind", ".metadata"}


def test_groups_are_imported_on_first_use():
    program = (
        "import sys; from steersman.models import Role; print(*sorted(n for n in sys.modules if n.endswith('_v1')))"
    )
    output = subprocess.check_output([sys.executable, "-c", program], text=True)
    assert output.split() == ["steersman.models.meta_v1", "steersman.models.rbac_v1"]


@pytest.mark.parametrize(
    "clone", [lambda pod: pod, copy.copy, copy.deepcopy, lambda pod: pickle.loads(pickle.dumps(pod))]
)
def test_reading_changes_nothing(clone):
    pod = m.Pod.from_dict(POD)
    read_every_field(pod)
    assert json.loads(json.dumps(clone(pod).to_dict())) == POD


def test_changes_below_unset_fields_are_written():
    pod = m.Pod.from_dict(POD)
    original = pod.copy()
    first, second = pod.spec.containers
    second.resources.limits["cpu"] = "1"
    second.env.append(m.EnvVar(name="A", value=""))
    second.security_context.run_as_user = 0
    second.liveness_probe = first.liveness_probe
    pod.spec.containers.reverse()
    del pod.spec.volumes
    changed = {
        "resources": {"limits": {"cpu": "1"}},
        "env": [{"name": "A", "value": ""}],
        "securityContext": {"runAsUser": 0},
    }
    assert pod.to_dict() == POD | {"spec": {"containers": [{"name": "b", **changed}, POD["spec"]["containers"][0]]}}
    assert original.to_dict() == POD


def test_an_empty_object_differs_from_an_unset_one():
    (volume,) = m.Pod.from_dict(POD).spec.volumes
    assert (bool(volume.empty_dir), bool(volume.host_path)) == (True, False)
    assert m.NetworkPolicyPeer(namespace_selector=m.LabelSelector()).to_dict() == {"namespaceSelector": {}}
    assert (m.Deployment().spec.replicas, m.Deployment().status.ready_replicas) == (None, 0)


def test_unknown_fields_can_be_read_and_changed():
    pod = m.Pod.from_dict(POD)
    pod["future"].append(2)
    pod.spec["other"] = True
    del pod["spec"]["containers"][0]["future"]
    pod.to_dict()["metadata"].clear()
    pod = pod.copy()
    assert (pod.name, pod["future"], pod.spec["other"], "future" in pod.spec.containers[0]) == (
        "web",
        [1, 2],
        True,
        False,
    )


def test_assigned_values_replace_unread_ones_and_stay_connected():
    pod, labels = m.Pod.from_dict(POD), {}
    pod.metadata = m.ObjectMeta(labels=labels)
    pod.spec = {"containers": [{"name": "a"}]}
    labels["app"] = pod.spec.containers[0].image = "web"
    assert pod.to_dict() == POD | {
        "metadata": {"labels": {"app": "web"}},
        "spec": {"containers": [{"name": "a", "image": "web"}]},
    }


def test_times_and_bytes_are_converted():
    noon = datetime(2026, 1, 1, 12, tzinfo=timezone(timedelta(hours=2)))
    event = m.Event(event_time=noon, last_timestamp=noon.replace(microsecond=7)).to_dict()
    assert (event["eventTime"], event["lastTimestamp"]) == (
        "2026-01-01T10:00:00.000000Z",
        "2026-01-01T10:00:00.000007Z",
    )
    assert m.Event.from_dict(event).event_time == datetime(2026, 1, 1, 10, tzinfo=UTC)
    secret = m.Secret(data={"key": b"\xff"})
    assert (secret.to_dict()["data"], secret.copy().data) == ({"key": "/w=="}, {"key": b"\xff"})


def test_irregular_names_and_missing_required_fields():
    assert m.DaemonEndpoint(port=1).to_dict() == {"Port": 1}
    assert m.IPBlock(except_=["a"]).to_dict() == {"except": ["a"]}
    assert m.ServiceSpec(cluster_ips=["a"]).to_dict() == {"clusterIPs": ["a"]}
    assert m.StatefulSet.from_dict({"status": {}}).status.replicas == 0
    assert import_module("steersman.models.events_v1").Event.from_dict({"eventTime": None}).event_time is None
    assert m.Container.image.__doc__.startswith("Container image name")


@pytest.mark.parametrize(
    ("mistake", "message"),
    [
        (lambda: m.Container(imagePullPolicy="Never"), "did you mean image_pull_policy"),
        (lambda: setattr(m.DeploymentSpec(), "replica", 1), "did you mean replicas"),
        (lambda: m.Secret(data={"key": "password"}), "Secret.data: expected bytes"),
        (lambda: m.LeaseSpec(renew_time=datetime.fromisoformat("2026-01-01")), "no time zone"),
        (lambda: m.Deployment(spec=m.PodSpec()), "expected .*DeploymentSpec"),
        (lambda: m.Service.from_dict(POD), "expected v1 Service, not v1 Pod"),
        (lambda: type("Widget", (m.Resource,), {}), "declare the API version"),
        (lambda: type("Spec", (m.Model,), {"__annotations__": {"copy": bool}}), "name the field copy_"),
    ],
)
def test_mistakes_are_reported(mistake, message):
    with pytest.raises((TypeError, AttributeError, ValueError), match=message):
        mistake()


def test_plurals_follow_english():
    kinds = ("HelmRepository", "EC2NodeClass", "Gateway")
    plurals = [type(kind, (m.Resource,), {}, api_version="example.com/v1").PLURAL for kind in kinds]
    assert plurals == ["helmrepositories", "ec2nodeclasses", "gateways"]
