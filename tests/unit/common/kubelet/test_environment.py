from __future__ import annotations

import base64
import re
from dataclasses import replace
from typing import Any

import pytest

from steersman.types import ConfigMap, Pod, Secret, Service
from steersman.types.core import VolumeMount
from steersman_common.kubelet.environment import command_line, environment, expand, sub_path
from steersman_common.kubelet.sources import ConfigError, Sources
from tests.support.objects import stored_pod


def around(**objects: Any) -> Sources:
    conf = ConfigMap.from_dict(
        {"metadata": {"name": "conf", "namespace": "default"}, "data": {"a": "1", "bad=key": "x"}}
    )
    encoded = base64.b64encode(b"hunter2").decode()
    secret = Secret.from_dict({"metadata": {"name": "sec", "namespace": "default"}, "data": {"password": encoded}})
    service = Service.from_dict(
        {
            "metadata": {"name": "redis-master", "namespace": "default"},
            "spec": {"clusterIP": "10.96.0.11", "ports": [{"port": 6379, "name": "db"}]},
        }
    )
    return Sources(
        config_maps={conf.key: conf},
        secrets={secret.key: secret},
        services={service.key: service},
        allocatable={"memory": "8Gi", "cpu": "2"},
        pod_ip="10.244.1.5",
        host_ip="172.29.0.101",
        **objects,
    )


def resolve(document: dict[str, Any]) -> dict[str, str]:
    pod = Pod.from_dict(document)
    return environment(pod, pod.spec.containers[0], around())


@pytest.mark.parametrize(
    ("text", "result"),
    [
        ("$(A)-$(B)", "1-$(B)"),
        ("$$(A)", "$(A)"),
        ("$$$(A)", "$1"),
        ("cost: 5$", "cost: 5$"),
        ("$(A", "$(A"),
    ],
)
def test_references_are_replaced_as_kubernetes_does(text: str, result: str) -> None:
    assert expand(text, {"A": "1"}) == result


@pytest.mark.parametrize(
    ("expression", "path", "refused"),
    [
        ("$(POD)/logs", "web/logs", ""),
        ("$$(POD)", "$(POD)", ""),
        ("$(NONE)", "", "missing value for NONE"),
        ("$(ROOT)", "", "SubPath `/tmp` must not be an absolute path"),
        ("a/$(UP)/b", "", "must not contain '..'"),
    ],
)
def test_a_sub_path_may_name_variables_and_stays_in_its_volume(expression: str, path: str, refused: str) -> None:
    mount = VolumeMount(name="v", mount_path="/v", sub_path_expr=expression)
    known = {"POD": "web", "ROOT": "/tmp", "UP": ".."}
    if refused:
        with pytest.raises(ConfigError, match=re.escape(refused)):
            sub_path(mount, known)
    else:
        assert sub_path(mount, known) == path


