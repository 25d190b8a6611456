"""A logged error becomes a cause only when an object confirms it."""

from __future__ import annotations

from typing import Any

import pytest

from steersman_control.insight.why.answer import questions
from steersman_control.registry import REGISTRY
from tests.unit.control.insight.why.world import Scene, above_evidence, crashed, node, pod, texts

OBJECTS = """
{apiVersion: v1, kind: ConfigMap, metadata: {name: files}, data: {app.yaml: a, run.sh: "#!/bin/sh\\r\\n"}}
---
{apiVersion: v1, kind: Secret, metadata: {name: db}, data: {echoed: cHcK, clean: cHc=}}
---
{apiVersion: v1, kind: Service, metadata: {name: shop}, spec: {clusterIP: 10.96.0.7, ports: [port: 80]}}
---
{apiVersion: v1, kind: Service, metadata: {name: cache, namespace: data}, spec: {}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: data}}
"""
VOLUMES = [{"name": "files", "configMap": {"name": "files"}}, {"name": "key", "secret": {"defaultMode": 0o400}}]


def mount(volume: str, path: str, **more: str) -> dict[str, Any]:
    return {"volumeMounts": [{"name": volume, "mountPath": path, **more}]}


def password(key: str) -> dict[str, Any]:
    return {"env": [{"name": "P", "valueFrom": {"secretKeyRef": {"name": "db", "key": key}}}]}


def crashing(log: list[str] | None, container: dict[str, Any]) -> Scene:
    world = Scene()
    world.put(OBJECTS)
    volumes = [
        volume for volume in VOLUMES for use in container.get("volumeMounts", ()) if use["name"] == volume["name"]
    ]
    world.put(node())
    world.put(pod("web", crashed(1), container=container, volumes=volumes, enableServiceLinks=True))
    world.logs = {"web": log} if log is not None else {}
    return world


@pytest.mark.parametrize(
    ("line", "container", "cause"),
    [
        ("/tmp/x: Read-only file system", {"securityContext": {"readOnlyRootFilesystem": True}}, "readOnlyRootF"),
        ("chmod: /etc/app/a: Read-only file system", mount("files", "/etc/app"), "mountPath=/etc/app"),
        ("open /etc/app/mime.types: no such file", mount("files", "/etc/app"), "mountPath=/etc/app"),
        ("read error: Is a directory", mount("files", "/app.yml", subPath="app.yml"), "subPath=app.yml"),
        ("exec /s/run.sh: no such file or directory", mount("files", "/s"), "key run.sh in ConfigMap files"),
        (
            "/key/id: Permission denied",
            mount("key", "/key") | {"securityContext": {"runAsUser": 7}},
            "defaultMode",
        ),
        ("password authentication failed", password("echoed"), "ends with a newline"),
    ],
)
def test_the_spec_explains_the_error(line: str, container: dict[str, Any], cause: str) -> None:
    assert cause in above_evidence(crashing([line, "bye"], container).why("Pod", "web"))
    assert cause not in above_evidence(crashing([line, "bye"], password("clean")).why("Pod", "web"))


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("invalid port 'tcp://10.96.0.7:80'", "Service shop adds the variable SHOP_PORT"),
        ("httpd: bad address 'tcp://10.96.0.7:80'", "Service shop adds the variable SHOP_PORT"),
        ("wget: bad address 'cache'", "Service cache does not exist in namespace default, only in data"),
        ("cannot connect to shop:80", "Service shop is unreachable: it has no selector"),
    ],
)
def test_a_service_explains_the_error(line: str, cause: str) -> None:
    assert cause in crashing([line], {}).why("Pod", "web").cause


@pytest.mark.parametrize("line", ["nc: bad address 'http://shop'", "getaddrinfo ENOTFOUND mongodb+srv://shop"])
def test_the_scheme_of_a_url_is_not_taken_for_a_host(line: str) -> None:
    assert "does not exist" not in crashing([line], {}).why("Pod", "web").cause


def test_a_secret_is_not_examined_for_a_caller_who_may_not_read_it() -> None:
    world = crashing(["password authentication failed"], password("echoed"))
    world.forbidden = {"secrets"}
    assert "newline" not in texts(world.why("Pod", "web"))


@pytest.mark.parametrize(
    "line",
    ["error: lookup failed", "Error: Can't resolve 'fs'", "wget: bad address 'example.com'", "bad address 'shop'"],
)
def test_a_word_that_is_not_a_service_name_blames_no_service(line: str) -> None:
    assert "Service" not in crashing([line], {}).why("Pod", "web").cause


@pytest.mark.parametrize(("log", "note"), [(["error", *["GET /"] * 9], "GET /"), (None, "could not be read")])
def test_an_exit_without_an_error_is_undecided(log: list[str] | None, note: str) -> None:
    answer = crashing(log, {}).why("Pod", "web")
    assert (answer.state, answer.undecided) == ("wrong", True)
    assert note in texts(answer)
    assert answer.remedy.endswith("steer logs web -c c --previous -n default")


@pytest.mark.parametrize(
    ("group", "role", "home", "near_miss"),
    [
        ("", "reader", "default", 'Role reader has only the apiGroups ""'),
        ("apps", "raeder", "default", "refers to Role raeder, which does not exist"),
        ("apps", "reader", "other", "other:app, not system:serviceaccount:default:app"),
    ],
)
def test_a_denial_names_the_binding_that_nearly_allows_it(group: str, role: str, home: str, near_miss: str) -> None:
    world, rbac = Scene(), {"apiVersion": "rbac.authorization.k8s.io/v1"}
    rules = [{"apiGroups": [group], "resources": ["deployments"], "verbs": ["list"]}]
    world.put({**rbac, "kind": "Role", "metadata": {"name": "reader"}, "rules": rules})
    binding = {
        "roleRef": {"kind": "Role", "name": role},
        "subjects": [{"kind": "ServiceAccount", "name": "app", "namespace": home}],
    }
    world.put({**rbac, "kind": "RoleBinding", "metadata": {"name": "reader"}, **binding})
    denial = (
        'User "system:serviceaccount:default:app" cannot list resource "deployments" in API group "apps" '
        'in the namespace "default"'
    )
    answer = questions.refused(world.view(), REGISTRY.find(kind="Deployment"), "default", "", "list", denial)
    assert near_miss in answer.cause
    assert "steer create rolebinding" in answer.command


@pytest.mark.parametrize("in_pod", [None, False])
def test_a_missing_token_is_traced_to_the_pod_or_its_account(in_pod: bool | None) -> None:
    world = crashing(["open /var/run/secrets/kubernetes.io/serviceaccount/token: no such file"], {})
    world.put("{apiVersion: v1, kind: ServiceAccount, metadata: {name: app}, automountServiceAccountToken: false}")
    world.put(pod("web", crashed(1), serviceAccountName="app", automountServiceAccountToken=in_pod))
    assert "automountServiceAccountToken=false" in above_evidence(world.why("Pod", "web"))
