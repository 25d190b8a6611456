"""The page at /ui, as a browser has it, and the way of a browser to it."""

from __future__ import annotations

import asyncio
import base64
import json
import os
import re
import signal
import socket
import sys
from asyncio.subprocess import PIPE
from pathlib import Path
from typing import Any

import aiohttp
import pytest
import yaml
from playwright.async_api import Page

from steersman import config as configuration
from steersman.config import ClusterConfig
from tests.integration.rest.dashboard import GO, Open, proxied
from tests.integration.served import InProcessCluster, Rest
from tests.support.browser import AXE, SERIOUS_VIOLATIONS
from tests.support.patience import PATIENCE_S

MARKUP = "<img src=x onerror=alert(1)>"
CONTAINERS = [{"name": "app", "image": "app:v1"}]
NOBODY = 65534


@pytest.mark.release
async def test_the_page_follows_the_cluster_and_shows_it_as_it_was(rest: Rest, place: str, opened: Open) -> None:
    async with opened() as page:
        await page.get_by_role("link", name="Workloads").click()
        await page.get_by_role("heading", name="Workloads").wait_for()
        labels = {"app": "late"}
        template = {"metadata": {"labels": labels, "annotations": {"said": MARKUP}}, "spec": {"containers": CONTAINERS}}
        spec = {"replicas": 2, "selector": {"matchLabels": labels}, "template": template}
        path = f"/apis/apps/v1/{place.removeprefix('/api/v1/')}/deployments"
        await rest.made(path, {"metadata": {"name": "late", "annotations": {"said": MARKUP}}, "spec": spec})
        link = page.get_by_role("table").get_by_role("link", name="late", exact=False)
        await link.wait_for()  # nobody has loaded anything again
        await link.click()
        await page.get_by_text(MARKUP).wait_for()
        await page.get_by_role("link", name="History", exact=True).click()
        await page.get_by_text("admin created it").wait_for()
        await page.get_by_text(re.compile(r"Show status updates \([1-9]")).wait_for()
        assert "status." not in await page.locator(".history").inner_text()
        await page.get_by_label("Show status updates").check()
        await page.get_by_text("status.").first.wait_for()
        now = (await rest.get("/ui/api/moment")).json["time"]

        await rest.ask("DELETE", f"{path}/late")
        await page.get_by_text("This object has been deleted").wait_for()
        await page.get_by_role("link", name="Workloads").click()
        await link.wait_for(state="detached")
        await page.evaluate("time => { location.hash = `#/workloads?at=${time}` }", now)
        await link.wait_for()
        await page.keyboard.press("Escape")
        await link.wait_for(state="detached")


@pytest.mark.release
async def test_a_recent_change_counts_the_other_writes_of_its_command(opened: Open) -> None:
    change = {"text": "admin created Service a", "time": "2020-01-01T00:00:00Z", "findings": [{"text": "b"}] * 11}
    async with opened() as page:
        await page.route("**/changes?*", lambda route: route.fulfill(json=[change]))
        await page.reload()
        assert "and 11 more" in await page.get_by_role("listitem").filter(has_text="created Service a").inner_text()


@pytest.mark.release
async def test_a_pods_status_and_requests_include_its_sidecars(rest: Rest, place: str, opened: Open) -> None:
    sidecar = {"name": "proxy", "image": "proxy", "restartPolicy": "Always", "resources": {"requests": {"cpu": "2"}}}
    spec = {"containers": CONTAINERS, "initContainers": [sidecar], "imagePullSecrets": [{"name": "login"}]}
    await rest.made(f"{place}/pods", {"metadata": {"name": "listed"}, "spec": spec})
    read_pod = """async key => {
        const pod = (await import('./store.js')).store.live.of.pods.items.get(key)
        return [pod.containers, pod.asked.cpu, pod.uses.includes('Secret/login')]
    }"""
    async with opened() as page:
        await page.get_by_role("link", name="Workloads").click()
        await page.get_by_role("row").filter(has_text="listed").get_by_text("Unschedulable").first.wait_for()
        await rest.made(f"{place}/pods", {"metadata": {"name": "watched"}, "spec": spec})
        await page.get_by_role("link", name="watched").first.wait_for()
        for name in ("listed", "watched"):
            assert await page.evaluate(read_pod, f"{place.rpartition('/')[2]}/{name}") == [2, 2, True]


