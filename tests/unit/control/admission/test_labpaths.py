"""In a lab, a writable path of the user's machine gets a warning."""

import msgspec
import pytest

from control.admission import UPDATE, Config, validate
from lab.hosts import NODE_PATHS
from tests.unit.control.admission.conftest import HOME, request

LAB = msgspec.structs.replace(HOME, config=Config(lab_node_paths=NODE_PATHS))


def pod_spec(path, group="containers", **mount):
    container = {"name": "c", "image": "busybox", "volumeMounts": [{"name": "data", "mountPath": "/data", **mount}]}
    return {"containers": [], group: [container], "volumes": [{"name": "data", "hostPath": {"path": path}}]}


def deployment_spec(path, **options):
    return {"template": {"metadata": {}, "spec": pod_spec(path, **options)}}


def warnings(write, view=LAB):
    validate(write, view)
    return [warning for warning in write.warnings if "in a lab" in warning]


@pytest.mark.parametrize("path", ["/home/alice", "/", "/var/log", "/var/lib/kubelet-2", "/run/../etc", "//etc/"])
def test_a_path_of_the_machine_gets_a_warning(path):
    assert len(warnings(request("Deployment", spec=deployment_spec(path)))) == 1


@pytest.mark.parametrize(
    "spec",
    [
        deployment_spec("/home", readOnly=True),
        deployment_spec("/home", name="another"),
        deployment_spec("/var/lib/kubelet/plugins/"),
        deployment_spec("/var/lib", subPath="steersman/exercise"),
    ],
)
def test_a_path_that_cannot_harm_the_machine_gets_none(spec):
    assert not warnings(request("Deployment", spec=spec))


@pytest.mark.parametrize(
    ("kind", "spec"),
    [
        ("Pod", pod_spec("/srv", "initContainers")),
        ("CronJob", {"jobTemplate": {"spec": deployment_spec("/srv")}}),
        ("PersistentVolume", {"hostPath": {"path": "/srv"}}),
        ("PersistentVolume", {"local": {"path": "/srv"}}),
    ],
)
def test_each_kind_gets_the_warning_once_and_only_in_a_lab(kind, spec):
    assert warnings(request(kind, spec=spec))
    assert not warnings(request(kind, UPDATE, spec=spec))
    assert not warnings(request(kind, spec=spec), HOME)


def test_a_bind_mount_of_compose_gets_none():
    write = request("Deployment", spec=deployment_spec("/home/alice/shop"))
    write.subject["metadata"]["labels"] = {"compose.steersman.io/project": "shop"}
    assert not warnings(write)
