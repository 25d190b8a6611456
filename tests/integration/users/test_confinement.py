"""A user of one namespace stays in it, and the upgrade's check demands the same for existing users."""

from __future__ import annotations

import io
import itertools
import json
import re
import shlex
from contextlib import redirect_stdout
from typing import Any

import pytest

from steersman import ApiError, AsyncClient
from steersman_common.pods.confinement import level_of
from steersman_common.wellknown import POD_SECURITY_ENFORCE
from steersman_installer.upgradecheck import access, state
from steersman_installer.upgradecheck.table import KINDS
from tests.integration.users.conftest import Site
from tests.support.objects import pod

HOST_PATH = {"volumes": [{"name": "host", "hostPath": {"path": "/srv"}}]}
NUMBERS = itertools.count()


@pytest.fixture
async def admin(site: Any) -> Any:
    async with site.grpc() as client:
        yield client


@pytest.fixture
async def team(admin: AsyncClient) -> str:
    """The name of a new namespace, and of its user."""
    name = f"team-{next(NUMBERS)}"
    await admin.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
    return name


def sleeping_cron_job(spec: dict[str, Any]) -> dict[str, Any]:
    template = {"spec": pod("a", restartPolicy="Never", **spec)["spec"]}
    job = {"schedule": "0 0 1 1 *", "suspend": True, "jobTemplate": {"spec": {"template": template}}}
    return {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "yearly"}, "spec": job}


def printed_commands(text: str) -> list[list[str]]:
    return [shlex.split(command) for command in re.findall(r"steer ((?:label|delete) .*)", text)]


async def level(admin: AsyncClient, namespace: str) -> str | None:
    return level_of(await admin.get("namespaces", namespace))


async def certificates(steer: Any, name: str) -> int:
    users = json.loads((await steer("user", "list", "-o", "json")).out)["users"]
    return sum(len(user["certificates"]) for user in users if user["name"] == name)


@pytest.mark.parametrize("has_quota", [False, True])
async def test_the_user_can_run_a_pod_but_none_that_uses_the_host(site, steer, admin, team, has_quota):
    if has_quota:
        await steer("create", "quota", "few", "--hard", "limits.cpu=1", "-n", team)
    site.keep(team, (await steer("user", "add", team, "-n", team, "--role", "edit")).out)
    await site.everywhere(team, 200, f"/api/v1/namespaces/{team}/pods")
    async with site.grpc(user=team) as user:
        with pytest.raises(ApiError, match="violates PodSecurity"):
            await user.create(pod("reader", **HOST_PATH), namespace=team)
        with pytest.raises(ApiError, match="cannot patch"):
            await user.patch("namespaces", team, {"metadata": {"labels": {POD_SECURITY_ENFORCE: None}}})
        if not has_quota:
            await user.create(pod("plain"), namespace=team)


async def test_only_the_owner_can_route_an_outside_address_into_the_namespace(site, steer, admin, team):
    site.keep(team, (await steer("user", "add", team, "-n", team, "--role", "edit")).out)
    await site.everywhere(team, 200, f"/api/v1/namespaces/{team}/pods")
    spec = {"externalIPs": ["192.0.2.7"], "ports": [{"port": 443}]}
    service = {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "outside", "namespace": team}, "spec": spec}
    async with site.grpc(user=team) as user:
        with pytest.raises(ApiError, match="other namespaces' traffic"):
            await user.create(service)
        await admin.create(service)
        await user.patch("services", "outside", {"metadata": {"labels": {"a": "b"}}}, team)


@pytest.mark.parametrize(
    ("rule", "expected"),
    [
        (("get,list", "pods"), None),
        (("create", "configmaps"), None),
        (("patch", "deployments.apps"), "baseline"),
        (("create", "cronjobs.batch"), "baseline"),
        (("update", "pods/ephemeralcontainers"), "baseline"),
    ],
)
async def test_only_a_role_that_can_run_pods_changes_the_namespace(steer, admin, team, rule, expected):
    await steer("create", "role", "own", "--verb", rule[0], "--resource", rule[1], "-n", team)
    await steer("user", "add", team, "-n", team, "--role", "own")
    assert await level(admin, team) == expected


