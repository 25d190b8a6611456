"""Nodes, members and users whose certificates expired, over real TLS."""

from __future__ import annotations

import asyncio
import datetime as dt
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from click.testing import CliRunner
from prometheus_client import CollectorRegistry

from steersman.clock import SystemClock
from steersman.config import ClusterConfig, ConfigError
from steersman.transport import GrpcTransport
from steersman.types import Node
from steersman_control.ca import files, node_keys
from steersman_control.ca.certificates import server_names
from steersman_control.ca.identity import holder_of
from steersman_control.ca.users import UserRecords
from steersman_control.member.certificate import ServingCertificate
from steersman_control.member.pki import pki as pki_commands
from steersman_control.store.interface import Cause, Delete, Txn
from steersman_node.controlplane import credentials
from steersman_node.controlplane.credentials import Identity, IdentityFile, JoinError
from steersman_node.controlplane.enrolment import Enrolment
from tests.support.hostclock import HostClock

NAME = "node-1"


def days_ago(days: int) -> Any:
    return SimpleNamespace(now=lambda: dt.datetime.now(dt.UTC) - dt.timedelta(days=days))


def expired(plane: Any, identity: Identity) -> Identity:
    """The identity with a certificate for the same key, issued 400 days ago."""
    request = credentials.certificate_request(identity.key, NAME)
    return replace(identity, certificate=plane.pki.authority(days_ago(400)).sign_node(request, NAME))


@pytest.fixture
async def stopped(plane: Any, host: Any, until: Any) -> Any:
    """A node that has joined and is off."""
    await until(lambda: plane.sessions.nodes)
    await host.kill()
    await until(lambda: not plane.sessions.nodes)
    return host


async def test_a_node_that_was_off_runs_pods_again_without_a_token(plane: Any, stopped: Any, until: Any) -> None:
    IdentityFile(stopped.data).save(expired(plane, stopped.identity))
    await stopped.start(token="")
    await plane.run_pod("web")
    await until(lambda: plane.ready("web"))


