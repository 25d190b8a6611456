"""`steer doctor` against a real member, with one thing wrong at a time."""

import asyncio
import datetime as dt
import json
import os
import socket
import subprocess
import sys
from dataclasses import replace
from unittest.mock import AsyncMock

import grpc.aio
import pytest

from steersman import config as configuration
from steersman._causes import NOT_GRPC
from steersman.client import AsyncClient
from steersman.clock import ManualClock, SystemClock
from steersman.errors import ApiError, Cause
from steersman.transport import GrpcTransport
from steersman.v1.cluster_pb2 import RevokeUserRequest
from steersman_cli.doctor import cluster, endpoints, proxies
from steersman_control.api.authentication import revocation
from steersman_control.ca import files
from steersman_control.ca.identity import Caller
from tests.integration.served import InProcessCluster
from tests.support.patience import PATIENCE_S
from tests.support.ports import free_ports

CLOCK = SystemClock()
CLIENT_ONLY = f"""
import sys
sys.modules.update(dict.fromkeys(["cryptography", "aiohttp"]))
sys.modules.update(dict.fromkeys(["steersman_control", "steersman_lab", "steersman_net", "steersman_node"]))
from steersman_cli.doctor import cluster, endpoints
from steersman_cli import main
from steersman_cli.commands.admin import doctor
doctor.entry_points = lambda **_: ()
cluster.STATUS_TIMEOUT_S = endpoints.TIMEOUT_S = {PATIENCE_S}
main.main()
"""


@pytest.fixture(autouse=True)
def _patient(monkeypatch):
    monkeypatch.setattr(endpoints, "TIMEOUT_S", PATIENCE_S)
    monkeypatch.setattr(cluster, "STATUS_TIMEOUT_S", PATIENCE_S)


@pytest.fixture(scope="module")
async def config(tmp_path_factory):
    folder = tmp_path_factory.mktemp("doctor")
    async with InProcessCluster(folder, 1, service_cidr="172.24.0.0/16", dns_ip="172.24.0.10") as running:
        member = running.members[0].config
        yield configuration.ClusterConfig(
            "test",
            (member.grpc_listen,),
            folder / "ca" / "ca.crt",
            folder / "admin.crt",
            folder / "admin.key",
            server=f"https://{member.rest_listen}",
        )


async def check(config, clock=CLOCK):
    """The findings that are not ok, apart from the cluster having no nodes."""
    findings = await cluster.check(config, "config.yaml", {}, clock)
    return [finding for finding in findings if finding.status != "ok" and "has no nodes" not in finding.message]


def user(config, folder, ca, clock=CLOCK):
    files.create_user(folder, ca, "bob", ["dev"], clock)
    return replace(config, certificate=folder / "bob.crt", key=folder / "bob.key")


@pytest.mark.release
async def test_the_client_alone_checks_the_cluster_and_exits_by_what_it_finds(config, tmp_path):
    path = tmp_path / "config.yaml"

    async def steer(*flags):
        command = [sys.executable, "-c", CLIENT_ONLY, "--config", path, "doctor", "-o", "json", *flags]
        done = await asyncio.to_thread(subprocess.run, command, stdout=subprocess.PIPE, check=False)
        report = json.loads(done.stdout)
        return done.returncode, {finding["check"]: finding["status"] for finding in report["findings"]}

    assert await steer() == (1, {"machine": "skipped", "config": "error"})
    configuration.save(config, path)
    fine = dict.fromkeys(("certificates", "connection", "clock skew", "members"), "ok")
    assert await steer() == (0, {"machine": "skipped", **fine, "nodes": "warning"})
    assert await steer("--strict", "--only", "cluster") == (1, {**fine, "nodes": "warning"})


