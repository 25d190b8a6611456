"""A new agent replaces an outdated Envoy, while clients send requests on new and on kept-alive connections.

The clients use plain sockets, because an HTTP library would hide a broken connection by retrying.
"""

from __future__ import annotations

import asyncio
import json
import subprocess
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing
from pathlib import Path

import aiohttp
import pytest
from aiohttp import web
from msgspec.structs import replace

from steersman.types.proxy import HeaderChanges
from steersman_common.network.ingressproxy import USER
from steersman_node.envoy import instance, process, replacement
from steersman_node.envoy.program import bundled_envoy
from tests.integration.envoy.conftest import Node, named, upgrade
from tests.support.patience import until
from tests.unit.control.ingress.asking import ingress, rule

CLIENTS = 4  # of each kind
ONCE = {"connection": "close"}  # an idle connection would keep the old Envoy running
REQUEST = b"GET / HTTP/1.1\r\nhost: web.example\r\n\r\n"


async def request(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> tuple[str, bool]:
    """Return the response's status, and whether the connection may be used again."""
    writer.write(REQUEST)
    head = (await reader.readuntil(b"\r\n\r\n")).decode().lower()
    await reader.readexactly(int(head.partition("content-length: ")[2].split()[0]))
    return head.split()[1], "connection: close" not in head


@asynccontextmanager
async def no_request_fails(node: Node) -> AsyncIterator[None]:
    results: Counter[str] = Counter()
    done = asyncio.Event()

    async def client(*, keeps_alive: bool) -> None:
        while not done.is_set():
            try:
                reader, writer = await asyncio.open_connection("127.0.0.1", node.ports[80])
                with closing(writer):
                    while not done.is_set():
                        status, is_reusable = await request(reader, writer)
                        results[status] += 1
                        await asyncio.sleep(0.005)
                        if not (keeps_alive and is_reusable):
                            break
            except (OSError, EOFError) as error:
                results[repr(error)] += 1
                await asyncio.sleep(0.05)

    clients = [asyncio.create_task(client(keeps_alive=kind)) for kind in (True, False) * CLIENTS]
    try:
        await until(lambda: results.total() > len(clients), "the clients have started")
        yield
        before = results.total()
        await until(lambda: results.total() > before + 5 * len(clients), "the clients continue")
    finally:
        done.set()
        await asyncio.gather(*clients)
    assert results.keys() == {"200"}, results


@pytest.fixture
async def serving(node: Node, session: aiohttp.ClientSession, monkeypatch: pytest.MonkeyPatch) -> Node:
    """A node whose Envoy serves an Ingress."""
    monkeypatch.setattr("steersman_node.envoy.manager.CHECK_PERIOD_S", 0.1)
    monkeypatch.setattr(replacement, "DRAIN_POLL_S", 0.2)
    node.service("web", await node.backend(named("web")))
    node.serve(ingress(rule("/")))
    await node.until(session, lambda status, _: status == 200, headers=ONCE)
    return node


def pids(node: Node) -> set[int]:
    return {envoy.pid for envoy in instance.find_all(node.proxy.process.folder)}


async def until_replaced(node: Node, old: int) -> None:
    await until(lambda: node.proxy.process.pid not in (0, old) or node.events, "another Envoy is the current one")
    assert not node.events
    await until(lambda: pids(node) == {node.proxy.process.pid}, "the other Envoys have stopped")


@pytest.mark.release
async def test_an_envoy_with_another_bootstrap_is_replaced(serving: Node, monkeypatch: pytest.MonkeyPatch) -> None:
    old = serving.proxy.process.pid
    async with no_request_fails(serving):
        await upgrade(serving, monkeypatch)
        await until_replaced(serving, old)


async def test_a_root_envoy_of_a_released_version_is_replaced_by_a_confined_one(
    serving: Node, session: aiohttp.ClientSession
) -> None:
    folder = serving.proxy.process.folder
    await serving.stop()
    await serving.proxy.process.stop()
    admin = "run/admin.sock"
    bootstrap = process.bootstrap(folder, "node-1") | {"admin": {"address": {"pipe": {"path": str(folder / admin)}}}}
    bootstrap["dynamic_resources"]["ads_config"]["grpc_services"] = [{"envoy_grpc": {"cluster_name": "agent"}}]
    (folder / "bootstrap.json").write_text(json.dumps(bootstrap))
    command = [bundled_envoy(), "-c", folder / "bootstrap.json", *process.FLAGS, "--concurrency", "2"]
    with subprocess.Popen(command) as old:  # noqa: ASYNC220 - it returns at once
        try:
            (folder / "pid").write_text(str(old.pid))
            await until((folder / admin).exists, "it has started")
            serving.assignments.synced = False
            serving.start()
            await serving.until(session, lambda status, _: status == 200, headers=ONCE)
            async with no_request_fails(serving):
                assert serving.proxy.process.pid == old.pid
                serving.assignments.synced = True
                await until_replaced(serving, old.pid)
        finally:
            old.kill()
    assert f"\nUid:\t{USER}\t" in Path(f"/proc/{serving.proxy.process.pid}/status").read_text()


async def test_an_envoy_that_cannot_start_leaves_the_old_one_serving(serving: Node) -> None:
    old = serving.proxy.process.pid
    async with no_request_fails(serving):
        await serving.stop()
        serving.start(Path("/bin/false"))
        await until(lambda: serving.events, "the failure is reported")
    [(reason, message)] = serving.events
    assert (reason, serving.proxy.process.pid) == ("ProxyNotReplaced", old)
    assert "the new Envoy exited" in message


@pytest.mark.release
async def test_an_envoy_that_rejects_a_listener_leaves_the_old_one_serving(
    serving: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The new Envoy runs as another user, so it cannot share the port."""
    old = serving.proxy.process.pid
    monkeypatch.setattr(
        "steersman_node.envoy.process.module_command",
        lambda _name, _folder, _namespaces, _root, *command: list(command),
    )
    async with no_request_fails(serving):
        await upgrade(serving, monkeypatch)
        await until(lambda: serving.events, "the failure is reported")
        await until(lambda: pids(serving) == {old}, "the new Envoy has stopped")
    [(reason, message)] = serving.events
    assert (reason, serving.proxy.process.pid) == ("ProxyNotReplaced", old)
    assert "rejected tcp-" in message


@pytest.mark.release
@pytest.mark.parametrize("step", ["make_current", "_close_listeners"])
async def test_the_next_agent_finishes_an_interrupted_replacement(
    serving: Node, monkeypatch: pytest.MonkeyPatch, step: str
) -> None:
    old, reached = serving.proxy.process.pid, asyncio.Event()

    def killed(*_arguments: object) -> None:
        reached.set()
        raise asyncio.CancelledError

    async with no_request_fails(serving):
        await upgrade(serving, monkeypatch)
        with monkeypatch.context() as patch:
            patch.setattr(replacement if step == "_close_listeners" else process.EnvoyProcess, step, killed)
            await until(reached.is_set, "the agent is at that step")
            await serving.stop()
        assert len(pids(serving)) == 2
        serving.start()
        await until_replaced(serving, old)


@pytest.mark.release
async def test_a_websocket_stays_open_until_the_time_is_up(
    serving: Node, session: aiohttp.ClientSession, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def mirror(request: web.Request) -> web.WebSocketResponse:
        stream = web.WebSocketResponse()
        await stream.prepare(request)
        async for message in stream:
            await stream.send_str(message.data)
        return stream

    old = serving.proxy.process.current
    serving.service("web", await serving.backend(mirror))
    await serving.until(session, lambda status, _: status == 400, headers=ONCE)
    async with session.ws_connect(serving.url()) as stream:
        await upgrade(serving, monkeypatch)
        await until(lambda: serving.proxy.process.pid != old.pid, "another Envoy is the current one")
        await until(lambda: not listens(old.pid), "the old Envoy has closed its port")
        await stream.send_str("still here")
        assert await stream.receive_str() == "still here"

        monkeypatch.setattr(replacement, "LINGER_S", 0)
        await until(lambda: not old.is_running, "the old Envoy has stopped")
    [(reason, message)] = serving.events
    assert (reason, message.split()[:2]) == ("ProxyConnectionsClosed", ["closed", "1"])


def listens(pid: int) -> bool:
    listing = subprocess.run(["ss", "-Hltunp"], capture_output=True, text=True, check=True).stdout
    return f"pid={pid}," in listing


@pytest.mark.release
async def test_a_route_that_envoy_rejects_does_not_prevent_the_replacement(
    serving: Node, monkeypatch: pytest.MonkeyPatch
) -> None:
    old = serving.proxy.process.pid
    serving.serve(ingress(rule("/")), ingress(rule("/", host="bad.example"), "bad"))
    hosts = serving.assignments.objects["ProxyHost"]
    host, invalid = hosts["http-80/bad.example"], HeaderChanges(set=((":path", "/other"),))
    hosts[host.key] = replace(host, routes=(replace(host.routes[0], request_headers=invalid), *host.routes[1:]))
    async with no_request_fails(serving):
        await upgrade(serving, monkeypatch)
        await until(lambda: old not in pids(serving), "the old Envoy has stopped")
    assert {reason for reason, _ in serving.events} == {"ProxyRefused"}


def test_the_same_program_at_another_path_needs_no_replacement(tmp_path: Path) -> None:
    envoys = process.EnvoyProcess(tmp_path, "node-1")
    for name, content in ("a", "1.40"), ("b", "1.40"), ("c", "1.41"):
        (tmp_path / name).write_text(content)
    first, moved, newer = (envoys.fingerprint(tmp_path / name) for name in "abc")
    assert first == moved != newer
