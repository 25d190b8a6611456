from __future__ import annotations

import base64
from pathlib import Path
from typing import Any

import msgspec
import pytest

from steersman.types import Pod, Secret
from steersman_common.kubelet.security import security
from steersman_common.pods.oomkills import NODE_OUT_OF_MEMORY
from steersman_node.pods import termination
from steersman_node.pods.credentials import node_auths, pull_secrets
from steersman_node.pods.spec import key_of, log_file, message_file
from steersman_node.runtime.interface import ERR_IMAGE_PULL, Exit, RuntimeFailure


def pull_auths(*arguments):
    return [secret.login for secret in pull_secrets(*arguments)]


def docker_config(**entries: dict[str, str]) -> dict[str, str]:
    return {".dockerconfigjson": base64.b64encode(msgspec.json.encode({"auths": entries})).decode()}


@pytest.mark.parametrize(
    ("image", "registry"),
    [
        ("registry.lab/app:1", "registry.lab"),
        ("localhost:5000/app", "http://localhost:5000"),
        ("busybox", "https://index.docker.io/v1/"),
        ("library/busybox", "docker.io"),
    ],
)
def test_credentials_are_those_of_the_images_registry(pod: Any, image: str, registry: str) -> None:
    encoded = base64.b64encode(b"me:secret").decode()
    data = docker_config(**{registry: {"auth": encoded}, "other.example": {"username": "x", "password": "y"}})
    secret = Secret.from_dict({"metadata": {"name": "pull", "namespace": "default"}, "data": data})
    found = Pod.from_dict(pod(imagePullSecrets=[{"name": "pull"}, {"name": "absent"}]))
    (auth,) = pull_auths(found, image, {secret.key: secret})
    assert (auth.username, auth.password) == ("me", "secret")


@pytest.mark.parametrize(
    ("place", "image", "found"),
    [
        ("*.azurecr.io", "team.azurecr.io/app", True),
        ("*.azurecr.io", "azurecr.io/app", False),
        ("*.azurecr.io", "a.b.azurecr.io/app", False),
        ("registry.lab/team", "registry.lab/team/app", True),
        ("registry.lab/team", "registry.lab/other/app", False),
        ("registry.lab:5000", "registry.lab/app", False),
        ("https://registry.lab/v2/", "registry.lab/app", True),
        ("docker.io/team", "team/app", True),
        ("docker.io/team", "busybox", False),
    ],
)
def test_credentials_may_be_for_many_hosts_or_one_path(pod: Any, place: str, image: str, found: bool) -> None:
    old_format = base64.b64encode(msgspec.json.encode({place: {"username": "me", "password": "p"}})).decode()
    found_pod = Pod.from_dict(pod(imagePullSecrets=[{"name": "pull"}]))
    for data in (docker_config(**{place: {"username": "me", "password": "p"}}), {".dockercfg": old_format}):
        secret = Secret.from_dict({"metadata": {"name": "pull", "namespace": "default"}, "data": data})
        assert [auth.username for auth in pull_auths(found_pod, image, {secret.key: secret})] == ["me"] * found


def test_the_most_specific_credentials_come_first(pod: Any) -> None:
    data = docker_config(
        **{name: {"username": name, "password": "p"} for name in ("r.io", "r.io/team/app", "r.io/team")}
    )
    secret = Secret.from_dict({"metadata": {"name": "pull", "namespace": "default"}, "data": data})
    found = pull_auths(Pod.from_dict(pod(imagePullSecrets=[{"name": "pull"}])), "r.io/team/app", {secret.key: secret})
    assert [auth.username for auth in found] == ["r.io/team/app", "r.io/team", "r.io"]


def test_a_secret_that_is_none_gives_nothing(pod: Any) -> None:
    data = {".dockerconfigjson": "bm90IGpzb24="}  # "not json"
    secret = Secret.from_dict({"metadata": {"name": "pull", "namespace": "default"}, "data": data})
    found = Pod.from_dict(pod(imagePullSecrets=[{"name": "pull"}]))
    assert pull_auths(found, "busybox", {secret.key: secret}) == []


