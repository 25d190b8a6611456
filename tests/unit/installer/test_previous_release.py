"""Upgrades and rollbacks go only between this version and the previous release, and need a complete check."""

from __future__ import annotations

import io
import json
from contextlib import nullcontext
from unittest.mock import AsyncMock, Mock

import click
import pytest

from steersman.errors import unavailable
from steersman.v1 import cluster_pb2
from steersman.version import VERSION
from steersman_common.cluster.versions import PREVIOUS_RELEASE
from steersman_installer import sshupgrade, upgrade, upgradeorder
from steersman_installer.commands.upgradecheck import Checks
from steersman_installer.flags import Flags
from steersman_installer.host import Host, InstallError, Layout
from steersman_installer.upgradecheck import report, state, table

THROUGH = f"First upgrade to {PREVIOUS_RELEASE}"
BACK_THROUGH = f"go back to {PREVIOUS_RELEASE} first"


def unreachable(*ignored: str) -> Checks:
    client = AsyncMock()
    for method in ("cluster_status", "get", "list"):
        getattr(client.__aenter__.return_value, method).side_effect = unavailable("connection refused")
    return Checks(lambda: client, ignored, [])


def play(monkeypatch, checks: Checks, target: str, **installed: str) -> None:
    monkeypatch.setattr("sys.stdin", io.StringIO(json.dumps({"target": target, "installed": installed, "facts": {}})))
    checks.before_playbook(start=True)


def host_with(tmp_path, **versions: str) -> Host:
    layout = Layout(tmp_path / "home", tmp_path / "etc", tmp_path / "data")
    for name, version in versions.items():
        (layout.releases / name).mkdir(parents=True)
        (layout.releases / name / "VERSION").write_text(f"{version}\npython3.11 x86_64\n{name}\n")
    layout.current.symlink_to(layout.releases / "running")
    return Host(layout)


@pytest.mark.parametrize(
    ("running", "target", "advice"), [("0.8.0", VERSION, THROUGH), (VERSION, "0.8.0", BACK_THROUGH)]
)
def test_a_host_refuses_an_older_version(tmp_path, running, target, advice):
    with pytest.raises(InstallError, match=advice):
        upgrade.require_supported(host_with(tmp_path, running=running), target)


def test_an_interrupted_upgrade_to_the_previous_release_must_be_finished_first(tmp_path):
    host = host_with(tmp_path, running=PREVIOUS_RELEASE, old="0.8.0")
    upgrade.require_supported(host, VERSION)
    host.layout.upgrade_journal.parent.mkdir(exist_ok=True)
    journal = {"origin": "old", "target": "running", "is_rollback": False, "previous": ""}
    host.layout.upgrade_journal.write_text(json.dumps(journal))
    with pytest.raises(InstallError, match=THROUGH):
        upgrade.require_supported(host, VERSION)


def test_a_member_is_not_upgraded_beside_an_older_one_that_runs_no_agent(tmp_path, monkeypatch):
    def connect(_host, addresses):
        client = Mock()
        peers = [cluster_pb2.Member(name=name, grpc_address=name, reachable=True) for name in running]
        client.members.return_value = cluster_pb2.MembersResponse(members=peers)
        client.cluster_status.return_value.version = running.get(addresses[0])
        return nullcontext(client)

    host = host_with(tmp_path, running=PREVIOUS_RELEASE, new=VERSION)
    monkeypatch.setattr(
        upgradeorder.units, "installed_flags", lambda *_: Flags.parse(["--name=a", "--address=10.0.0.1"])
    )
    monkeypatch.setattr(upgradeorder.member, "grpc_address", lambda _flags: "a")
    monkeypatch.setattr(upgradeorder.member, "connect", connect)
    running = {"a": PREVIOUS_RELEASE, "b": PREVIOUS_RELEASE}
    upgradeorder.check(host, host.layout.releases / "new")
    running["b"] = "0.8.0"
    with pytest.raises(InstallError, match=f"the member b runs version 0.8.0. {THROUGH}"):
        upgradeorder.check(host, host.layout.releases / "new")


def test_over_ssh_no_host_is_rolled_back_past_the_previous_release():
    host = f"""case $0 in
        *previous/VERSION*) printf '0.8.0\\npython3.11 x86_64\\nid\\n';;
        *VERSION*) printf '{PREVIOUS_RELEASE}\\npython3.11 x86_64\\nid\\n';;
        *--rollback*) exit 1;;
        *) echo new old;;
    esac"""
    with pytest.raises(InstallError, match=BACK_THROUGH):
        sshupgrade.over_ssh({"n": ""}, ["sh", "-c", host], None, 1, print, Mock(), [])


def test_a_playbook_refuses_an_older_host_even_if_the_cluster_cannot_be_read(monkeypatch):
    with pytest.raises(InstallError, match=f"node runs version 0.8.0. {THROUGH}"):
        play(monkeypatch, unreachable("all"), VERSION, control=VERSION, node="0.8.0", new="")


def test_a_playbook_refuses_an_archive_whose_checks_it_lacks(monkeypatch):
    with pytest.raises(click.ClickException, match=r"the archive has version 9\.0\.0"):
        play(monkeypatch, unreachable("all"), "9.0.0", control=PREVIOUS_RELEASE)


def test_an_unreadable_cluster_stops_an_upgrade_that_has_not_begun(monkeypatch):
    with pytest.raises(click.ClickException, match=r"unknown whether.*-e ignore_checks=all`"):
        play(monkeypatch, unreachable(), VERSION, control=PREVIOUS_RELEASE)
    play(monkeypatch, unreachable("all"), VERSION, control=PREVIOUS_RELEASE)
    play(monkeypatch, unreachable(), VERSION, control=VERSION, node=PREVIOUS_RELEASE)
    play(monkeypatch, unreachable(), PREVIOUS_RELEASE, control=VERSION)


def pods(cluster):
    cluster.all("pods")
    return ()


def flags(cluster):
    list(cluster.member_flags())
    return ()


def faulty(_cluster):
    raise KeyError("spec")


@pytest.mark.parametrize(("find", "stops"), [(pods, True), (faulty, True), (flags, False)])
def test_an_incomplete_check_stops_the_upgrade_unless_it_lacks_only_other_hosts(monkeypatch, find, stops):
    monkeypatch.setattr(report, "CHECKS", [table.Check(find, "", "", serves=PREVIOUS_RELEASE)])
    cluster = state.Cluster(PREVIOUS_RELEASE, {"control-1": ""}, {"nodes": [], "pods": "forbidden"})
    assert report.judge(cluster).not_checked
    assert report.judge(cluster).stops_upgrade == stops
    assert not report.judge(cluster, [find.__name__]).stops_upgrade
