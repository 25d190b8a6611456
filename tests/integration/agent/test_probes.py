"""Probes against servers on the loopback."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import grpc.aio
import pytest
from grpc_health.v1 import health, health_pb2, health_pb2_grpc

from steersman.clock import ManualClock
from steersman.types.core import Container, LifecycleHandler, Probe
from steersman_common.transport import httpserver
from steersman_node.metrics import NodeMetrics
from steersman_node.metrics.host import Host
from steersman_node.metrics.pages import Pages, PageSources
from steersman_node.metrics.usage import Reader, Size
from steersman_node.pods.probes import Target, check, notify
from tests.support.fake_runtime import FakeRuntime


def probe(**action: Any) -> Probe:
    return Probe.from_dict({"timeoutSeconds": 100, **action})


def target(port: int = 0) -> Target:
    container = Container.from_dict({"name": "c", "ports": [{"name": "web", "containerPort": port}] if port else []})
    return Target(FakeRuntime(ManualClock()), container, "id", "127.0.0.1")


@asynccontextmanager
async def server(answers: Sequence[bytes], requests: list[bytes], *, reads_request: bool = True) -> AsyncIterator[int]:
    """A port that gives one answer after the other, and the last one again and again."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(asyncio.IncompleteReadError, OSError):
            requests.append(await reader.readuntil(b"\r\n\r\n"))
        writer.write(answers[min(len(requests), len(answers)) - 1])
        writer.close()
        with suppress(OSError):
            await writer.wait_closed()
        done.set()

    done = asyncio.Event()
    listening = await asyncio.start_server(serve, "127.0.0.1", 0)
    async with listening:
        yield listening.sockets[0].getsockname()[1]
        if reads_request:
            await done.wait()


@pytest.mark.parametrize("kind", ["httpGet", "tcpSocket", "grpc"])
async def test_a_refused_connection_is_a_failure(kind: str) -> None:
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        assert (await check(probe(**{kind: {"port": closed.getsockname()[1]}}), target())).name == "failure"


@pytest.mark.parametrize(
    ("answer", "ok", "message"),
    [
        (b"HTTP/1.1 200 OK\r\n\r\n", True, ""),
        (b"HTTP/1.0 200\r\n\r\n", True, ""),
        (b"HTTP/1.1 404 Not Found\r\n\r\n", False, "HTTP probe failed with statuscode: 404"),
        (b"nonsense\r\n", False, "malformed HTTP response"),
        (b"", False, "EOF"),
    ],
)
async def test_an_http_answer_below_400_is_well(answer: bytes, ok: bool, message: str) -> None:
    requests: list[bytes] = []
    async with server([answer], requests) as port:
        headers = [{"name": "X-Probe", "value": "1"}]
        outcome = await check(probe(httpGet={"port": "web", "path": "/ok", "httpHeaders": headers}), target(port))
    assert outcome.ok is ok
    assert ok or message in outcome.message
    assert requests[0].startswith(b"GET /ok HTTP/1.1\r\n")
    assert b"X-Probe: 1\r\n" in requests[0]


@pytest.mark.parametrize(
    ("location", "then", "ok", "message", "paths"),
    [
        ("/sick?why=1", b"HTTP/1.1 500 Oh\r\n\r\n", False, "statuscode: 500", [b"/", b"/sick?why=1"]),
        ("well", b"HTTP/1.1 200 OK\r\n\r\n", True, "", [b"/", b"/well"]),
        ("http://elsewhere.example/", b"", True, "Probe terminated redirects, Response body: there", [b"/"]),
        ("", b"", True, "Probe terminated redirects", [b"/"]),
        ("/", None, False, "stopped after 10 redirects", [b"/"] * 10),
    ],
)
async def test_redirects_are_followed_on_the_same_host_only(
    location: str, then: bytes | None, ok: bool, message: str, paths: list[bytes]
) -> None:
    requests: list[bytes] = []
    found = f"HTTP/1.1 302 Found\r\nLocation: {location}\r\nContent-Length: 5\r\n\r\nthere!".encode()
    async with server([found] if then is None else [found, then], requests) as port:
        outcome = await check(probe(httpGet={"port": port}), target())
    assert outcome.ok is ok
    assert message in outcome.message
    assert outcome.warning is ("terminated" in message)
    assert [request.split()[1] for request in requests] == paths