@pytest.mark.release
async def test_a_running_agent_renews_once_the_control_plane_is_back(
    plane: Any, stopped: Any, until: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("steersman_node.controlplane.enrolment.START_DEADLINE_S", 0.0)
    IdentityFile(stopped.data).save(expired(plane, stopped.identity))
    await plane.resign()
    await stopped.start(token="")
    await until(lambda: stopped.agent.parts.control.channel)
    plane.lead()
    await until(lambda: plane.sessions.leading)
    await stopped.enrolment.renew_if_due(stopped.agent.parts.control)
    await until(lambda: plane.sessions.nodes)


async def test_a_deleted_node_is_refused_and_told_how_to_join(plane: Any, stopped: Any) -> None:
    IdentityFile(stopped.data).save(expired(plane, stopped.identity))
    await plane.client.delete(Node, NAME)
    enrolment = Enrolment(IdentityFile(stopped.data), plane.clock, plane.entropy, patience_s=0.0)
    with pytest.raises(JoinError, match=r"has been deleted from the cluster.*steer token create"):
        await enrolment.enrol(NAME, [plane.address], "aaaaaa.0123456789abcdef", plane.authority.hash)


async def test_only_the_newest_key_counts_even_if_the_answer_was_lost(plane: Any, host: Any, until: Any) -> None:
    await until(lambda: host.agent.parts.control.connected)
    pending = replace(host.identity, next_key=credentials.new_key(NAME)[0])
    await credentials.renew(pending, host.agent.parts.control.channel, NAME)
    with pytest.raises(JoinError, match="replaced by a newer one"):
        await credentials.renew_expired(expired(plane, host.identity), plane.address, NAME)
    assert (await credentials.renew_expired(expired(plane, pending), plane.address, NAME)).key == pending.next_key


async def test_a_certificate_without_its_key_or_of_another_ca_is_refused(plane: Any, stopped: Any) -> None:
    with pytest.raises(JoinError, match="does not have the private key"):
        await credentials.renew_expired(
            replace(stopped.identity, key=credentials.new_key(NAME)[0]), plane.address, NAME
        )
    key, request = credentials.new_key(NAME)
    foreign = files.create_ca(stopped.data / "other", plane.clock).sign_node(request, NAME)
    with pytest.raises(JoinError, match="not issued by this cluster"):
        await credentials.renew_expired(replace(stopped.identity, key=key, certificate=foreign), plane.address, NAME)


async def test_a_node_of_an_earlier_release_has_no_record_and_renews(plane: Any, stopped: Any) -> None:
    await plane.store.commit([Txn((Delete(node_keys.PREFIX + NAME),), Cause(0, "test"))])
    with pytest.raises(JoinError, match=r"replaced|earlier node"):  # it had expired when the node last reported
        await credentials.renew_expired(expired(plane, stopped.identity), plane.address, NAME)
    assert (await credentials.renew_expired(stopped.identity, plane.address, NAME)).key == stopped.identity.key


def test_a_member_renews_its_expired_certificate_at_start(tmp_path: Path) -> None:
    files.create_ca(tmp_path, days_ago(400))
    files.create_member(tmp_path, tmp_path, "one", ["10.0.0.7"], days_ago(400))
    pki = files.PkiFolder(tmp_path)
    ServingCertificate(pki, "one", SystemClock(), CollectorRegistry(), "10.96.0.1")
    assert credentials.life(pki.certificate.read_bytes())[1] > SystemClock().now()
    assert "10.0.0.7" in server_names(pki.certificate.read_bytes())


def test_the_command_that_the_error_names_renews_the_administrator(tmp_path: Path) -> None:
    files.create_ca(tmp_path, days_ago(400))
    files.create_user(tmp_path, tmp_path, "admin", ["system:masters"], days_ago(400))
    config = ClusterConfig("c", ("127.0.0.1:1",), tmp_path / "ca.crt", tmp_path / "admin.crt", tmp_path / "admin.key")
    with pytest.raises(ConfigError, match="expired") as refused:
        GrpcTransport.from_config(config)
    program, group, *arguments = str(refused.value).split("`")[1].split()
    assert (program, group) == ("steer-control", "pki")
    assert CliRunner().invoke(pki_commands, arguments).exit_code == 0
    GrpcTransport.from_config(config)


async def renew_with_a_wrong_clock(plane: Any, host: Any, until: Any, days_ahead: int) -> HostClock:
    """Let the leader's clock be wrong until the node has a certificate from that time."""
    control = host.agent.parts.control
    await until(lambda: control.connected)
    clock = plane.authority.clock = HostClock(plane.clock)
    clock.ahead_s = days_ahead * 86400
    await until(lambda: abs(control.cluster_clock.now() - clock.now()) < dt.timedelta(hours=1))
    await host.enrolment.renew_if_due(control)
    assert not credentials.life(host.enrolment.identity.certificate).includes(plane.clock.now())
    return clock


@pytest.mark.sample(1)
@pytest.mark.parametrize("days_ahead", [1000, -30])
@pytest.mark.parametrize("reboots", [False, True])
async def test_a_node_replaces_a_certificate_from_a_wrong_clock(plane, host, until, days_ahead, reboots) -> None:
    clock = await renew_with_a_wrong_clock(plane, host, until, days_ahead)
    if reboots:
        await host.kill()
    clock.ahead_s = 0
    if reboots:
        await host.start(token="")
    control = host.agent.parts.control
    await until(lambda: abs(control.cluster_clock.now() - clock.now()) < dt.timedelta(hours=1))
    await host.enrolment.renew_if_due(control)
    assert credentials.life(host.enrolment.identity.certificate).includes(plane.clock.now())
    await until(lambda: control.connected)


async def test_deleting_a_node_revokes_a_certificate_from_the_future(plane, host, until) -> None:
    await renew_with_a_wrong_clock(plane, host, until, 5)
    await plane.client.delete(Node, NAME)
    assert UserRecords(plane.store).is_revoked(holder_of(host.enrolment.identity.certificate))


@pytest.mark.parametrize(("issued", "booted"), [(-1000, 0), (0, 20_000)])
async def test_a_wrong_clock_leaves_a_member_with_a_valid_certificate(
    tmp_path: Path, until, issued: int, booted: int
) -> None:
    files.create_ca(tmp_path, SystemClock())
    files.create_member(tmp_path, tmp_path, "one", [], days_ago(issued))
    pki, clock = files.PkiFolder(tmp_path), HostClock(SystemClock())
    clock.ahead_s = -booted * 86400
    registry = CollectorRegistry()
    keeping = asyncio.create_task(ServingCertificate(pki, "one", clock, registry).keep(lambda: None))
    await until(lambda: any(metric.samples for metric in registry.collect()), "the first check has ended")
    assert keeping.cancel()
    assert credentials.life(pki.read(pki.certificate)).includes(SystemClock().now())


def test_a_ca_that_was_created_with_the_clock_ahead_is_valid(tmp_path: Path) -> None:
    assert credentials.life(files.create_ca(tmp_path, days_ago(-1000)).signer_pem).includes(SystemClock().now())
