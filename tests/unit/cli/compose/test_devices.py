"""The conversion of `devices`."""

import pytest

from steersman.types import Pod
from steersman_common.pods.containeroptions import options_of
from steersman_common.pods.nodedevices import NodeDevice
from steersman_common.pods.securitystandards import BASELINE, LATEST, violations
from tests.unit.cli.compose.conftest import converted, template_of, unsafe_keys

LINK = "/dev/serial/by-id/usb-FTDI_P1-if00-port0"


@pytest.mark.parametrize(
    ("entry", "device"),
    [
        ({"source": "/dev/dri/"}, NodeDevice("/dev/dri", "/dev/dri", "rwm")),
        ({"source": LINK, "target": "/dev/ttyACM0", "permissions": "r"}, NodeDevice(LINK, "/dev/ttyACM0", "r")),
    ],
)
@pytest.mark.parametrize("privileged", [False, True])
def test_a_device_becomes_an_option_that_the_pod_permits(entry, device, privileged):
    made = converted({"web": {"devices": [entry, entry], "privileged": privileged}})
    pod = Pod.from_dict(template_of(made, "web"))
    assert unsafe_keys(made) == []
    assert options_of(pod).devices == (device,)
    assert device.is_permitted(pod)
    assert not pod.spec.containers[0].volume_mounts


def test_pod_security_refuses_a_device_without_reading_the_options():
    spec = template_of(converted({"web": {"devices": [{"source": "/dev/dri"}]}}), "web")["spec"]
    assert [reason for reason, _ in violations(BASELINE, LATEST, {}, spec)] == ["hostPath volumes"]