def test_a_node_has_credentials_of_its_own(tmp_path: Path) -> None:
    encoded = base64.b64encode(b"node:secret").decode()
    file = tmp_path / "config.json"
    file.write_text(
        f'{{"auths": {{"r.io": {{"auth": "{encoded}"}}, "kept.by.a.program": {{}}}}, "credsStore": "pass"}}'
    )
    damaged = tmp_path / "damaged.json"
    damaged.write_text("{")
    files = [tmp_path / "absent.json", damaged, file]
    assert [(auth.username, auth.password) for auth in node_auths("r.io/app", files)] == [("node", "secret")]
    assert node_auths("kept.by.a.program/app", files) == node_auths("busybox", files) == []


def test_the_containers_security_goes_over_the_pods(pod: Any) -> None:
    own = {"runAsUser": 1, "capabilities": {"drop": ["ALL"]}, "allowPrivilegeEscalation": False}
    whole = {"runAsUser": 2, "runAsGroup": 3, "fsGroup": 4, "supplementalGroups": [5], "runAsNonRoot": True}
    found = Pod.from_dict(pod(securityContext=whole, containers=[{"name": "c", "securityContext": own}]))
    merged = security(found, found.spec.containers[0])
    assert (merged.user, merged.group, merged.run_as_non_root) == ("1", "3", True)
    assert merged.supplemental_groups == (5, 4)
    assert merged.capabilities == frozenset()
    assert not merged.allow_privilege_escalation
    assert merged.seccomp == "Unconfined"
    profile = {"type": "Localhost", "localhostProfile": "a.json"}
    found = Pod.from_dict(
        pod(
            securityContext={"seccompProfile": {"type": "RuntimeDefault"}},
            containers=[{"name": "a"}, {"name": "b", "securityContext": {"seccompProfile": profile}}],
        )
    )
    first, second = (security(found, container) for container in found.spec.containers)
    assert (first.seccomp, second.seccomp, second.seccomp_file) == ("RuntimeDefault", "Localhost", "a.json")


async def test_a_termination_message_comes_from_the_file_else_from_the_log_of_a_failure(node: Any, pod: Any) -> None:
    policy = {"terminationMessagePolicy": "FallbackToLogsOnError"}
    found = Pod.from_dict(pod(containers=[{"name": "c", **policy}]))
    container, now = found.spec.containers[0], node.time.clock.now()
    key = key_of(found, "c", 2)
    log = log_file(node.host, key)
    log.parent.mkdir(parents=True)
    log.write_bytes(b"2026-01-01T00:00:00Z stdout F 1%\r99%\r\n2026-01-01T00:00:00Z stderr P two\n")
    assert termination.message(node.host, container, key, Exit(0, "Completed", now)) == ""
    assert termination.message(node.host, container, key, Exit(1, "Error", now)) == "1%\r99%\r\ntwo"
    path = message_file(node.host, key)
    path.parent.mkdir(parents=True)
    path.write_text("." * 5000 + "because")
    assert termination.message(node.host, container, key, Exit(1, "Error", now)).endswith("because")
    assert len(termination.message(node.host, container, key, Exit(1, "Error", now))) == 4096
    path.write_text('{"step": 3}')
    killed = Exit(137, "OOMKilled", now, NODE_OUT_OF_MEMORY)
    assert termination.message(node.host, container, key, killed) == '{"step": 3}', "a controller may parse it"
    for attempt in (0, 1):
        (log.parent / f"{attempt}.log").touch()
    await termination.forget_old_logs(node.host, key, keeps_runs=False)
    assert sorted(p.name for p in log.parent.iterdir()) == ["1.log", "2.log"]


@pytest.mark.parametrize(
    ("fields", "phase", "reason"),
    [
        ({"os": {"name": "linux"}}, "Running", None),
        ({"os": {"name": "windows"}}, "Failed", "PodOSNotSupported"),
        ({"metadata": {"labels": {"kubernetes.io/os": "windows"}}}, "Failed", "PodOSSelectorNodeLabelDoesNotMatch"),
    ],
)
async def test_a_pod_for_another_operating_system_is_rejected(
    node: Any, pod: Any, fields: dict[str, Any], phase: str, reason: str | None
) -> None:
    status = (await node.start(pod(**fields))).status()
    assert (status["phase"], status.get("reason")) == (phase, reason)


async def test_a_corrected_image_is_pulled_without_waiting_for_the_back_off(node: Any, pod: Any) -> None:
    node.runtime.fail("pull", RuntimeFailure(ERR_IMAGE_PULL, "not found"))
    worker = await node.start(pod(containers=[{"name": "main", "image": "bussybox"}]))
    assert worker.status()["phase"] == "Pending"
    await node.update(worker, pod())
    assert worker.status()["phase"] == "Running"
