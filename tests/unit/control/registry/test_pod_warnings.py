"""The warnings for a pod, with Kubernetes' messages."""

from __future__ import annotations

from typing import Any

import pytest

from steersman_control.registry import prepare_create, prepare_update

MAIN: dict[str, Any] = {"name": "main", "image": "nginx:1.27"}


def warned(client: Any, document: Any) -> list[str]:
    resource, decoded, _ = client.decode(document)
    return prepare_create(resource, decoded, client.context)


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        (
            {"containers": [{**MAIN, "env": [{"name": "A", "value": "1"}, {"name": "A", "value": "$(A)2"}, {"name": "A"}]}]},
            ['spec.containers[0].env[2]: hides previous definition of "A", which may be dropped when using apply'],
        ),
        (
            {"containers": [{**MAIN, "resources": {"requests": {"memory": "128m", "cpu": "100m"}}}]},
            ['spec.containers[0].resources.requests[memory]: fractional byte value "128m" is invalid, must be an integer'],
        ),
        (
            {"containers": [{**MAIN, "ports": [{"containerPort": 80}]}, {**MAIN, "name": "b", "ports": [{"containerPort": 80}]}]},
            ["spec.containers[1].ports[0]: duplicate port definition with spec.containers[0].ports[0]"],
        ),
        (
            {
                "containers": [MAIN],
                "volumes": [{"name": "v", "configMap": {"name": "c", "items": [
                    {"key": "a", "path": "x"}, {"key": "b", "path": "x/y"}]}}],
            },
            ['volume "v" (ConfigMap "c"): overlapping paths: "x/y" with "x"'],
        ),
        (
            {"containers": [MAIN], "nodeSelector": {"beta.kubernetes.io/os": "linux"}, "imagePullSecrets": [{"name": "s"}] * 2},
            [
                'spec.nodeSelector[beta.kubernetes.io/os]: deprecated since v1.14; use "kubernetes.io/os" instead',
                'spec.imagePullSecrets[1].name: duplicate name "s"',
            ],
        ),
        ({"containers": [MAIN]}, []),
    ],
)  # fmt: skip
def test_what_is_allowed_but_rarely_meant_gets_a_warning(client: Any, pod: Any, spec: Any, expected: list[str]) -> None:
    assert warned(client, {**pod, "spec": spec}) == expected


def test_templates_are_looked_at_when_they_are_made_and_when_they_change(client: Any, deployment: Any) -> None:
    deployment["metadata"]["name"] = "web.v1"
    deployment["spec"]["template"]["spec"]["containers"][0]["resources"] = {"limits": {"memory": "1500m"}}
    found = 'spec.template.spec.containers[0].resources.limits[memory]: fractional byte value "1500m" is invalid'
    name, memory = warned(client, deployment)
    assert name.endswith("a DNS label is recommended: [must not contain dots]")
    assert memory == f"{found}, must be an integer"
    old = client.create(deployment)
    for replicas, expected in ((1, []), (2, [memory])):
        resource, new, _ = client.decode({**deployment, "spec": {**deployment["spec"], "replicas": replicas}})
        assert prepare_update(resource, new, old, client.context) == expected


@pytest.mark.parametrize(
    ("containers", "whole", "requests", "quality"),
    [
        ({}, {"limits": {"cpu": "1", "memory": "1Gi"}}, {"cpu": "1", "memory": "1Gi"}, "Guaranteed"),
        (
            {"requests": {"memory": "128Mi"}},
            {"limits": {"cpu": "1", "memory": "1Gi"}},
            {"cpu": "1", "memory": "256Mi"},
            "Burstable",
        ),
        ({"requests": {"cpu": "1"}}, {"limits": {"cpu": "4"}, "requests": {"cpu": "3"}}, {"cpu": "3"}, "Burstable"),
    ],
)
def test_a_pod_that_is_limited_as_a_whole_requests_as_a_whole(
    client: Any, pod: Any, containers: Any, whole: Any, requests: Any, quality: str
) -> None:
    pod["spec"]["containers"] = [{**MAIN, "name": name, "resources": containers} for name in ("a", "b")]
    pod["spec"]["resources"] = whole
    made = client.create(pod)
    assert made["spec"]["resources"]["requests"] == requests
    assert made["status"]["qosClass"] == quality
