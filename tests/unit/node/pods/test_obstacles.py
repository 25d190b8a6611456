"""`find_obstacle` and the agent agree on the pods that cannot start."""

from __future__ import annotations

from typing import Any

import pytest

from steersman.types import ConfigMap, Pod
from steersman_common.kubelet.admission import NodeLabels, NodeState
from steersman_common.kubelet.obstacles import Step, find_obstacle
from steersman_common.kubelet.sources import Sources

MOUNT = {"volumeMounts": [{"name": "v", "mountPath": "/v"}]}
SETTINGS = ConfigMap.from_dict({"metadata": {"name": "settings", "namespace": "default"}, "data": {"a": "1"}})
TOKEN = {"name": "v", "projected": {"sources": [{"serviceAccountToken": {"path": "token"}}]}}


def with_fields(pod: Any, container: Any, spec: Any) -> Any:
    return pod(containers=[{"name": "main", "image": "busybox", **container}], **spec) | {"status": {}}


@pytest.mark.parametrize(
    ("container", "spec", "reason"),
    [
        ({}, {"nodeSelector": {"disk": "hdd"}}, "NodeAffinity"),
        ({}, {"os": {"name": "windows"}}, "PodOSNotSupported"),
        ({}, {"securityContext": {"sysctls": [{"name": "vm.max_map_count", "value": "1"}]}}, "SysctlForbidden"),
        ({"resources": {"requests": {"cpu": "3"}}}, {}, "OutOfcpu"),
        (MOUNT, {"volumes": [{"name": "v", "gitRepo": {"repository": "x"}}]}, "UnsupportedFeature"),
        ({}, {"hostname": "h" * 50, "subdomain": "s" * 30, "setHostnameAsFQDN": True}, "FailedCreatePodSandBox"),
        ({}, {"runtimeClassName": "missing"}, "FailedCreatePodSandBox"),
        ({"resources": {"limits": {"memory": "512m"}}}, {}, "FailedCreatePodSandBox"),
        (MOUNT, {"volumes": [{"name": "v", "secret": {"secretName": "missing"}}]}, "FailedMount"),
        (
            MOUNT,
            {"volumes": [{"name": "v", "configMap": {"name": "settings", "items": [{"key": "b", "path": "b"}]}}]},
            "FailedMount",
        ),
        ({"envFrom": [{"secretRef": {"name": "missing"}}]}, {}, "CreateContainerConfigError"),
        (
            {"env": [{"name": "B", "valueFrom": {"configMapKeyRef": {"name": "settings", "key": "b"}}}]},
            {},
            "CreateContainerConfigError",
        ),
        (
            {"securityContext": {"runAsNonRoot": True}},
            {"securityContext": {"runAsUser": 0}},
            "CreateContainerConfigError",
        ),
        (
            {"volumeMounts": [{"name": "v", "mountPath": "/v", "subPathExpr": "$(UNSET)"}]},
            {"volumes": [{"name": "v", "emptyDir": {}}]},
            "CreateContainerConfigError",
        ),
    ],
)
@pytest.mark.usefixtures("fake_mounts")
async def test_the_agent_reports_the_obstacle(node: Any, pod: Any, container: Any, spec: Any, reason: str) -> None:
    document = with_fields(pod, container, spec)
    state = NodeState("node-1", node.host.node.allocatable, labels={})
    sources = Sources(config_maps={SETTINGS.key: SETTINGS})
    obstacle = find_obstacle(Pod.from_dict(document), document["spec"], state, sources)
    assert obstacle is not None
    assert obstacle.reason == reason

    node.add(SETTINGS)
    node.add(NodeLabels.from_dict({"metadata": {"name": "node-1"}}))
    status = (await node.start(document)).status()
    assert status["phase"] == obstacle.phase
    assert not node.runtime.specs
    if obstacle.step is Step.CONTAINERS:
        assert status["containerStatuses"][0]["state"]["waiting"] == {"reason": reason, "message": obstacle.message}
    else:
        assert node.messages(reason)[0].endswith(obstacle.message)


@pytest.mark.parametrize(
    ("container", "spec", "reason"),
    [
        ({"image": "Upper/Case"}, {}, "InvalidImageName"),
        ({}, {"nodeSelector": {"disk": "hdd"}}, "NodeAffinity"),
        ({}, {"nodeSelector": {"disk": "ssd"}}, None),
        ({"securityContext": {"runAsNonRoot": True}}, {}, None),
        (MOUNT, {"volumes": [TOKEN]}, None),
        ({}, {"volumes": [{"name": "unused", "secret": {"secretName": "missing"}}]}, None),
    ],
)
def test_only_the_objects_decide(pod: Any, container: Any, spec: Any, reason: str | None) -> None:
    document = with_fields(pod, container, spec)
    state = NodeState("node-1", labels={"disk": "ssd"})
    obstacle = find_obstacle(Pod.from_dict(document), document["spec"], state, Sources())
    assert (obstacle and obstacle.reason) == reason


async def test_selectors_stop_no_scheduled_pod(node: Any, pod: Any) -> None:
    node.add(NodeLabels.from_dict({"metadata": {"name": "node-1"}}))
    status = {"conditions": [{"type": "PodScheduled", "status": "True"}]}
    worker = await node.start(pod(nodeSelector={"disk": "hdd"}) | {"status": status})
    assert worker.status()["phase"] == "Running"
