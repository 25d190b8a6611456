"""Pods that need a feature that Steersman lacks."""

from __future__ import annotations

from typing import Any

import pytest

from steersman_common.pods import podfeatures
from tests.unit.node.conftest import Node, make_pod, settle

CLAIMS = [{"name": "gpu", "resourceClaimName": "gpu"}]
CERTIFICATE = {"name": "v", "projected": {"sources": [{"podCertificate": {"signerName": "example.com/a"}}]}}
MOUNTING = {"name": "main", "image": "busybox", "volumeMounts": [{"name": "v", "mountPath": "/v"}]}


async def test_a_pod_waits_and_its_status_and_event_say_why(node: Node) -> None:
    worker = await node.start(make_pod(resourceClaims=CLAIMS, initContainers=[{"name": "init", "image": "busybox"}]))
    await node.time.advance(60)
    status, (message,) = worker.status(), node.messages("UnsupportedFeature")
    assert "the pod needs spec.resourceClaims" in message
    assert (status["phase"], node.runtime.specs, node.network.attached) == ("Pending", {}, {})
    for container in (*status["initContainerStatuses"], *status["containerStatuses"]):
        assert container["state"] == {"waiting": {"reason": "UnsupportedFeature", "message": message}}


async def test_a_volume_that_cannot_be_mounted_holds_a_pod(node: Node) -> None:
    worker = await node.start(make_pod(containers=[MOUNTING], volumes=[CERTIFICATE]))
    assert "podCertificate" in worker.status()["containerStatuses"][0]["state"]["waiting"]["message"]


@pytest.mark.usefixtures("fake_mounts")
async def test_a_pod_starts_with_the_empty_source_that_remains_after_the_fix(node: Node) -> None:
    worker = await node.start(make_pod(containers=[MOUNTING], volumes=[{"name": "v", "projected": {"sources": [{}]}}]))
    assert worker.status()["phase"] == "Running"


def test_the_fix_names_the_fields_that_must_go_too() -> None:
    features = podfeatures.missing({"resourceClaims": CLAIMS})
    assert "resources.claims" in podfeatures.why_waiting(features)


async def test_a_pod_that_an_earlier_release_started_keeps_restarting(
    node: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    with monkeypatch.context() as earlier_release:
        earlier_release.setattr(podfeatures, "missing", lambda _: [])
        await node.start(make_pod(resourceClaims=CLAIMS))
    before = await node.running()
    (worker,) = (await node.restart()).values()
    assert await node.running() == before
    await node.exit("main", 1)
    await node.time.advance(30)
    assert "running" in worker.status()["containerStatuses"][0]["state"]


async def test_a_pod_keeps_waiting_after_its_agent_restarts(node: Node) -> None:
    await node.start(make_pod(resourceClaims=CLAIMS))
    await node.restart()
    await node.time.advance(60)
    assert node.runtime.specs == {}


async def test_a_waiting_pod_can_be_stopped(node: Node) -> None:
    worker = await node.start(make_pod(resourceClaims=CLAIMS))
    worker.stop(30)
    await settle()
    assert worker.torn_down


@pytest.mark.parametrize(
    ("spec", "container", "needed"),
    [
        ({"securityContext": {"windowsOptions": {"runAsUserName": "a"}}}, {}, []),
        ({}, {"securityContext": {"windowsOptions": {"runAsUserName": "a"}}}, []),
        ({"resourceClaims": []}, {}, []),
        ({"volumes": [CERTIFICATE | {"name": "unused"}]}, {}, []),
        ({"volumes": [{"name": "v", "emptyDir": {"medium": "Memory"}}]}, {}, []),
        ({}, {"resources": {"limits": {"hugepages-2Mi": "0"}}}, []),
        ({}, {"livenessProbe": {"grpc": {"port": 1, "mode": "Plaintext"}}}, []),
        ({}, {"livenessProbe": {"grpc": {"port": 1, "mode": "TLS"}}}, ["mode"]),
        ({}, {"resources": {"limits": {"hugepages-2Mi": "2Mi"}}}, ["limits"]),
        ({"volumes": [{"name": "v", "secret": {"defaultUser": 1000}}]}, {}, ["defaultUser"]),
        ({"volumes": [{"name": "v", "iscsi": {"lun": 0}}]}, {}, ["iscsi"]),
        ({"schedulingGroup": {"podGroupName": "a"}}, {}, ["schedulingGroup"]),
    ],
)
def test_only_fields_that_ask_for_something_on_linux_hold_a_pod(spec: Any, container: Any, needed: list[str]) -> None:
    missing = podfeatures.missing({"containers": [MOUNTING | container], **spec})
    assert [feature.steps[-1] for feature in missing] == needed
