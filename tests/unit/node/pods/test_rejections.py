from dataclasses import replace

import pytest

from steersman.types import Pod
from steersman_common.kubelet.rejections import Rejections


@pytest.mark.parametrize(("reason", "delays"), [("SysctlForbidden", [0, 10, 20]), ("Evicted", [0, 0, 0])])
def test_a_rejection_that_would_repeat_is_delayed_from_the_second_pod(reason, delays):
    owner = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "vpn", "uid": "1", "controller": True}
    pod, rejections = Pod.from_dict({"metadata": {"name": "vpn-1", "ownerReferences": [owner]}}), Rejections()
    assert [rejections.count(pod, reason, 0) for _ in delays] == delays


async def test_a_running_pod_keeps_a_sysctl_that_is_no_longer_allowed(node, pod):
    node.host.node = replace(node.host.node, allowed_unsafe_sysctls=("net.*",))
    await node.start(pod(securityContext={"sysctls": [{"name": "net.ipv4.ip_forward", "value": "1"}]}))
    worker = (await node.restart())["uid-web"]
    assert not node.host.node.allowed_unsafe_sysctls
    assert worker.status()["phase"] == "Running"


async def test_the_event_of_a_delayed_rejection_has_its_cause(node, pod):
    owner = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "vpn", "uid": "1", "controller": True}
    document = pod(securityContext={"sysctls": [{"name": "net.ipv4.ip_forward", "value": "1"}]})
    document["metadata"]["ownerReferences"] = [owner]
    node.host.rejections.count(Pod.from_dict(document), "SysctlForbidden", node.host.clock.monotonic())
    await node.start(document)
    (event,) = (event for event in node.events if event["reason"] == "BackOff")
    assert event["metadata"]["annotations"]["steersman.io/cause"].startswith("forbidden sysctl")
