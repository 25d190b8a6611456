"""How a request reaches a webhook or an OIDC issuer: its path, redirects and the HTTP proxy."""

import asyncio
import base64
import ssl

import aiohttp
import pytest
from aiohttp import web

from steersman.clock import SystemClock
from steersman_control.api.authentication.oidc import _Fetcher
from steersman_control.api.webhooks.client import WebhookClient, WebhookError
from steersman_control.ca import files

REDIRECTS = {"/moved": "/check", "/loop": "/loop", "/away": "https://127.0.0.2:1/check"}


async def answer(request):
    if request.path in REDIRECTS:
        return web.Response(status=307, headers={"Location": REDIRECTS[request.path]})
    return web.Response(body=request.raw_path.partition("?")[0].encode() + b" " + await request.read())


@pytest.fixture
async def call(api, tmp_path):
    """Return a function that calls a path of a webhook, which answers with the path and the body that it got."""
    files.create_ca(tmp_path, SystemClock())
    files.create_member(tmp_path, tmp_path, "hook", ["127.0.0.1"], SystemClock())
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(tmp_path / "member.crt", tmp_path / "member.key")
    runner = web.ServerRunner(web.Server(answer))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=tls).start()
    client = WebhookClient(api.context, None)
    bundle = base64.b64encode((tmp_path / "ca.crt").read_bytes()).decode()

    def post(path, origin=f"https://127.0.0.1:{runner.addresses[0][1]}"):
        return client.post({"url": origin + path, "caBundle": bundle}, b"review", 30)

    yield post
    await client.close()
    await runner.cleanup()


@pytest.mark.parametrize("path", ["/check", "//check", "/check/", "/a/..//check", "/moved"])
async def test_the_path_is_cleaned_and_a_redirect_is_followed(call, path):
    assert await call(path) == b"/check review"


@pytest.mark.parametrize(("path", "message"), [("/loop", "stopped after 10 redirects"), ("/away", "another server")])
async def test_redirects_are_limited(call, path, message):
    with pytest.raises(WebhookError, match=message):
        await call(path)


@pytest.fixture
async def proxied(monkeypatch):
    """Set HTTPS_PROXY to a proxy that refuses every request, and return the requests' first lines."""
    lines = []

    async def refuse(reader, writer):
        lines.append((await reader.readuntil(b"\r\n\r\n")).splitlines()[0])
        writer.write(b"HTTP/1.1 403 Forbidden\r\nContent-Length: 0\r\n\r\n")
        writer.close()

    async with await asyncio.start_server(refuse, "127.0.0.1", 0) as server:
        monkeypatch.setenv("HTTPS_PROXY", f"http://ann:hunter2@127.0.0.1:{server.sockets[0].getsockname()[1]}")
        monkeypatch.setenv("NO_PROXY", "other.invalid")
        # Without the proxy, the name must not be looked up either.
        monkeypatch.setattr(aiohttp.TCPConnector, "_resolve_host", only_loopback(aiohttp.TCPConnector._resolve_host))
        yield lines


def only_loopback(resolve):
    def checked(connector, host, *arguments, **options):
        assert host == "127.0.0.1"
        return resolve(connector, host, *arguments, **options)

    return checked


async def test_a_webhooks_url_is_reached_through_the_proxy(call, proxied):
    with pytest.raises(WebhookError) as error:
        await call("/check", "https://hook.invalid")
    assert proxied == [b"CONNECT hook.invalid:443 HTTP/1.1"]
    assert "hunter2" not in str(error.value)


async def test_an_issuers_keys_are_fetched_through_the_proxy(proxied):
    with pytest.raises(aiohttp.ClientHttpProxyError):
        await _Fetcher("")("https://login.invalid/keys")
    assert proxied == [b"CONNECT login.invalid:443 HTTP/1.1"]