@pytest.mark.parametrize("chosen", ["privileged", "restricted"])
async def test_the_owners_level_stays(steer, admin, team, chosen):
    await steer("label", "namespace", team, f"{POD_SECURITY_ENFORCE}={chosen}")
    await steer("user", "add", team, "-n", team, "--role", "edit")
    assert await level(admin, team) == chosen


@pytest.mark.parametrize(
    ("workload", "role", "reason"),
    [
        (sleeping_cron_job(HOST_PATH), "edit", "cronjob/yearly (hostPath volumes)"),
        (pod("bare", hostNetwork=True), "edit", "pod/bare (host namespaces)"),
        (pod("plain"), "cluster-admin", "can change the namespace's Pod Security level"),
    ],
)
async def test_a_refusal_changes_nothing_and_its_command_lets_the_user_in(steer, admin, team, workload, role, reason):
    await admin.create(workload, namespace=team)
    add = ("user", "add", team, "-n", team, "--role", role)
    refused = await steer(*add, code=1)
    assert reason in refused.err
    assert await level(admin, team) is None
    assert not await certificates(steer, team)
    assert not (await admin.list("rolebindings", team)).items

    (trust,) = printed_commands(refused.err)
    await steer(*trust)
    await steer(*add)
    assert await level(admin, team) == "privileged"


async def test_a_second_role_needs_no_new_key_and_a_repeated_command_renews(site, steer, team):
    site.keep(team, (await steer("user", "add", team, "-n", "shop", "--role", "view")).out)
    second_role = ("user", "add", team, "-n", team, "--role", "view")
    with redirect_stdout(io.StringIO()) as output:
        await steer(*second_role)
    assert not output.getvalue()
    assert await certificates(steer, team) == 1
    await site.everywhere(team, 200, f"/api/v1/namespaces/{team}/pods")
    with redirect_stdout(output):
        await steer(*second_role)
    assert "client-key-data" in output.getvalue()


async def test_a_file_that_the_shell_has_emptied_gets_a_kubeconfig(steer, team, tmp_path):
    for namespace in ("shop", team):
        with (tmp_path / "kubeconfig").open("w") as file, redirect_stdout(file):
            await steer("user", "add", team, "-n", namespace, "--role", "view")
        assert "client-key-data" in (tmp_path / "kubeconfig").read_text()


@pytest.mark.parametrize(
    ("workload", "role", "choices"),
    [(pod("plain"), "edit", 2), (sleeping_cron_job(HOST_PATH), "edit", 1), (pod("plain"), "view", 0)],
)
async def test_the_upgrade_check_demands_a_choice_for_an_existing_user(steer, admin, team, workload, role, choices):
    async def listed() -> str:
        cluster = await state.read(admin, KINDS)
        cluster.enforcing_namespaces = await access.enforcing_namespaces(admin, cluster)
        return "".join(item.description for item in access.unconfined_users(cluster) if f"/{team} " in item.description)

    await steer("user", "add", team, "-n", team, "--role", role)
    await admin.patch("namespaces", team, {"metadata": {"labels": {POD_SECURITY_ENFORCE: None}}})
    await admin.create(workload, namespace=team)
    commands = printed_commands(await listed())
    assert len(commands) == choices
    for command in commands:
        await steer(*command)
        assert not await listed()


@pytest.mark.release
async def test_the_clusters_default_level_stays_and_an_exempt_namespace_is_refused(steer, tmp_path, monkeypatch):
    levels = {"defaults": {"enforce": "restricted"}, "exemptions": {"namespaces": ["kube-public"]}}
    (tmp_path / "levels.json").write_text(json.dumps({"kind": "PodSecurityConfiguration"} | levels))
    async with Site(tmp_path, 1, admission_control_config_file=tmp_path / "levels.json") as site, site.grpc() as admin:
        monkeypatch.setenv("STEERSMAN_CONFIG", str(site.config_file))
        await steer("user", "add", "ann", "-n", "default", "--role", "edit")
        refused = await steer("user", "add", "bob", "-n", "kube-public", "--role", "edit", code=1)
        assert "Pod Security is turned off for this namespace" in refused.err
        assert [await level(admin, name) for name in ("default", "kube-public")] == [None, None]
        cluster = await state.read(admin, KINDS)
        cluster.enforcing_namespaces = await access.enforcing_namespaces(admin, cluster)
        assert not list(access.unconfined_users(cluster))
