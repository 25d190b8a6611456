"""Pod Security treats the devices in container options as privileged."""

import pytest

from steersman_common.pods.confinement import baseline_violations
from steersman_common.pods.containeroptions import CONTAINER_OPTIONS, ContainerOptions, encoded
from steersman_common.pods.nodedevices import TUN_DEVICE, NodeDevice
from steersman_control.admission import UPDATE, View
from steersman_control.admission.podsecurity import admit
from tests.unit.control.admission.securepods import good, request, space

DISK = encoded(ContainerOptions(devices=(NodeDevice("/dev/sda", TUN_DEVICE),)))
BASELINE = View(space(enforce="baseline"))


def pod(options):
    return {"metadata": {"name": "x", "namespace": "ns", "annotations": {CONTAINER_OPTIONS: options}}, "spec": good()}


@pytest.mark.parametrize("level", ["baseline", "restricted"])
@pytest.mark.parametrize("version", ["latest", "v1.0"])
def test_a_device_is_refused(level, version):
    refusal = admit(request("Pod", pod(DISK)), View(space(enforce=level, enforce_version=version)))
    assert refusal.message.endswith('host devices (device "/dev/sda")')


@pytest.mark.parametrize(
    "options",
    [
        '{"d\\u0065vices": [{"source": "/dev/sda", "target": "/x"}]}',
        '{"devices": [], "devices": [{"source": "/dev/sda", "target": "/x"}]}',
        '{"devices": [{"source": "/dev/net/tun/../../sda", "target": "/x"}]}',
        '{"devices": [{"source": "/dev/sda", "target": "/x"}], "restart": 1}',
        '{"devices": "/dev/sda"}',
        "{",
        '{"a": ' + "[" * 100_000,
    ],
    ids=lambda options: options[:30],
)
def test_no_other_spelling_is_admitted(options):
    assert admit(request("Pod", pod(options)), BASELINE).reason == "Forbidden"


@pytest.mark.parametrize(
    "options", ["", '{"tun": true}', encoded(ContainerOptions(devices=(NodeDevice(TUN_DEVICE, "/dev/tun", "r"),)))]
)
def test_the_tun_device_is_admitted(options):
    assert admit(request("Pod", pod(options)), View(space(enforce="restricted"))) is None


@pytest.mark.parametrize("old", ["{}", "{"])
def test_an_update_cannot_add_a_device(old):
    assert "host devices" in admit(request("Pod", pod(DISK), UPDATE, pod(old)), BASELINE).message


def test_a_pod_that_has_a_device_can_be_changed_in_other_ways():
    changed = pod(DISK.replace("{", '{"restart": "no", ', 1))
    assert admit(request("Pod", changed, UPDATE, pod(DISK)), BASELINE) is None


def test_a_template_gets_a_warning():
    write = request("Deployment", {"spec": {"template": pod(DISK)}})
    assert admit(write, BASELINE) is None
    assert write.warnings == ['would violate PodSecurity "baseline:latest": host devices (device "/dev/sda")']


def test_a_stricter_namespace_names_its_pods_with_devices():
    write = request("Namespace", space(enforce="baseline"), UPDATE, space())
    assert admit(write, View(objects=lambda _kind, _namespace: [pod(DISK)])) is None
    assert write.warnings[-1] == "x: host devices"


def test_a_namespace_with_a_device_cannot_confine_a_new_user():
    workload = {"kind": "Deployment", "metadata": {"name": "web", "uid": "1"}, "spec": {"template": pod(DISK)}}
    assert baseline_violations([workload]) == ["deployment/web (host devices)"]