async def test_a_dead_address_is_an_error_only_if_no_other_answers(config):
    dead = f"127.0.0.1:{free_ports(1)[0]}"
    (finding,) = await check(replace(config, members=(dead,)))
    assert (finding.status, finding.message) == ("error", f"{dead}: connection refused")
    (finding,) = await check(replace(config, members=(dead, *config.members)))
    assert finding.status == "warning"


async def test_a_frozen_server_and_an_invalid_address(config, monkeypatch):
    monkeypatch.setattr(endpoints, "TIMEOUT_S", 0.2)
    with socket.create_server(("127.0.0.1", 0)) as frozen:
        findings = await check(replace(config, members=(f"127.0.0.1:{frozen.getsockname()[1]}", "host:port")))
    assert [finding.message.partition(": ")[2] for finding in findings] == [
        "no response within 0.2 s",
        "not a valid address",
    ]


async def test_credentials_of_another_cluster(config, tmp_path):
    files.create_ca(tmp_path / "ca", CLOCK)
    (finding,) = await check(replace(config, ca=tmp_path / "ca" / "ca.crt"))
    assert "a different cluster is at this address" in finding.fix
    (finding,) = await check(user(config, tmp_path, tmp_path / "ca"))
    assert finding.status == "error"
    assert "rejects the client certificate" in finding.message


async def test_a_revoked_certificate_is_not_blamed_on_its_ca(config, tmp_path, monkeypatch):
    refusal = revocation.refusal(Caller("eve"))
    refusal.message = "reworded"
    monkeypatch.setattr(revocation, "refusal", lambda _: refusal)
    files.create_user(tmp_path, config.ca.parent, "eve", [], CLOCK)
    async with AsyncClient(GrpcTransport.from_config(config)) as client:
        await client.transport.unary("Cluster", "RevokeUser", RevokeUserRequest(name="eve"))
    (finding,) = await check(replace(config, certificate=tmp_path / "eve.crt", key=tmp_path / "eve.key"))
    assert "steer user add" in finding.fix


async def test_unusable_files_are_named(config, tmp_path):
    (tmp_path / "empty").touch()
    for broken, message in (
        (replace(config, key=tmp_path / "absent"), "absent: No such file"),
        (replace(config, ca=tmp_path / "empty"), "empty: it contains no PEM certificate"),
        (replace(config, key=config.key.with_name("alice.key")), "alice.key is not the unencrypted key"),
    ):
        (finding,) = await check(broken)
        assert message in finding.message


async def test_a_user_without_permissions_is_told_what_was_skipped_and_when_the_certificate_expires(config, tmp_path):
    old = user(config, tmp_path, config.ca.parent, ManualClock(CLOCK.now()))
    assert {finding.status for finding in await check(old)} == {"skipped"}
    (finding,) = await check(old, ManualClock(CLOCK.now() + dt.timedelta(days=366)))
    assert finding.status == "error"
    assert finding.message.startswith("the client certificate expired")


async def test_pods_can_verify_the_api_in_the_service_range_that_the_address_check_recommends(config):
    host, port = endpoints.split(config.server)
    _, writer = await asyncio.open_connection(
        host, port, ssl=endpoints.tls_context(config), server_hostname="172.24.0.1"
    )
    writer.transport.abort()


async def test_clock_skew(config):
    (finding,) = await check(config, ManualClock(CLOCK.now() + dt.timedelta(hours=1)))
    assert (finding.check, finding.status) == ("clock skew", "warning")
    assert "ahead of" in finding.message


