"""What the installer does on a node with nothing but the node's certificate, against a real member."""

from __future__ import annotations

import os
import signal
import threading
from pathlib import Path

import pytest

from steersman import Client
from steersman.version import VERSION
from steersman_common.annotations import AGENT_RESTARTED_AT
from steersman_common.cluster.versions import PREVIOUS_RELEASE
from steersman_installer import agent, announcement, packing, steps, upgrade, upgradeorder
from steersman_installer.host import MIN_REQUEST_TIMEOUT_S, Host, InstallError, Layout
from steersman_node.controlplane.credentials import Identity, IdentityFile, new_key
from tests.support.patience import wait_until

NAME = "worker"


def unpacked(host: Host, version: str) -> Path:
    name = f"v{version.replace('.', '')}"
    directory = host.layout.releases / name
    directory.mkdir(parents=True)
    (directory / packing.VERSION_FILE).write_text(f"{version}\n{packing.Platform.native()}\n{name}\n")
    return directory


@pytest.fixture
def host(control, tmp_path: Path, monkeypatch) -> Host:
    """A node that runs version 0.1.0. The member's loopback address is added to the Endpoints, which cannot hold it."""
    read_endpoints = upgradeorder._rest_addresses
    loopback = control.members[0].rest
    monkeypatch.setattr(upgradeorder, "_rest_addresses", lambda *given: [*read_endpoints(*given), loopback])
    host = Host(Layout(*(tmp_path / name for name in ("opt", "etc", "data", "units", "run"))))
    for directory in (host.layout.agent_data, host.layout.units, host.layout.run):
        directory.mkdir(parents=True)
    host.layout.current.symlink_to(unpacked(host, PREVIOUS_RELEASE))
    members = tuple(member.grpc for member in control.members)
    key, request = new_key(NAME)
    certificate = control.authority.sign_node(request, NAME)
    IdentityFile(host.layout.agent_data).save(Identity(certificate, key, control.authority.certificate_pem, members))
    agent.write_unit(host, agent.own_flags(host.layout, NAME, "127.0.0.1", members, ""))
    with Client(control.client) as admin:
        admin.apply([{"apiVersion": "v1", "kind": "Node", "metadata": {"name": NAME}}], check=True)
        wait_until(lambda: list(admin.list("endpoints", "default")), control.logs)
    return host


def test_steer_does_not_upgrade_a_node_before_the_members(host: Host) -> None:
    with pytest.raises(InstallError, match=f"has version {VERSION}: upgrade the control hosts first"):
        upgrade.switch(host, unpacked(host, "99.0.0"), 1)
    assert host.layout.current.resolve().name == "v" + PREVIOUS_RELEASE.replace(".", "")


def test_a_playbook_does_not_upgrade_a_node_before_the_members(host: Host) -> None:
    release = unpacked(host, "99.0.0").name
    request = steps.Request(step="", home="", etc="", data="", name=NAME, address="", servers=[], release=release)
    with pytest.raises(InstallError, match="upgrade the control hosts first"):
        steps.configure_agent(host, request)
    assert host.layout.current.resolve().name == "v" + PREVIOUS_RELEASE.replace(".", "")


def test_a_node_may_catch_up_with_the_members(host: Host) -> None:
    upgradeorder.check(host, unpacked(host, VERSION))
    assert not host.warnings


def test_needrestarts_announcement_lasts_until_the_node_is_ready(host: Host, control, monkeypatch) -> None:
    monkeypatch.setattr(agent, "readiness_problem", lambda *_: "")
    monkeypatch.setattr("steersman_installer.services.properties", lambda _: {"NRestarts": "0"})
    with Client(control.client) as admin:
        announcement.run(host, "make")
        assert AGENT_RESTARTED_AT in admin.get("nodes", NAME)["metadata"]["annotations"]
        announcement.run(host, "withdraw")
        assert AGENT_RESTARTED_AT not in admin.get("nodes", NAME)["metadata"].get("annotations", {})


@pytest.mark.release
def test_a_request_waits_for_a_slow_member_as_long_as_the_timeout_allows(control, host: Host) -> None:
    pid = control.members[0].pid
    resume = threading.Timer(MIN_REQUEST_TIMEOUT_S + 1.5, os.kill, (pid, signal.SIGCONT))
    os.kill(pid, signal.SIGSTOP)
    resume.start()
    try:
        with agent.connect(host, agent.identity(host)) as client:
            assert client.get("nodes", NAME)["metadata"]["name"] == NAME
    finally:
        resume.join()
