"""A member answers the same over HTTP/2 as over HTTP/1.1, and serves gRPC on the same port."""

from __future__ import annotations

import asyncio
import datetime as dt
import gzip
import hashlib
import json
import os
import signal
import ssl

import grpc.aio
import httpx
import pytest
from h2.errors import ErrorCodes

from steersman.clock import SystemClock
from steersman.transport import credentials
from steersman.v1 import cluster_pb2
from steersman_common.transport import http2library
from steersman_control.api.rest.http2 import library
from steersman_control.ca.files import PkiFolder
from tests.support.http2 import connected
from tests.support.patience import PATIENCE_S, wait_until

MAPS = "/api/v1/namespaces/default/configmaps"
STATUS = cluster_pb2.DESCRIPTOR.services_by_name["Cluster"].methods_by_name["Status"]
STATUS_PATH = f"/{STATUS.containing_service.full_name}/Status"
EMPTY_MESSAGE = bytes(5)
# Whether aiohttp or our own code wrote a response decides these.
OWN_HEADERS = ("date", "audit-id", "server", "transfer-encoding")


@pytest.fixture
def member(control):
    return control.members[0]


@pytest.fixture
async def admin(member):
    async with connected(member.rest, member.tls("admin")) as client:
        yield client


def config_map(name: str, value: str = "v") -> dict:
    return {"metadata": {"name": name}, "data": {"key": value}}


@pytest.mark.sample(9)
@pytest.mark.parametrize("user", ["admin", "alice", ""])
@pytest.mark.parametrize(
    ("method", "path", "headers"),
    [
        ("GET", "/version", {}),
        ("HEAD", "/version", {}),
        ("GET", "/api/v1/namespaces/default", {"Accept": "application/vnd.kubernetes.protobuf"}),
        ("GET", "/api/v1/namespaces/default", {"Impersonate-User": "bob", "Impersonate-Extra-Team": "a"}),
        ("GET", "/api/v1/namespaces/default", {"Authorization": "Bearer unknown"}),
        ("GET", "/api/v1/namespaces?watch=1&timeoutSeconds=1&fieldSelector=metadata.name%3Ddefault", {}),
        ("GET", "/api/v1/watch/namespaces/default?timeoutSeconds=1", {}),
        ("GET", "/api/v1/namespaces/default/pods/none/log", {}),
        ("GET", "/api/v1/namespaces/default/pods/none/proxy/", {}),
        ("GET", "/ui/", {}),
        ("GET", "/ui/page.css", {"Accept-Encoding": "gzip"}),
        ("GET", "/v2/", {}),
        ("HEAD", "/v2/app/manifests/1", {}),
        ("PROPFIND", "/api/v1/pods", {}),
        ("POST", MAPS, {}),
    ],
)
async def test_both_versions_give_the_same_response(member, user, method, path, headers):
    async def ask(*, http2: bool):
        async with httpx.AsyncClient(verify=member.tls(user), http2=http2, trust_env=False, timeout=PATIENCE_S) as http:
            response = await http.request(method, f"https://{member.rest}{path}", headers=headers)
        assert response.http_version == ("HTTP/2" if http2 else "HTTP/1.1")
        compared = {name: value for name, value in response.headers.items() if name not in OWN_HEADERS}
        return response.status_code, compared, response.content

    new, old = await asyncio.gather(ask(http2=True), ask(http2=False))
    assert new == old


async def test_large_bodies_pass_in_both_directions(admin):
    value = os.urandom(450_000).hex()
    assert (await admin.ask("POST", MAPS, config_map("large", value))).status == 201
    assert (await admin.ask("GET", f"{MAPS}/large")).json["data"]["key"] == value
    compressed = await admin.ask("GET", f"{MAPS}/large", accept_encoding="gzip")
    assert json.loads(gzip.decompress(compressed.body))["data"]["key"] == value


async def test_a_body_needs_no_declared_length(admin):
    reply = admin.start("POST", MAPS, end=False)
    await admin.ping()
    await admin.upload(reply, json.dumps(config_map("undeclared")).encode())
    await admin.until(lambda: reply.is_over)
    assert reply.status == 201


async def test_a_body_that_is_too_large_ends_only_its_stream(admin):
    reply = await admin.ask("POST", MAPS, bytes(4 << 20))
    await admin.until(lambda: reply.reset is not None)
    assert (reply.status, reply.json["reason"], reply.reset) == (413, "RequestEntityTooLarge", ErrorCodes.NO_ERROR)
    assert (await admin.ask("GET", "/version")).status == 200


@pytest.mark.release
async def test_a_layer_is_pushed_and_pulled(admin):
    layer = os.urandom(20 << 20)  # more than the connection's window
    digest = f"sha256:{hashlib.sha256(layer).hexdigest()}"
    pushed = await admin.ask("POST", f"/v2/app/blobs/uploads/?digest={digest}", layer)
    assert pushed.status == 201
    assert (await admin.ask("GET", pushed.headers["location"])).body == layer
    head = await admin.ask("HEAD", pushed.headers["location"])
    assert (head.headers["content-length"], head.body) == (str(len(layer)), b"")