@pytest.mark.release
async def test_a_user_sees_what_they_may_and_why_not_the_rest(rest: Rest, place: str, opened: Open) -> None:
    namespace = place.rpartition("/")[2]
    group = f"/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}/rolebindings"
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"}
    subject = {"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "alice"}
    await rest.made(group, {"metadata": {"name": "alice"}, "roleRef": role, "subjects": [subject]})
    await rest.made(f"{place}/pods", {"metadata": {"name": "hers"}, "spec": {"containers": CONTAINERS}})
    await rest.made(
        "/api/v1/namespaces/default/pods", {"metadata": {"name": "other"}, "spec": {"containers": CONTAINERS}}
    )
    async with opened("alice") as page:
        await page.get_by_role("link", name="All kinds").wait_for()
        await page.evaluate(GO, "nodes")
        await page.get_by_text("You do not have permission to list nodes.").wait_for()
        await page.evaluate(GO, f"workloads?namespace={namespace}")
        await page.get_by_role("link", name="hers").wait_for()
        assert await page.get_by_role("link", name="other").count() == 0
    await rest.ask("DELETE", "/api/v1/namespaces/default/pods/other")


async def test_a_member_serves_the_page_to_who_has_a_token(rest: Rest, place: str, browser: Any) -> None:
    namespace = place.rpartition("/")[2]
    await rest.made(f"{place}/serviceaccounts", {"metadata": {"name": "viewer"}})
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"}
    subject = {"kind": "ServiceAccount", "name": "viewer", "namespace": namespace}
    bindings = f"/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}/rolebindings"
    await rest.made(bindings, {"metadata": {"name": "viewer"}, "roleRef": role, "subjects": [subject]})
    token = (await rest.made(f"{place}/serviceaccounts/viewer/token", {"spec": {}}))["status"]["token"]
    async with await browser.new_context(ignore_https_errors=True) as context:
        context.set_default_timeout(PATIENCE_S * 1000)
        page = await context.new_page()
        await page.goto(f"{rest.base}/ui/#/workloads?namespace={namespace}")
        await page.get_by_label("Or enter a token").fill(token)
        await page.get_by_role("button", name="Sign in").click()
        await page.get_by_text("No workloads found.").wait_for()
        await rest.made(f"{place}/pods", {"metadata": {"name": "later"}, "spec": {"containers": CONTAINERS}})
        await page.get_by_role("link", name="later").click()
        await page.get_by_role("link", name="Logs").wait_for()
        assert await page.get_by_role("button", name="Delete").count() == 0  # actions need `steer ui`


@pytest.mark.release
async def test_objects_are_shown_as_yaml_that_says_the_same(opened: Open) -> None:
    document = {
        "text": [
            "no",
            "1e3",
            "a: b",
            "- x",
            "",
            " led",
            "tail ",
            "#x",
            "é\u2028",
            "a\x7f\x85\uffff",
            "a\nb\x7f\x1b\rc\n",
            "a\nb",
            "a\n\nb\n\n",
            "a \nb",
            "\ta\n",
            "*x",
            "=",
            "0x1f",
            "2026-01-31",
        ],
        "nested": [[1, [2, {"a": None}]], [], {}, {"b": [], "c": {"d": "x\n  y\n"}}],
        "odd keys": {"true": True, "8080": 1.5, "a:b": "c:d", "": "~"},
    }
    async with opened() as page:
        shown = await page.evaluate("async given => (await import('./yaml.js')).text(given)", document)
    assert yaml.safe_load(shown) == document


async def test_a_read_only_dashboard_needs_the_code_and_allows_no_change(cluster: InProcessCluster) -> None:
    async with (
        proxied(cluster, read_only=True) as proxy,
        aiohttp.ClientSession(f"http://127.0.0.1:{proxy.port}") as session,
    ):

        async def send(method: str, path: str, key: str = "", **headers: str) -> tuple[int, Any]:
            async with session.request(method, path, headers={"Authorization": f"Bearer {key}", **headers}) as answer:
                return answer.status, json.loads(await answer.read() or b"{}")

        code = proxy.code
        assert (await send("GET", "/api/v1/pods"))[0] == 401
        assert (await send("GET", "/api/v1/pods", code))[0] == 401
        status, body = await send("POST", "/ui/session", code)
        assert (status, body["cluster"]) == (200, "tried")
        key = body["key"]
        assert (await send("POST", "/ui/session", code))[0] == 401  # it counts once
        assert (await send("GET", "/ui/api/me", key))[1]["user"] == "admin"
        assert (await send("GET", "/ui/api/me", key, Host="elsewhere.example"))[0] == 421
        for method, path in (
            ("POST", "/api/v1/namespaces"),
            ("DELETE", "/api/v1/namespaces/default/pods/a"),
            ("GET", "/api/v1/namespaces/default/pods/a/exec?command=sh"),
            ("GET", "/api/v1/namespaces/default/pods/a/%70roxy/"),
            ("POST", "/ui/local/perform"),
            ("POST", "/ui/local/undo"),
            ("POST", "/ui/local/command"),
        ):
            assert (await send(method, path, key))[0] == 403, path


@pytest.mark.release
async def test_an_edit_keeps_others_changes_and_refuses_to_overwrite_them(rest: Rest, place: str, opened: Open) -> None:
    async def set_elsewhere(**data: str) -> None:
        stored = (await rest.get(path)).json
        assert (await rest.ask("PUT", path, stored | {"data": stored["data"] | data})).status == 200

    async def review(old: str, new: str) -> None:
        await editor.fill((await editor.input_value()).replace(old, new))
        await page.get_by_role("button", name="Review changes").click()

    path = f"{place}/configmaps/edited"
    await rest.made(f"{place}/configmaps", {"metadata": {"name": "edited"}, "data": {"mine": "old", "theirs": "a"}})
    async with opened() as page:
        editor, dialog = page.get_by_role("textbox", name="YAML"), page.get_by_role("dialog")
        await page.evaluate(GO, f"object/core/v1/configmaps/{place.rpartition('/')[2]}/edited?tab=yaml")
        await page.get_by_role("button", name="Edit").click()
        await set_elsewhere(theirs="b")
        await review("mine: old", f"mine: {MARKUP}")
        await dialog.get_by_text(MARKUP).wait_for()
        assert (await rest.get(path)).json["data"]["mine"] == "old"  # a forecast changes nothing

        await set_elsewhere(mine="raced")
        await dialog.get_by_role("button", name="Save").click()
        await dialog.get_by_text("data.mine changed in the cluster while you were editing").wait_for()
        await dialog.get_by_role("button", name="Cancel").click()
        await set_elsewhere(mine="old")
        await review(MARKUP, "twice\n  mine: new")
        await dialog.get_by_text("Warning:").wait_for()
        await dialog.get_by_role("button", name="Save").click()
        await dialog.get_by_text("Done.").wait_for()
        assert (await rest.get(path)).json["data"] == {"mine": "new", "theirs": "b"}


@pytest.mark.release
async def test_search_finds_a_secret_whose_values_show_only_on_request(rest: Rest, place: str, opened: Open) -> None:
    password = "pässwörd🚀"
    encoded = base64.b64encode(password.encode()).decode()
    await rest.made(f"{place}/secrets", {"metadata": {"name": "needle"}, "data": {"password": encoded, "blob": "/w=="}})
    async with opened() as page:
        await page.get_by_role("combobox", name="Search").fill("needle")
        await page.get_by_role("option", name="needle").click()
        await page.get_by_role("button", name="Show blob").click()
        await page.get_by_text("Binary data.").wait_for()
        assert password not in await page.content()
        await page.get_by_role("button", name="Show password").click()
        await page.get_by_text(password).wait_for()
        await page.get_by_role("link", name="YAML", exact=True).click()
        await page.get_by_text("(hidden)").first.wait_for()
        assert encoded not in await page.content()


@pytest.mark.release
async def test_a_cronjob_with_the_longest_name_runs_now_and_that_is_undone(
    rest: Rest, place: str, opened: Open
) -> None:
    namespace, name = place.rpartition("/")[2], "n" * 52
    batch = f"/apis/batch/v1/namespaces/{namespace}"
    job = {"spec": {"template": {"spec": {"containers": CONTAINERS, "restartPolicy": "Never"}}}}
    spec = {"schedule": "0 0 1 1 *", "suspend": True, "jobTemplate": job}
    await rest.made(f"{batch}/cronjobs", {"metadata": {"name": name}, "spec": spec})
    async with opened() as page:
        dialog = page.get_by_role("dialog")
        await page.evaluate(GO, f"object/batch/v1/cronjobs/{namespace}/{name}")
        await page.get_by_role("button", name="Run now").click()
        await dialog.get_by_role("button", name="Run now", exact=True).click()
        await dialog.get_by_role("button", name="Undo").click()
        (created,) = (await rest.get(f"{batch}/jobs")).json["items"]
        assert created["metadata"]["ownerReferences"][0]["name"] == name
        await dialog.get_by_role("button", name="Undo change").and_(page.locator(":enabled")).wait_for()
        owner = {"apiVersion": "batch/v1", "kind": "Job"} | {key: created["metadata"][key] for key in ("name", "uid")}
        await rest.made(f"{place}/configmaps", {"metadata": {"name": "results", "ownerReferences": [owner]}})
        await dialog.get_by_role("button", name="Undo change").click()
        await dialog.get_by_role("region", name="Losses").get_by_text("ConfigMap results").wait_for()
        await dialog.get_by_role("button", name="Delete and undo").click()
        await dialog.get_by_text("The change was undone.").wait_for()
        jobs = (await rest.get(f"{batch}/jobs")).json["items"]
        assert all("deletionTimestamp" in job["metadata"] for job in jobs)


async def tab_to_and_press(page: Page, selector: str) -> None:
    """Reach an element with the Tab key, and press Enter."""
    target = page.locator(selector)
    await target.wait_for()
    for _ in range(60):
        if await target.evaluate("element => element === document.activeElement"):
            return await page.keyboard.press("Enter")
        await page.keyboard.press("Tab")
    raise AssertionError(f"Tab does not reach {selector}")


@pytest.mark.release
async def test_a_problem_is_fixed_with_the_keyboard_alone(rest: Rest, place: str, opened: Open) -> None:
    await rest.made(
        f"{place}/pods", {"metadata": {"name": "a", "labels": {"app": "web"}}, "spec": {"containers": CONTAINERS}}
    )
    await rest.made(
        f"{place}/services",
        {"metadata": {"name": "typo"}, "spec": {"selector": {"app": "wbe"}, "ports": [{"port": 80}]}},
    )
    async with opened() as page:
        await page.evaluate(GO, f"?namespace={place.rpartition('/')[2]}")
        await tab_to_and_press(page, "summary:has-text('typo'):has-text('app=wbe')")
        await page.evaluate(AXE.read_text())
        assert await page.evaluate(SERIOUS_VIOLATIONS) == []
        for button in ("Fix", "Apply fix"):
            await tab_to_and_press(page, f"button:text-is('{button}'):enabled:visible")
        await page.get_by_text("Not fixed yet: Service typo").wait_for()  # no node runs the pod
        await tab_to_and_press(page, "button:text-is('Close'):visible")
        await page.locator("main:focus-within").wait_for()
        assert (await rest.get(f"{place}/services/typo")).json["spec"]["selector"] == {"app": "web"}


@pytest.mark.release
async def test_every_view_shows_the_health_that_the_member_judges(rest: Rest, place: str, opened: Open) -> None:
    apps = f"/apis/apps/v1/{place.removeprefix('/api/v1/')}"
    for name, replicas in (("stopped", 0), ("refused", 1)):
        labels = {"app": name}
        pod = {"containers": CONTAINERS, "priorityClassName": "missing"}
        spec = {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": pod}}
        await rest.made(f"{apps}/statefulsets", {"metadata": {"name": name}, "spec": {**spec, "replicas": replicas}})
        service = {"selector": labels, "ports": [{"port": 80}]}
        await rest.made(f"{place}/services", {"metadata": {"name": name}, "spec": service})
    async with opened() as page:
        for view in ("workloads", "services"):
            await page.evaluate(GO, f"{view}?namespace={place.rpartition('/')[2]}")
            for name, label in (("stopped", "finished or stopped"), ("refused", "failing")):
                entry = page.get_by_role("row").filter(has=page.get_by_role("link", name=name))
                await entry.get_by_role("img", name=label, exact=True).wait_for()


@pytest.mark.release
async def test_a_measured_problem_marks_its_service(rest: Rest, place: str, opened: Open) -> None:
    namespace = place.rpartition("/")[2]
    spec = {"type": "ExternalName", "externalName": "example.com"}
    await rest.made(f"{place}/services", {"metadata": {"name": "closed"}, "spec": spec})
    service = {"apiVersion": "v1", "kind": "Service", "namespace": namespace, "name": "closed"}
    effect = {
        "object": service,
        "state": "wrong",
        "reason": "Diagnosed",
        "severity": "critical",
        "cause": "no listener",
    }
    problems = {"state": "wrong", "answer": "Found 1 problem.", "problems": [{"problem": "a", "problems": [effect]}]}
    async with opened() as page:
        await page.route("**/why?*", lambda route: route.fulfill(json=problems))
        await page.evaluate(GO, f"services?namespace={namespace}")
        await page.get_by_role("row").filter(has_text="no listener").get_by_role("img", name="failing").wait_for()


async def test_the_dashboard_asks_why_without_sending_requests(rest: Rest, place: str, opened: Open) -> None:
    await rest.made(f"{place}/configmaps", {"metadata": {"name": "asked"}})
    namespace = place.rpartition("/")[2]
    async with opened() as page:
        async with page.expect_request("**/why?*") as overview, page.expect_request("**/why/api/**") as single:
            await page.evaluate(GO, f"configmaps?namespace={namespace}")
            await page.get_by_role("link", name="asked").click()
        for request in (await overview.value, await single.value):
            assert "passive=true" in request.url


@pytest.mark.release
async def test_commands_run_with_the_users_own_permissions(opened: Open) -> None:
    async def add_user(page: Page) -> None:
        await page.evaluate(GO, "users")
        await page.get_by_role("button", name="Add user").click()
        await page.get_by_label("User name").fill("dora")
        await tab_to_and_press(page, "dialog .primary:enabled")

    async with opened("alice") as page:
        await page.route("**/api/may?*", lambda route: route.fulfill(json=[True] * 100))  # to get the button
        await page.get_by_role("link", name="All kinds").wait_for()
        await page.reload()
        await add_user(page)
        await page.get_by_text("The command failed").wait_for()
        assert "Forbidden" in await page.get_by_role("log").inner_text()
    async with opened() as page:
        await add_user(page)
        async with page.expect_download() as download:
            await page.get_by_role("button", name="Download dora.kubeconfig").click()
        assert "client-key-data" in (await (await download.value).path()).read_text()
        assert "client-key-data" not in await page.content()
        await page.keyboard.press("Escape")
        await page.get_by_role("button", name="Revoke user dora").click()
        await tab_to_and_press(page, "dialog .danger:enabled")
        await page.locator(".row", has_text="dora").get_by_text("Revoked").wait_for()


async def test_actions_and_terminals_need_the_key_and_the_dashboards_own_origin(
    cluster: InProcessCluster, rest: Rest
) -> None:
    node = await rest.made("/api/v1/nodes", {"metadata": {"name": "guarded"}})
    target = {"apiVersion": "v1", "kind": "Node", "name": "guarded", "uid": node["metadata"]["uid"]}
    async with proxied(cluster) as proxy, aiohttp.ClientSession(f"http://127.0.0.1:{proxy.port}") as session:
        async with session.post("/ui/session", headers={"Authorization": f"Bearer {proxy.code}"}) as answer:
            key = {"Authorization": f"Bearer {(await answer.json())['key']}"}

        async def perform(action: str, headers: dict[str, str] = key, **fields: Any) -> Any:
            body = {"action": action, **target, **fields}
            async with session.post("/ui/local/perform", json=body, headers=headers) as answer:
                return await answer.json()

        async def is_cordoned() -> bool:
            return (await rest.get("/api/v1/nodes/guarded")).json["spec"].get("unschedulable", False)

        for headers, status in (
            ({}, 401),
            (key | {"Origin": "https://elsewhere.example"}, 403),
            (key | {"Origin": f"http://127.0.0.1:{proxy.port + 1}"}, 403),
            (key | {"Sec-Fetch-Site": "same-site"}, 403),
        ):
            assert (await perform("drain", headers))["code"] == status
            with pytest.raises(aiohttp.WSServerHandshakeError) as refused:
                await session.ws_connect("/api/v1/namespaces/default/pods/a/exec?command=sh", headers=headers)
            assert refused.value.status == status
        async with session.delete("/api/v1/nodes/guarded", headers=key) as answer:
            assert answer.status == 403
        assert "deleted and created again" in (await perform("drain", uid="another"))["error"]
        assert (await perform("scale", replicas=""))["code"] == 400
        assert not await is_cordoned()

        assert (await perform("drain"))["revision"]
        assert await is_cordoned()
        await perform("cordon", unschedulable=False)
        assert not await is_cordoned()
        await perform("delete")
        assert (await rest.get("/api/v1/nodes/guarded")).status == 404


async def test_another_account_cannot_use_the_code_from_the_browsers_command_line(cluster: InProcessCluster) -> None:
    async def sign_in(uid: int) -> int:
        os.seteuid(uid)  # a socket belongs to the account that creates it
        try:
            connection = socket.socket()
        finally:
            os.seteuid(0)
        connection.connect(("127.0.0.1", proxy.port))
        reader, writer = await asyncio.open_connection(sock=connection)
        code = proxy.launch_address.rpartition("=")[2]
        writer.write(f"POST /ui/session HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {code}\r\n\r\n".encode())
        response = await reader.read()
        writer.close()
        return int(response.split()[1])

    async with proxied(cluster) as proxy:
        assert [await sign_in(uid) for uid in (NOBODY, 0, 0)] == [401, 200, 401]


@pytest.mark.parametrize(
    "first",
    [
        "GET /ui/ HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\n\r\n",
        "GET /ui/ HTTP/1.1\r\nHost: localhost\r\nX: a\nConnection: keep-alive\r\n\r\n",
        "GET /ui/../api/v1/namespaces HTTP/1.1\r\nHost: localhost\r\n\r\n",
        "GET /ui/ HTTP/1.1\r\nHost: localhost\r\n\r\n",
        "GET /version HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer {key}\r\nUpgrade: websocket\r\n\r\n",
    ],
)
async def test_no_second_request_of_a_connection_gets_past_the_proxy(cluster: InProcessCluster, first: str) -> None:
    second = "GET /api/v1/namespaces HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
    async with proxied(cluster) as proxy:
        reader, writer = await asyncio.open_connection("127.0.0.1", proxy.port)
        writer.write((first.format(key=proxy._key) + second).encode())
        received = await reader.read()
        writer.close()
    assert received.count(b"HTTP/1.1 ") == 1
    assert b"NamespaceList" not in received


@pytest.mark.release
async def test_steer_ui_prints_an_address_until_it_is_interrupted(
    cluster: InProcessCluster, rest: Rest, tmp_path: Path
) -> None:
    folder = cluster.folder
    files = folder / "ca" / "ca.crt", folder / "admin.crt", folder / "admin.key"
    configuration.save(ClusterConfig("tried", ("127.0.0.1:1",), *files, server=rest.base), tmp_path / "config.yaml")
    words = ("--config", str(tmp_path / "config.yaml"), "ui", "--port", "0", "--no-open", "-o", "json")
    command = await asyncio.create_subprocess_exec(sys.executable, "-m", "steersman_cli", *words, stdout=PIPE)
    assert command.stdout is not None
    address = json.loads(await command.stdout.readline())["url"]
    async with aiohttp.ClientSession() as session, session.get(address) as answer:
        assert "<title>Steersman</title>" in await answer.text()
    command.send_signal(signal.SIGINT)
    assert await command.wait() == 0


async def test_a_browsers_certificate_does_not_count_for_another_sites_page(rest: Rest) -> None:
    foreign = {"Sec_Fetch_Site": "cross-site", "Sec_Fetch_Mode": "no-cors"}
    assert (await rest.ask("POST", "/api/v1/namespaces", {"metadata": {"name": "forged"}}, **foreign)).status == 403
    assert (await rest.get("/api/v1/namespaces", Sec_Fetch_Site="same-origin")).status == 200
    # Chromium's WebSockets have no Sec-Fetch-Site.
    terminal, pods = "/api/v1/namespaces/default/pods/a/exec?command=sh&stdout=1", "/api/v1/pods?limit=1"
    for path, origin, agent, is_refused in (
        (terminal, "https://elsewhere.example", "Mozilla/5.0", True),
        (terminal, "http://127.0.0.1:8080", "Mozilla/5.0", True),
        (pods, "https://elsewhere.example", "Mozilla/5.0", True),
        (terminal, rest.base, "Mozilla/5.0", False),
        (terminal, "http://localhost", "Go-http-client/1.1", False),
        (pods, "http://127.0.0.1:7480", "Mozilla/5.0", True),
    ):
        assert ((await rest.get(path, Origin=origin, User_Agent=agent)).status == 403) == is_refused, (path, origin)
    page = await rest.get("/ui/")
    assert "script-src 'self'" in page.headers["Content-Security-Policy"]
    assert (await rest.get("/ui/..%2fmain.py")).status == 404