@pytest.fixture
async def proxy(monkeypatch):
    """A proxy that refuses everything, and an environment without proxy variables. Yields its URL and its requests."""
    requests = asyncio.Queue()

    async def refuse(reader, writer):
        requests.put_nowait(await reader.readline())
        writer.close()

    for name in [name for name in os.environ if name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    async with await asyncio.start_server(refuse, "127.0.0.1") as server:
        yield f"http://user:secret@127.0.0.1:{server.sockets[0].getsockname()[1]}", requests


async def test_a_proxy_does_not_capture_a_lab(config, proxy, monkeypatch):
    """https://github.com/grpc/grpc/issues/29718"""
    monkeypatch.setenv("https_proxy", proxy[0])
    async with AsyncClient(GrpcTransport.from_config(config, patience_s=0)) as client:
        assert (await client.cluster_status()).leader
    assert proxy[1].empty()


@pytest.mark.parametrize(
    "environment",
    [
        {"http_proxy": "PROXY"},
        {"HTTPS_PROXY": "PROXY"},
        {"https_proxy": "", "http_proxy": "PROXY"},
        {"https_proxy": "PROXY", "NO_PROXY": "127.0.0.1"},
        {"https_proxy": "PROXY", "no_proxy": "a.test, 127.0.0.1"},
        {"https_proxy": "PROXY", "no_proxy": "127.0.0.0/8"},
        {"https_proxy": "PROXY", "no_proxy": "*"},
        {"https_proxy": "PROXY", "no_proxy": "0.0.1"},
        {"https_proxy": "PROXY", "no_proxy": ".0.0.1"},
        {"https_proxy": "PROXY", "no_proxy": "27.0.0.1"},
        {"https_proxy": "PROXY", "no_proxy": ".127.0.0.1"},
        {"https_proxy": "PROXY", "no_proxy": ",a.test"},
        {"grpc_proxy": "PROXY", "no_proxy": "127.0.0.1", "no_grpc_proxy": "a.test"},
    ],
    ids=str,
)
async def test_proxy_variables_are_read_as_grpc_reads_them(environment, proxy, monkeypatch):
    url, requests = proxy
    for name, value in environment.items():
        monkeypatch.setenv(name, value.replace("PROXY", url))
    monkeypatch.setattr(proxies, "is_loopback", lambda _: False)  # 127.0.0.1 stands in for a remote member
    async with grpc.aio.insecure_channel(f"127.0.0.1:{free_ports(1)[0]}") as channel:
        with pytest.raises(grpc.aio.AioRpcError):
            await channel.unary_unary("/any/call")(b"")
    assert bool(proxies.grpc_variable("127.0.0.1", os.environ)) == (not requests.empty())


async def test_a_captured_address_is_reported_without_the_proxys_password(config, proxy, monkeypatch):
    monkeypatch.setenv("https_proxy", proxy[0])
    monkeypatch.setattr(proxies, "is_loopback", lambda _: False)
    monkeypatch.setattr("steersman._proxies.LOOPBACK_PREFIXES", ())
    finding = (await cluster.check(config, "config.yaml", os.environ, CLOCK))[-1]
    assert (finding.check, finding.status, finding.fix) == ("proxy", "error", 'export no_proxy="$no_proxy,127.0.0.1"')
    assert "secret" not in str(finding)


async def test_a_proxy_that_captures_only_kubectl(config, monkeypatch):
    monkeypatch.setattr("steersman_common.images.proxies.is_loopback", lambda _: False)
    environment = {"HTTPS_PROXY": "http://127.0.0.1:1", "no_proxy": "a.test"}

    async def fixes():
        findings = await cluster.check(config, "config.yaml", environment, CLOCK)
        return [finding.fix for finding in findings if finding.check == "proxy"]

    assert await fixes() == ['export no_proxy="$no_proxy,127.0.0.1"']
    environment["no_proxy"] += ",127.0.0.1"
    assert await fixes() == []


@pytest.mark.parametrize("reason", ["Unauthorized", "Forbidden"])
async def test_refusal_by_another_server_is_neither_a_connection_nor_a_bad_certificate(config, monkeypatch, reason):
    refusal = ApiError(reason, "the server is not Steersman", causes=[Cause(NOT_GRPC, "")])
    monkeypatch.setattr(AsyncClient, "cluster_status", AsyncMock(side_effect=refusal))
    assert [(finding.status, finding.message) for finding in await check(config)] == [("error", refusal.message)]