def test_later_sources_win_and_see_earlier_ones() -> None:
    env = [
        {"name": "A", "value": "$(X_a)!"},
        {"name": "WHERE", "value": "$(REDIS_MASTER_SERVICE_HOST):$(REDIS_MASTER_SERVICE_PORT)"},
        {"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
        {"name": "TIER", "valueFrom": {"fieldRef": {"fieldPath": "metadata.labels['tier']"}}},
        {"name": "PASS", "valueFrom": {"secretKeyRef": {"name": "sec", "key": "password"}}},
        {"name": "GONE", "valueFrom": {"secretKeyRef": {"name": "sec", "key": "nope", "optional": True}}},
        {"name": "MEM", "valueFrom": {"resourceFieldRef": {"resource": "limits.memory", "divisor": "1Gi"}}},
        {"name": "CPU", "valueFrom": {"resourceFieldRef": {"resource": "requests.cpu", "divisor": "1m"}}},
    ]
    source = [{"prefix": "X_", "configMapRef": {"name": "conf"}}]
    container = {"name": "c", "image": "i", "env": env, "envFrom": source, "resources": {"requests": {"cpu": "250m"}}}
    found = resolve(stored_pod("web", node="node-1", containers=[container], metadata={"labels": {"tier": "back"}}))
    assert found["A"] == "1!"
    assert found["WHERE"] == "10.96.0.11:6379"
    assert found["IP"] == "10.244.1.5"
    assert found["TIER"] == "back"
    assert found["PASS"] == "hunter2"
    assert "GONE" not in found
    assert found["MEM"] == "8"
    assert found["CPU"] == "250"
    assert found["REDIS_MASTER_PORT_6379_TCP_ADDR"] == "10.96.0.11"
    assert "X_bad=key" not in found


@pytest.mark.parametrize(
    ("entry", "words"),
    [
        ({"configMapKeyRef": {"name": "no", "key": "a"}}, 'configmap "no" not found'),
        ({"secretKeyRef": {"name": "sec", "key": "b"}}, "couldn't find key b in Secret default/sec"),
        ({"fieldRef": {"fieldPath": "spec.nope"}}, "unsupported fieldPath: spec.nope"),
    ],
)
def test_what_is_missing_is_named(entry: dict[str, Any], words: str) -> None:
    with pytest.raises(ConfigError, match=words):
        resolve(
            stored_pod("web", node="node-1", containers=[{"name": "c", "env": [{"name": "X", "valueFrom": entry}]}])
        )


def test_without_service_links_only_the_api_is_announced() -> None:
    api = Service.from_dict(
        {
            "metadata": {"name": "kubernetes", "namespace": "default"},
            "spec": {"clusterIP": "10.96.0.1", "ports": [{"port": 443}]},
        }
    )
    surroundings = replace(around(), services={**around().services, api.key: api})
    unlinked = Pod.from_dict(stored_pod("web", node="node-1", enableServiceLinks=False))
    variables = environment(unlinked, unlinked.spec.containers[0], surroundings)
    assert variables["KUBERNETES_SERVICE_HOST"] == "10.96.0.1"
    assert not any(name.startswith("REDIS") for name in variables)


def test_command_and_args_see_the_variables() -> None:
    found = Pod.from_dict(
        stored_pod("web", node="node-1", containers=[{"name": "c", "command": ["run", "$(A)"], "args": ["$(B)"]}])
    )
    assert command_line(found.spec.containers[0], {"A": "x"}) == (("run", "x"), ("$(B)",))


def test_an_unclosed_reference_stays_as_it_is() -> None:
    assert expand("$(A) $(A $$ $(", {"A": "1"}) == "1 $(A $ $("


@pytest.mark.parametrize(("doublings", "args"), [(24, []), (16, ["$(A)"] * 100)])
def test_references_cannot_exhaust_the_memory(doublings: int, args: list[str]) -> None:
    env = [{"name": "A", "value": "x"}, *[{"name": "A", "value": "$(A)$(A)"}] * doublings]
    pod = Pod.from_dict({"spec": {"containers": [{"name": "c", "env": env, "args": args}]}})
    (container,) = pod.spec.containers
    with pytest.raises(ConfigError, match="exceed 6 MiB"):
        command_line(container, environment(pod, container, around()))


@pytest.mark.parametrize(
    ("container_limits", "pod_limits", "expected"),
    [
        ({}, {"memory": "64Mi"}, 64 << 20),
        ({"memory": "32Mi"}, {"memory": "64Mi"}, 32 << 20),
        ({}, {"cpu": "1"}, 8 << 30),
        ({}, {"memory": "0"}, 8 << 30),
    ],
)
def test_a_missing_limit_is_the_pods_limit_and_else_the_nodes(
    container_limits: Any, pod_limits: Any, expected: int
) -> None:
    variable = {"name": "LIMIT", "valueFrom": {"resourceFieldRef": {"resource": "limits.memory"}}}
    container = {"name": "main", "env": [variable], "resources": {"limits": container_limits}}
    assert resolve(stored_pod("web", node="node-1", containers=[container], resources={"limits": pod_limits}))[
        "LIMIT"
    ] == str(expected)
