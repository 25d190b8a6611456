"""A kubeconfig with insecure-skip-tls-verify, against a gRPC server and a proxy of the test's own."""

import asyncio
import datetime as dt
import os
import socket
import threading
from contextlib import asynccontextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import grpc
import pytest

from steersman import config, kubeconfig
from steersman.clock import ManualClock, SystemClock
from steersman.errors import ApiError
from steersman.transport import GrpcTransport
from steersman.v1 import objects_pb2
from steersman_control.ca import files
from tests.support.patience import PATIENCE_S
from tests.support.relay import relay

REMOTE = "[::ffff:127.0.0.1]"  # on this machine, but not exempt from proxies
CREDENTIALS = "Basic YW5uOnBAc3M="  # ann:p@ss
LONG_AGO = dt.datetime(2001, 1, 1, tzinfo=dt.UTC)


class Proxy(BaseHTTPRequestHandler):
    """Connects every tunnel to the server's `upstream` port."""

    def do_CONNECT(self):
        self.server.targets.append(self.path)
        is_allowed = self.headers["Proxy-Authorization"] == CREDENTIALS
        self.send_response(200 if is_allowed else 407)
        self.end_headers()
        if is_allowed:
            with socket.create_connection(("127.0.0.1", self.server.upstream)) as upstream:
                relay(self.connection, upstream)


@pytest.fixture(autouse=True)
def no_proxy_variables(monkeypatch):
    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)


@pytest.fixture
def proxy(monkeypatch):
    with ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as server:
        server.targets = []
        threading.Thread(target=server.serve_forever, args=(0.01,)).start()
        monkeypatch.setenv("https_proxy", f"http://ann:p%40ss@127.0.0.1:{server.server_port}")
        yield server
        server.shutdown()


@pytest.fixture
def unreachable():
    """An address that refuses direct connections."""
    with socket.socket() as sock:
        sock.bind(("127.0.0.1", 0))
        yield f"{REMOTE}:{sock.getsockname()[1]}"


@asynccontextmanager
async def serving(directory, clock):
    """Yield the port of a server whose certificate was issued at the clock's time."""

    async def kinds(_request, _context):
        return b""

    files.create_ca(directory, clock)
    files.create_member(directory / "member", directory, "member", ["127.0.0.1"], clock)
    pair = (directory / "member/member.key").read_bytes(), (directory / "member/member.crt").read_bytes()
    service = objects_pb2.DESCRIPTOR.services_by_name["Objects"].full_name
    handler = grpc.method_handlers_generic_handler(service, {"Kinds": grpc.unary_unary_rpc_method_handler(kinds)})
    server = grpc.aio.server(handlers=[handler])
    port = server.add_secure_port("127.0.0.1:0", grpc.ssl_server_credentials([pair]))
    await server.start()
    try:
        yield port
    finally:
        await server.stop(None)


async def call(directory, address):
    document = {
        "kind": "Config",
        "current-context": "c",
        "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
        "clusters": [{"name": "c", "cluster": {"server": f"https://{address}", "insecure-skip-tls-verify": True}}],
        "users": [{"name": "u", "user": {"token": "t"}}],
    }
    kubeconfig.write(directory / "kubeconfig", document)
    cluster = await asyncio.to_thread(config.load, directory / "kubeconfig")
    transport = GrpcTransport.from_config(cluster, patience_s=0, connect_timeout_s=PATIENCE_S)
    try:
        await transport.unary("Objects", "Kinds", objects_pb2.KindsRequest())
    finally:
        await transport.close()


async def test_a_server_is_reached_through_a_proxy(tmp_path, proxy, unreachable):
    async with serving(tmp_path, SystemClock()) as proxy.upstream:
        await call(tmp_path, unreachable)
    assert set(proxy.targets) == {unreachable}


@pytest.mark.parametrize(("host", "exempt"), [("127.0.0.1", ""), (REMOTE, REMOTE.strip("[]"))])
async def test_an_exempt_server_is_reached_directly(tmp_path, monkeypatch, proxy, host, exempt):
    monkeypatch.setenv("no_proxy", exempt)
    async with serving(tmp_path, SystemClock()) as port:
        await call(tmp_path, f"{host}:{port}")
    assert not proxy.targets


async def test_a_proxys_refusal_is_reported_without_its_password(tmp_path, monkeypatch, proxy, unreachable):
    monkeypatch.setenv("https_proxy", f"http://ann:secret@127.0.0.1:{proxy.server_port}")
    with pytest.raises(config.ConfigError, match=r"the proxy in https_proxy.*407") as raised:
        await call(tmp_path, unreachable)
    assert "secret" not in str(raised.value)


async def test_the_error_for_an_expired_certificate_says_what_to_do(tmp_path):
    """gRPC for Python cannot skip the check of a certificate's dates."""
    async with serving(tmp_path, ManualClock(LONG_AGO)) as port:
        with pytest.raises(ApiError, match=r"renew .* even with insecure-skip-tls-verify"):
            await call(tmp_path, f"127.0.0.1:{port}")
