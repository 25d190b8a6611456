"""The page at /ui, as a browser has it, and the way of a browser to it."""

from __future__ import annotations

import asyncio
import json
import shutil
import signal
import sys
from asyncio.subprocess import PIPE
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any

import aiohttp
import pytest
import yaml
from playwright.async_api import Page, async_playwright

from steersman import config as configuration
from steersman.cli.insight.dashboardserver import DashboardServer
from steersman.clock import SystemEntropy
from steersman.config import ClusterConfig
from tests.integration.served import Cluster, Rest
from tests.patience import PATIENCE_S

MARKUP = "<img src=x onerror=alert(1)>"
CONTAINERS = [{"name": "app", "image": "app:v1"}]
QUIET = [
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-gpu",
    "--disable-quic",
    "--disable-sync",
]
Open = Callable[..., Any]


@asynccontextmanager
async def proxied(cluster: Cluster, user: str = "admin") -> AsyncIterator[DashboardServer]:
    proxy = DashboardServer(
        cluster.rest().base, cluster.tls(user), SystemEntropy(), {"cluster": "tried", "namespace": "default"}
    )
    await proxy.start()
    try:
        yield proxy
    finally:
        await proxy.stop()


@pytest.fixture(scope="session")
async def browser() -> AsyncIterator[Any]:
    async with async_playwright() as playwright:
        chromium = await playwright.chromium.launch(executable_path=shutil.which("chromium"), args=QUIET)
        yield chromium
        await chromium.close()


@pytest.fixture
async def opened(cluster: Cluster, browser: Any) -> AsyncIterator[Open]:
    """Opens the page, signed in; nothing in it may fail, and nothing of an object may run."""
    contexts, faults = [], []

    @asynccontextmanager
    async def open_page(user: str = "admin") -> AsyncIterator[Page]:
        async with proxied(cluster, user) as proxy:
            context = await browser.new_context()
            contexts.append(context)
            context.set_default_timeout(PATIENCE_S * 1000)
            page = await context.new_page()
            page.on("dialog", lambda dialog: faults.append(dialog.message))
            page.on("pageerror", lambda error: faults.append(str(error)))
            page.on(
                "console", lambda message: faults.append(message.text) if "Content Security" in message.text else None
            )
            await page.goto(proxy.address)
            yield page
            await context.close()

    yield open_page
    assert not faults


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
        await page.get_by_role("link", name="History").click()
        await page.get_by_text("admin created it").wait_for()
        now = (await rest.get("/ui/api/moment")).json["time"]

        await rest.ask("DELETE", f"{path}/late")
        await page.get_by_text("This object has been deleted").wait_for()
        await page.get_by_role("link", name="Workloads").click()
        await link.wait_for(state="detached")
        await page.evaluate("time => { location.hash = `#/workloads?at=${time}` }", now)
        await link.wait_for()
        await page.keyboard.press("Escape")
        await link.wait_for(state="detached")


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
        await page.get_by_text('User "alice" cannot list resource "nodes"').wait_for()
        await page.evaluate("name => { location.hash = `#/workloads?namespace=${name}` }", namespace)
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
        await page.get_by_role("link", name="later").wait_for()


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


async def test_only_who_was_given_the_address_reads_through_the_proxy_and_nobody_writes(cluster: Cluster) -> None:
    async with proxied(cluster) as proxy, aiohttp.ClientSession(f"http://127.0.0.1:{proxy.port}") as session:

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
        ):
            assert (await send(method, path, key))[0] == 403, path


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
async def test_no_second_request_of_a_connection_gets_past_the_proxy(cluster: Cluster, first: str) -> None:
    second = "GET /api/v1/namespaces HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
    async with proxied(cluster) as proxy:
        reader, writer = await asyncio.open_connection("127.0.0.1", proxy.port)
        writer.write((first.format(key=proxy._key) + second).encode())
        received = await reader.read()
        writer.close()
    assert received.count(b"HTTP/1.1 ") == 1
    assert b"NamespaceList" not in received


async def test_steer_ui_prints_an_address_until_it_is_interrupted(cluster: Cluster, rest: Rest, tmp_path: Path) -> None:
    folder = cluster.folder
    files = folder / "ca" / "ca.crt", folder / "admin.crt", folder / "admin.key"
    configuration.save(ClusterConfig("tried", ("127.0.0.1:1",), *files, server=rest.base), tmp_path / "config.yaml")
    words = ("--config", str(tmp_path / "config.yaml"), "ui", "--port", "0", "--no-open", "-o", "json")
    command = await asyncio.create_subprocess_exec(sys.executable, "-m", "steersman.cli", *words, stdout=PIPE)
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
    page = await rest.get("/ui/")
    assert "script-src 'self'" in page.headers["Content-Security-Policy"]
    assert (await rest.get("/ui/..%2fmain.py")).status == 404
