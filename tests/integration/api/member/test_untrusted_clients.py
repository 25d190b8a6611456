"""One real member refuses clients without rights or a valid certificate, and survives garbage on its ports."""

from __future__ import annotations

import socket
import ssl
from pathlib import Path

import grpc
import grpc.aio
import pytest

from steersman import ApiError, AsyncClient
from steersman.clock import ManualClock, SystemClock
from steersman.transport import GrpcTransport, credentials
from steersman_control.ca import files
from steersman_control.ca.identity import MASTERS, Caller, forwarded_metadata
from tests.support.patience import PATIENCE_S


async def test_a_user_without_rights_is_refused(control):
    async with control.client("alice") as client:
        with pytest.raises(ApiError) as refused:
            await client.list("nodes", "")
        assert refused.value.message == (
            'nodes is forbidden: User "alice" cannot list resource "nodes" in API group "" at the cluster scope'
        )


async def test_a_user_cannot_forward_requests_as_another_user(control):
    forged = forwarded_metadata(Caller("boss", frozenset((MASTERS,))))
    own = credentials(control.folder / "ca" / "ca.crt", control.folder / "alice.crt", control.folder / "alice.key")
    transport = GrpcTransport([control.members[0].grpc], own, metadata=forged)
    async with AsyncClient(transport) as client:
        with pytest.raises(ApiError) as refused:
            await client.list("nodes", "")
        assert "cannot forward requests" in refused.value.message


def foreign_user(folder: Path, control, kind: str) -> grpc.ChannelCredentials:
    """A client that trusts the cluster but is not trusted by it."""
    clock = ManualClock()
    if kind == "foreign":
        files.create_ca(folder, SystemClock())
        files.create_user(folder, folder, "admin", [MASTERS], SystemClock())
    else:
        clock._now = SystemClock().now().replace(year=2020)
        files.create_user(folder, control.folder / "ca", "admin", [MASTERS], clock)
    return credentials(control.folder / "ca" / "ca.crt", folder / "admin.crt", folder / "admin.key")


@pytest.mark.parametrize("kind", ["foreign", "expired"])
async def test_a_foreign_or_expired_certificate_is_refused(control, tmp_path, kind):
    async with AsyncClient(GrpcTransport([control.members[0].grpc], foreign_user(tmp_path, control, kind))) as client:
        with pytest.raises(ApiError) as refused:
            await client.list("nodes", "", timeout=2)
        assert refused.value.reason in ("ServiceUnavailable", "Timeout")
    async with control.client() as client:
        assert await client.list("nodes", "") is not None


@pytest.mark.parametrize("port", ["grpc", "bootstrap", "rest", "raft"])
@pytest.mark.parametrize(
    "garbage",
    [b"\x00" * 4_096, b"GET / HTTP/1.1\r\n\r\n", b"\x16\x03\x01\xff\xff" + b"\xff" * 70_000, bytes(range(256)) * 64],
)
async def test_the_member_serves_after_garbage_on_a_port(control, port, garbage):
    host, _, number = getattr(control.members[0], port).rpartition(":")
    with socket.create_connection((host, int(number)), timeout=PATIENCE_S) as connection:
        connection.settimeout(1)
        try:
            connection.sendall(garbage)
            while connection.recv(65_536):
                pass
        except OSError:
            pass
    async with control.client() as client:
        assert (await client.get("namespaces", "default", ""))["metadata"]["name"] == "default"


async def test_the_member_serves_after_garbage_inside_tls(control):
    tls = ssl.create_default_context(cafile=str(control.folder / "ca" / "ca.crt"))
    tls.load_cert_chain(str(control.folder / "alice.crt"), str(control.folder / "alice.key"))
    tls.set_alpn_protocols(["h2"])
    host, _, number = control.members[0].grpc.rpartition(":")
    with (
        socket.create_connection((host, int(number)), timeout=PATIENCE_S) as raw,
        tls.wrap_socket(raw, server_hostname=host) as connection,
    ):
        connection.settimeout(1)
        try:
            connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + b"\xff" * 10_000)
            while connection.recv(65_536):
                pass
        except OSError:
            pass
    async with control.client() as client:
        await client.get("namespaces", "default", "")
