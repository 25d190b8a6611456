"""The process `steer-control`: its flags, its first start, its memory and its restarts."""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import signal
import socket
from pathlib import Path

import pytest

from tests.integration.processes import steer_control
from tests.support.patience import PATIENCE_S


async def test_a_new_cluster_has_the_default_namespaces_and_services(control):
    async with control.client() as client:
        namespaces = {item["metadata"]["name"] for item in await client.list("namespaces")}
        assert {"default", "kube-system", "kube-public", "kube-node-lease"} <= namespaces
        assert (await client.get("services", "kubernetes"))["spec"]["clusterIP"] == "10.96.0.1"
        assert (await client.get("services", "kube-dns", "kube-system"))["spec"]["clusterIP"] == "10.96.0.10"
        async for event in client.watch("endpointslices", "default"):
            if event.object["metadata"]["name"] == "kubernetes":
                assert event.object["endpoints"][0]["addresses"] == ["127.0.0.1"]
                break


def test_a_member_with_one_rest_address_does_not_listen_on_ipv6(control):
    with pytest.raises(OSError, match=r"refused|not supported|Cannot assign|unreachable"):
        socket.create_connection(("::1", int(control.members[0].rest.rpartition(":")[2])))


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        (("--name", "Wrong_Name"), "--name 'Wrong_Name'"),
        (("--name", "other"), "but not this member (--name other)"),
        (("--initial-cluster", "nonsense"), "is not NAME=HOST:PORT"),
        (("--grpc-listen", "7443"), "--grpc-listen '7443' is not HOST:PORT"),
        (("--service-cidr", "10.244.0.0/20"), "overlap"),
        (("--dns-ip", "10.1.1.1"), "must be in --service-cidr"),
        (("--node-lease", "soon"), "is not a duration"),
        (("--pki-dir", "/nonexistent"), "cannot read /nonexistent"),
    ],
)
def test_bad_flags_are_reported_with_their_remedy(control, changes, message):
    result = steer_control(*control.members[0].argv(*changes))
    assert result.returncode in (1, 2)
    assert message in result.stderr
    assert "Traceback" not in result.stderr


def test_a_port_in_use_is_reported(control, tmp_path):
    member = control.members[0]
    pki = shutil.copytree(member.pki, tmp_path / "pki", ignore=shutil.ignore_patterns("membership.json"))
    result = steer_control(
        *member.argv("--data-dir", str(tmp_path / "data"), "--pki-dir", str(pki), "--raft-listen", "127.0.0.1:1")
    )
    assert result.returncode == 1
    assert f"cannot listen on {member.grpc}: the port is in use" in result.stderr
    assert "Traceback" not in result.stderr


def test_pki_commands_create_certificates_and_never_overwrite_a_ca(tmp_path):
    ca, member = str(tmp_path / "ca"), str(tmp_path / "m")
    made = steer_control("pki", "init", "--dir", ca)
    assert re.search("sha256:[0-9a-f]{64}", made.stdout)
    assert (
        steer_control("pki", "member", "--dir", member, "--ca-dir", ca, "--name", "c1", "--address", "::1").returncode
        == 0
    )
    assert steer_control("pki", "user", "--dir", member, "--ca-dir", ca, "--name", "me").returncode == 0
    again = steer_control("pki", "init", "--dir", ca)
    assert again.returncode == 1
    assert "refusing to overwrite" in again.stderr


def test_memory_at_rest_is_in_its_budget(control):
    pages = int(Path(f"/proc/{control.members[0].pid}/statm").read_text().split()[1])
    assert pages * os.sysconf("SC_PAGE_SIZE") < 150 << 20


async def test_an_acknowledged_write_survives_kill_9_and_a_stop_is_clean(control):
    async with control.client() as client:
        body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "kept"}}
        created = await client.create(body)
        (member,) = control.members
        member.end(signal.SIGKILL)
        member.start()
        assert await client.get("configmaps", "kept", timeout=PATIENCE_S) == created
        assert await asyncio.to_thread(member.end) == 0
        member.start()
        assert await client.get("configmaps", "kept", timeout=PATIENCE_S) == created
