"""HTTP probes and hooks send what the kubelet sends, and judge a response as it does.

The expected requests and results are those of Go 1.26's net/http, set up as in the kubelet's prober.
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from typing import Any

import pytest

from steersman.clock import ManualClock
from steersman.types.core import Container, LifecycleHandler, Probe
from steersman_node.pods import probes
from tests.support.fake_runtime import FakeRuntime

OK = b"HTTP/1.1 200 OK\r\n"
EMPTY = OK + b"Content-Length: 0\r\n\r\n"
CHUNKED = OK + b"Transfer-Encoding: chunked\r\n\r\n"
TARGET = probes.Target(FakeRuntime(ManualClock()), Container(name="main"), "id", "127.0.0.1")

# A response, whether the server then closes the connection, and the probe's result.
RESPONSES = {
    "early hints": (b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n" + EMPTY, False, "success"),
    "continue, then an error": (b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 500 No\r\n\r\n", True, "failure"),
    "switching protocols": (b"HTTP/1.1 101 Switching\r\n\r\n", True, "failure"),
    "bare line feeds": (b"HTTP/1.1 200 OK\nContent-Length: 2\n\nok", False, "success"),
    "no reason": (b"HTTP/1.1 200\r\nContent-Length: 0\r\n\r\n", False, "success"),
    "two spaces": (b"HTTP/1.1  200  OK\r\nContent-Length: 0\r\n\r\n", False, "success"),
    "version 2.0": (b"HTTP/2.0 200 OK\r\nContent-Length: 0\r\n\r\n", False, "success"),
    "space in a name": (OK + b"Powered By : me\r\nContent-Length: 0\r\n\r\n", False, "success"),
    "folded header": (OK + b"A: b\r\n c\r\nContent-Length: 0\r\n\r\n", False, "success"),
    "Latin-1": (b"HTTP/1.1 200 \xe9\r\nA: \xe9\r\nContent-Length: 0\r\n\r\n", False, "success"),
    "many headers": (OK + b"A: b\r\n" * 500 + b"Content-Length: 0\r\n\r\n", False, "success"),
    "long header": (OK + b"A: " + b"b" * 100_000 + b"\r\nContent-Length: 0\r\n\r\n", False, "success"),
    "repeated length": (OK + b"Content-Length: 2\r\ncontent-length: 2 \r\n\r\nok", False, "success"),
    "longer than its length": (OK + b"Content-Length: 2\r\n\r\nok\nmore", False, "success"),
    "length and chunks": (CHUNKED[:-2] + b"Content-Length: 99\r\n\r\n2\r\nok\r\n0\r\n\r\n", False, "success"),
    "chunks in 1.0": (b"HTTP/1.0 200 OK\r\nTransfer-Encoding: chunked\r\n\r\nok", True, "success"),
    "sloppy chunks": (CHUNKED + b"2 \r\nok\r\n1;a=b\r\n!\r\n0\r\nA: b\r\n\r\nmore", False, "success"),
    "no content with a length": (b"HTTP/1.1 204 No Content\r\nContent-Length: 5\r\n\r\n", False, "success"),
    "not modified": (b"HTTP/1.1 304 Not Modified\r\nLocation: /\r\n\r\n", False, "success"),
    "endless body": (OK + b"\r\n" + b"x" * 20_000, False, "success"),
    "ends with the connection": (OK + b"\r\nok", True, "success"),
    "no end of the headers": (OK, True, "failure"),
    "invalid length": (OK + b"Content-Length: two\r\n\r\nok", True, "failure"),
    "shorter than its length": (OK + b"Content-Length: 5\r\n\r\nok", True, "unknown"),
    "invalid chunks": (CHUNKED + b"ok\r\n", True, "unknown"),
}

TARGETS = {
    "healthz": "/healthz",
    "/a b/é": "/a%20b/%C3%A9",
    "/a%2Fb": "/a%2Fb",
    "/a%2Fb c(d)": "/a/b%20c%28d%29",
    "/a(b)[c]": "/a(b)[c]",
    "/100%?a=b": "/100%25%3Fa=b",
    "/a?b=c%20d&e=%#f": "/a?b=c%20d&e=%",
    "/a?": "/a?",
    "?a=b": "/?a=b",
    "/a/../b//c": "/a/../b//c",
    "//a/b": "/b",
    "http://localhost:80/b": "/b",
    "/a\r\nB: c": "/a%0D%0AB:%20c",
}


@asynccontextmanager
async def server(
    *responses: bytes, closes: bool = True, host: str = "127.0.0.1", tls: ssl.SSLContext | None = None
) -> AsyncIterator[tuple[int, list[list[str]]]]:
    """Yield a port that sends the responses in turn, and the lines of the requests that it receives."""
    requests: list[list[str]] = []
    handlers: list[Any] = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        handlers.append(asyncio.current_task())
        with suppress(OSError):
            requests.append((await reader.read(1 << 16)).decode(errors="replace").strip().split("\r\n"))
            writer.write(responses[min(len(requests), len(responses)) - 1])
            if not closes:
                await reader.read()
        writer.close()
        with suppress(OSError):
            await writer.wait_closed()

    async with await asyncio.start_server(serve, host, 0, ssl=tls) as listener:
        yield listener.sockets[0].getsockname()[1], requests
        await asyncio.gather(*handlers)


async def check(port: int, target: probes.Target = TARGET, timeout_s: int = 100, **action: Any) -> probes.ProbeResult:
    probe = Probe.from_dict({"timeoutSeconds": timeout_s, "httpGet": {"port": port, **action}})
    return await probes.check(probe, target)


def headers(*pairs: str) -> list[dict[str, str]]:
    return [dict(zip(("name", "value"), pair.split("="), strict=True)) for pair in pairs]


@pytest.mark.parametrize("name", RESPONSES)
async def test_a_response_is_judged_as_by_the_kubelet(name: str) -> None:
    response, closes, expected = RESPONSES[name]
    async with server(response, closes=closes) as (port, _):
        assert (await check(port, timeout_s=20)).name == expected


async def test_a_server_that_hangs_after_its_headers_does_not_pass(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(probes, "TRIES", 1)
    async with server(OK + b"Content-Length: 5\r\n\r\n", closes=False) as (port, _):
        result = await check(port, timeout_s=1)
    assert not result.ok
    assert "context deadline exceeded" in result.message


@pytest.mark.parametrize("path", TARGETS)
async def test_the_path_is_escaped(path: str) -> None:
    async with server(EMPTY) as (port, requests):
        await check(port, path=path)
    assert requests[0][0] == f"GET {TARGETS[path]} HTTP/1.1"


@pytest.mark.parametrize(
    ("given", "sent"),
    [
        ([], ["User-Agent: kube-probe/1.37", "Accept: */*"]),
        (["accept=", "user-agent="], []),
        (["x-b=2", "X-B=1", "Accept=a/b", "User-Agent=me"], ["User-Agent: me", "Accept: a/b", "X-B: 2", "X-B: 1"]),
    ],
)
async def test_headers_replace_the_defaults_and_may_repeat(given: list[str], sent: list[str]) -> None:
    async with server(EMPTY) as (port, requests):
        await check(port, httpHeaders=headers(*given))
    assert requests[0][1:] == [f"Host: 127.0.0.1:{port}", *sent, "Connection: close"]


async def test_a_line_break_in_a_header_is_not_sent() -> None:
    async with server(EMPTY) as (port, requests):
        result = await check(port, httpHeaders=headers("A=b\r\nC: d"))
    assert (result.ok, requests) == (False, [])
    assert 'invalid header field value for "A"' in result.message


async def test_only_a_relative_redirect_keeps_the_host_header() -> None:
    async with server(EMPTY) as (last_port, last):
        found = b"HTTP/1.1 302 Found\r\nLocation: %s\r\n\r\n"
        async with server(found % b"a b", found % b"http://127.0.0.1:%d" % last_port, closes=False) as (port, requests):
            assert (await check(port, httpHeaders=headers("host=shop.example"))).ok
    assert requests[1][:2] == ["GET /a%20b HTTP/1.1", "Host: shop.example"]
    assert last[0][:2] == ["GET / HTTP/1.1", f"Host: 127.0.0.1:{last_port}"]


async def test_an_ipv6_address_is_in_brackets() -> None:
    async with server(EMPTY, host="::1") as (port, requests):
        assert (await check(port, replace(TARGET, address="::1"))).ok
    assert requests[0][1] == f"Host: [::1]:{port}"


async def test_https_accepts_any_certificate(tmp_path: Any) -> None:
    command = (
        "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=other -out crt -keyout key"
    )
    await (await asyncio.create_subprocess_exec(*command.split(), cwd=tmp_path)).wait()
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "crt", tmp_path / "key")
    async with server(OK + b"\r\nok", tls=tls) as (port, _):
        assert (await check(port, scheme="HTTPS")).ok


async def test_an_https_hook_falls_back_to_http_without_its_credentials_and_a_probe_does_not() -> None:
    reasons: list[str] = []
    async with server(EMPTY) as (port, requests):
        action = {"port": port, "scheme": "HTTPS", "httpHeaders": headers("Authorization=secret")}
        assert "server gave HTTP response to HTTPS client" in (await check(**action)).message
        hook = LifecycleHandler.from_dict({"httpGet": action})
        assert (await probes.notify(hook, TARGET, lambda reason, _: reasons.append(reason))).ok
    assert requests[-1][2:] == ["User-Agent: kube-lifecycle/1.37", "Accept: */*", "Accept-Encoding: gzip"]
    assert reasons == ["LifecycleHTTPFallback"]