async def test_identical_watches_of_both_versions_get_the_same_events(member, admin):
    path = "/api/v1/namespaces/default/secrets?watch=1"
    watches = [await admin.watch(path) for _ in range(2)]
    async with (
        httpx.AsyncClient(verify=member.tls("admin"), trust_env=False, timeout=PATIENCE_S) as http,
        http.stream("GET", f"https://{member.rest}{path}") as old,
    ):
        lines = old.aiter_lines()
        expected = ""
        for name in ("a", "b", "c"):
            await admin.ask("POST", "/api/v1/namespaces/default/secrets", {"metadata": {"name": name}})
            expected += await anext(lines) + "\n"
    await admin.until(lambda: all(watch.body.count(b"\n") == 3 for watch in watches))
    assert [watch.body.decode() for watch in watches] == [expected, expected]


async def test_each_request_of_a_connection_has_its_own_token(member, admin):
    accounts = "/api/v1/namespaces/default/serviceaccounts"
    reviews = "/apis/authentication.k8s.io/v1/selfsubjectreviews"
    async with connected(member.rest, member.tls()) as client:
        for name in ("first", "second"):
            await admin.ask("POST", accounts, {"metadata": {"name": name}})
            token = (await admin.ask("POST", f"{accounts}/{name}/token", {"spec": {}})).json["status"]["token"]
            review = await client.ask("POST", reviews, {}, authorization=f"Bearer {token} ")
            assert review.json["status"]["userInfo"]["username"] == f"system:serviceaccount:default:{name}"
            assert (await client.ask("POST", reviews, {})).status == 401


def create_user_whose_certificate_expires(control, name: str, in_s: float) -> None:
    authority = PkiFolder(control.folder / "ca").authority(SystemClock())
    pair = authority.issue_user(name, ["system:masters"], dt.timedelta(seconds=in_s))
    (control.folder / f"{name}.crt").write_bytes(pair.certificate)
    (control.folder / f"{name}.key").write_bytes(pair.key)


@pytest.mark.release
async def test_a_connection_takes_no_new_request_after_its_certificate_has_expired(control, member):
    create_user_whose_certificate_expires(control, "brief", in_s=5)
    async with connected(member.rest, member.tls("brief")) as client:
        watch = await client.watch(f"{MAPS}?watch=1&labelSelector=none")
        await client.until(lambda: client.goaway)
        assert (client.goaway.last_stream_id, watch.is_over) == (watch.stream_id, False)
    async with connected(member.rest, member.tls("brief")) as client:
        with pytest.raises(ssl.SSLError, match="certificate expired"):
            await client.reader.read()


async def test_a_client_may_offer_http2_and_send_http1(member):
    tls = member.tls()
    tls.set_alpn_protocols(["http/1.1", "h2"])  # as released versions of `steer doctor` do
    reader, writer = await asyncio.open_connection(*member.rest.split(":"), ssl=tls)
    writer.write(b"GET /version HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n")
    assert (await reader.read()).startswith(b"HTTP/1.1 200")
    writer.transport.abort()


async def grpc_status(control) -> bytes:
    files = control.folder / "ca" / "ca.crt", control.folder / "admin.crt", control.folder / "admin.key"
    async with grpc.aio.secure_channel(control.members[0].rest, credentials(*files)) as channel:
        await channel.channel_ready()  # which waits for the server's SETTINGS
        return await channel.unary_unary(STATUS_PATH)(b"", timeout=PATIENCE_S)


async def test_grpc_is_served_on_the_same_port(control):
    assert b"control-1" in await grpc_status(control)


@pytest.mark.parametrize("pings", [0, 3])
async def test_each_ping_before_a_grpc_call_is_answered_once(admin, pings):
    for _ in range(pings):
        await admin.ping()
    for _ in range(2):
        reply = await admin.ask("POST", STATUS_PATH, EMPTY_MESSAGE, content_type="application/grpc", te="trailers")
        assert b"control-1" in reply.body
    await admin.ping()
    await admin.ask("POST", STATUS_PATH, EMPTY_MESSAGE, content_type="application/grpc", te="trailers")
    assert admin.pongs == pings + 1


async def test_a_grpc_call_on_a_connection_for_rest_is_told_so(admin):
    await admin.ask("GET", "/version")
    reply = await admin.ask("POST", STATUS_PATH, EMPTY_MESSAGE, content_type="application/grpc")
    assert reply.status == 421
    assert "open another one for gRPC" in reply.json["message"]


async def test_a_stopping_member_sends_goaway_and_ends_its_watches(control, member, admin):
    watch = await admin.watch(f"{MAPS}?watch=1&labelSelector=none")
    admin.read_on_after_goaway()
    os.kill(member.pid, signal.SIGTERM)
    await admin.until_closed()
    assert (admin.goaway.error_code, admin.goaway.last_stream_id) == (ErrorCodes.NO_ERROR, watch.stream_id)
    assert watch.ended
    assert member.end(0) == 0
    assert "Traceback" not in member.text()
    control.start()


def hide_library() -> None:
    http2library.NAMES = ("libnghttp2-is-not-installed.so",)
    library.load.cache_clear()


@pytest.mark.release
async def test_without_the_library_a_member_serves_http1_and_grpc_and_says_so(control, member):
    member.end()
    member.start(prepare=hide_library)
    try:
        wait_until(member.ready)
        async with httpx.AsyncClient(verify=member.tls(), http2=True, trust_env=False, timeout=PATIENCE_S) as http:
            assert (await http.get(f"https://{member.rest}/version")).http_version == "HTTP/1.1"
        assert b"control-1" in await grpc_status(control)
        assert "install the package libnghttp2-14" in member.text()
    finally:
        member.end()
        control.start()
