"""What is empty comes back as Go's encoder writes it, so that tools which compare see no difference."""

from __future__ import annotations

import copy
from typing import Any

import pytest

from steersman_control.registry import REGISTRY, prepare_update
from steersman_control.registry.emptiness import Emptiness


def container(document: dict[str, Any]) -> dict[str, Any]:
    return document["spec"]["containers"][0]


@pytest.mark.parametrize(
    ("given", "stored"),
    [
        ({"env": [{"name": "A", "value": ""}]}, {"env": [{"name": "A"}]}),
        ({"ports": [{"containerPort": 80, "hostPort": 0}]}, {"ports": [{"containerPort": 80, "protocol": "TCP"}]}),
        ({"stdin": False, "workingDir": ""}, {"stdin": None, "workingDir": None}),
        ({"securityContext": {"runAsUser": 0, "privileged": False}},) * 2,  # pointers: zero was meant
        ({"readinessProbe": {"exec": {"command": ["a"]}, "initialDelaySeconds": 0, "periodSeconds": 0}},
         {"readinessProbe": {"exec": {"command": ["a"]}, "timeoutSeconds": 1, "periodSeconds": 10, "successThreshold": 1,
                             "failureThreshold": 3}}),
        ({}, {"resources": {}}),  # a struct by value is always there
    ],
)  # fmt: skip
def test_a_zero_stays_only_where_it_was_meant(client: Any, pod: Any, given: Any, stored: Any) -> None:
    container(pod).update(given)
    found = container(client.create(pod))
    assert {name: found.get(name) for name in stored} == stored


def test_what_nobody_said_is_written_where_go_writes_it(client: Any) -> None:
    role = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": {"name": "a"}, "rules": []}
    assert client.create(role)["rules"] is None
    node = client.create({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}})
    assert node["status"]["daemonEndpoints"] == {"kubeletEndpoint": {"Port": 0}}
    assert node["status"]["nodeInfo"]["machineID"] == ""


def test_every_field_is_known_by_a_name_that_still_exists() -> None:
    """The tables of `emptiness` name fields: a misspelt one would go unnoticed."""
    from steersman_control.registry import emptiness

    names: set[str] = set()

    def walk(schema: Any, seen: set[str]) -> None:
        if schema.definition in seen:
            return
        if schema.definition:
            seen.add(schema.definition)
        group, _, struct = schema.definition.rpartition(".")
        for name, field in schema.fields.items():
            names.update((name, f"{struct}.{name}", f"{'.'.join(group.split('.')[-2:])}.{struct}.{name}"))
            walk(field.schema, seen)
        if schema.item is not None:
            walk(schema.item, seen)

    seen: set[str] = set()
    for resource in REGISTRY.resources:
        walk(resource.schema, seen)
    tables = (
        emptiness._POINTERS,
        emptiness._NO_POINTERS,
        emptiness._STRUCTS,
        emptiness._NO_STRUCTS,
        emptiness._WRITTEN,
    )
    assert not frozenset().union(*tables) - names
    assert REGISTRY.find(kind="Pod").schema.fields["status"].emptiness is Emptiness.WRITTEN


def test_an_object_in_an_earlier_representation_changes_only_where_its_writer_says_so(
    client: Any, deployment: Any
) -> None:
    """Otherwise every Deployment would replace its pods after the first update of its labels."""
    old = client.create(deployment)
    main = old["spec"]["template"]["spec"]["containers"][0]
    main["env"] = [{"name": "A", "value": ""}]
    del main["resources"]
    sent = copy.deepcopy(old)
    sent["metadata"]["labels"] = {"a": "b"}
    resource, new, _ = client.decode(sent)
    prepare_update(resource, new, old, client.context)
    assert (new["spec"], new["metadata"]["generation"]) == (old["spec"], 1)
    sent["spec"]["replicas"] = 7
    resource, new, _ = client.decode(sent)
    prepare_update(resource, new, old, client.context)
    assert new["spec"] == {**old["spec"], "replicas": 7}


def test_a_pod_in_an_earlier_representation_can_be_labelled(client: Any, pod: Any) -> None:
    old = client.create(pod)
    container(old)["env"] = [{"name": "A", "value": ""}]
    sent = {**old, "metadata": {**old["metadata"], "labels": {"a": "b"}}}
    resource, new, _ = client.decode(sent)
    prepare_update(resource, new, old, client.context)
    assert new["metadata"]["labels"] == {"a": "b"}