async def test_a_hook_has_reached_a_server_that_answers_whatever_it_says() -> None:
    for answer, ok in ((b"HTTP/1.1 404 Not Found\r\n\r\n", True), (b"", False)):
        async with server([answer], []) as port:
            hook = LifecycleHandler.from_dict({"httpGet": {"port": port}})
            assert (await notify(hook, target(), print)).ok is ok


async def test_a_closed_port_is_reported_as_the_kubelet_does() -> None:
    async with server([b""], [], reads_request=False) as port:
        pass
    for action in ({"tcpSocket": {"port": port}}, {"httpGet": {"port": port}}):
        outcome = await check(probe(**action), target())
        assert not outcome.ok
        assert f"dial tcp 127.0.0.1:{port}: connect: connection refused" in outcome.message
    far = await check(probe(httpGet={"port": port, "host": "::1", "path": "/ok"}), target())
    assert far.message.startswith(f'Get "http://[::1]:{port}/ok": dial tcp [::1]:{port}: connect: ')
    unnamed = await check(probe(tcpSocket={"port": "nope"}), target())
    assert not unnamed.ok
    assert "couldn't find port: 'nope'" in unnamed.message


async def test_an_open_port_is_well() -> None:
    async with server([b""], []) as port:
        assert (await check(probe(tcpSocket={"port": port}), target())).ok


async def test_a_grpc_service_says_how_it_is() -> None:
    serving = grpc.aio.server()
    servicer = health.aio.HealthServicer()
    health_pb2_grpc.add_HealthServicer_to_server(servicer, serving)
    port = serving.add_insecure_port("127.0.0.1:0")
    await serving.start()
    await servicer.set("db", health_pb2.HealthCheckResponse.NOT_SERVING)
    try:
        assert (await check(probe(grpc={"port": port}), target())).ok
        sick = await check(probe(grpc={"port": port, "service": "db"}), target())
        assert not sick.ok
        assert "NOT_SERVING" in sick.message
        unknown = await check(probe(grpc={"port": port, "service": "x"}), target())
        assert not unknown.ok
        assert "NOT_FOUND" in unknown.message
    finally:
        await serving.stop(None)


async def test_metrics_are_served_and_garbage_is_survived(tmp_path: Path) -> None:
    metrics = NodeMetrics()
    metrics.fenced.inc()
    problem = {"is": ""}
    runtime, clock = FakeRuntime(ManualClock()), ManualClock()
    reader = Reader(runtime, Host(), "none", tmp_path, tmp_path, Size(1, 1 << 30), clock)
    sources = PageSources("node-1", lambda: problem["is"], lambda: [b'{"secret":"shown to nobody here"}'], dict, {})
    listener = httpserver.listen("127.0.0.1", 0)
    port = listener.getsockname()[1]
    serving = asyncio.ensure_future(httpserver.serve(listener, Pages(metrics, reader, sources).public))

    async def ask(request: bytes) -> bytes:
        reader, writer = await asyncio.open_connection("127.0.0.1", port)
        writer.write(request)
        writer.write_eof()
        answer = await reader.read()
        writer.close()
        return answer

    try:
        assert b"steersman_node_fenced_pods_total 1.0" in await ask(b"GET /metrics HTTP/1.1\r\n\r\n")
        text = await ask(b"GET /metrics HTTP/1.1\r\n\r\n")
        for family in (
            "steersman_node_pod_start_phase_seconds histogram",
            "steersman_node_image_pulls_total counter",
            "steersman_node_session_up gauge",
            "steersman_image_pull_seconds histogram",
            "steersman_runtime_operation_seconds histogram",
            "steersman_network_attach_seconds histogram",
            "steersman_proxy_sync_seconds histogram",
            "steersman_proxy_sync_failures_total counter",
            "process_resident_memory_bytes gauge",
        ):
            assert f"# TYPE {family}".encode() in text, family
        await ask(b"\x16\x03\x01 garbage \xff\n\n")
        assert (await ask(b"GET /healthz HTTP/1.1\r\n\r\n")).startswith(b"HTTP/1.1 200")
        problem["is"] = "container runtime is down"
        assert b"503" in await ask(b"GET /healthz HTTP/1.1\r\n\r\n")
        assert b"404" in await ask(b"GET / HTTP/1.1\r\n\r\n")
        assert b"machine_memory_bytes" in await ask(b"GET /metrics/cadvisor HTTP/1.1\r\n\r\n")
        assert b"404" in await ask(b"GET /pods HTTP/1.1\r\n\r\n"), "nobody is authenticated here"
    finally:
        serving.cancel()
        await asyncio.wait([serving])
        listener.close()
