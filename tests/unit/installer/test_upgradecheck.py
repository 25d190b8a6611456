"""When the upgrade checks run, and when they stop an upgrade."""

from __future__ import annotations

import datetime as dt

import pytest

from steersman.version import VERSION
from steersman_common.cluster.versions import PREVIOUS_RELEASE
from steersman_installer.upgradecheck import hosts
from steersman_installer.upgradecheck.report import examine, judge
from steersman_installer.upgradecheck.state import Affected
from steersman_installer.upgradecheck.table import Check
from tests.unit.installer.clusters import cluster_of, old_cluster

NOW = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)


def node(version, ready="True"):
    status = {
        "nodeInfo": {"kubeletVersion": f"v1.37.0+steersman.{version}" if version else "v1.37.0"},
        "conditions": [{"type": "Ready", "status": ready}],
    }
    return {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "node-1"}, "status": status}


def breaks(_cluster):
    return [Affected("pod/app", breaks=True)]


@pytest.fixture
def only(monkeypatch):
    def use(*functions):
        checks = [Check(function, "a change", "a fix", PREVIOUS_RELEASE) for function in functions]
        monkeypatch.setattr("steersman_installer.upgradecheck.report.CHECKS", checks)

    return use


def test_incomplete_checks_are_named(only):
    def listing(cluster):
        return cluster.all("pods")

    def examining(cluster):
        return cluster.member_flags()

    def failing(cluster):
        return cluster.members["none"]

    only(listing, examining, failing)
    cluster = old_cluster()
    cluster.documents["pods"] = "forbidden"
    cluster.hosts = hosts.read_over_ssh({"control-1": ""}, ["sh", "-c", "echo no route to {name} >&2; exit 255"])
    assert judge(cluster).not_checked == {
        "cannot list pods: forbidden": ["listing"],
        "cannot examine host control-1: no route to control-1": ["examining"],
        "the check failed with KeyError('none')": ["failing"],
    }


async def test_errors_stop_only_the_beginning_of_an_upgrade(monkeypatch, only):
    async def stops(hours, **options):
        return (await examine(client, NOW + dt.timedelta(hours=hours), facts={}, **options)).stops_upgrade

    only(breaks)
    client = await cluster_of(PREVIOUS_RELEASE, monkeypatch)
    assert await stops(0, start=True)
    assert not await stops(0, ignored=["breaks"])
    assert await stops(0, start=True, ignored=["another"])
    assert not await stops(0, start=True, ignored=["breaks"])
    assert not await stops(23)
    assert await stops(25)
    await client.create(node(VERSION))
    assert not await stops(25)


@pytest.mark.parametrize(("member", "agent"), [("0.8.0", VERSION), (VERSION, "0.8.0"), ("0.9.0.dev0", "")])
async def test_nothing_overrides_a_version_before_the_previous_release(monkeypatch, only, member, agent):
    only()
    client = await cluster_of(member, monkeypatch)
    await client.create(node(agent))
    report = await examine(client, NOW, facts={}, ignored=["version"], start=True)
    assert report.stops_upgrade
    assert f"upgrade to {PREVIOUS_RELEASE}" in report.findings[0].fix


def test_an_older_node_that_is_switched_off_is_listed_and_the_other_checks_run(only):
    only(breaks)
    report = judge(old_cluster(node("0.8.0", ready="Unknown")))
    assert {finding.check: finding.status for finding in report.findings} == {"version": "warning", "breaks": "error"}
    assert report.findings[0].objects[0].startswith("node/node-1 runs 0.8.0")


@pytest.mark.parametrize(
    ("version", "errors", "is_complete"),
    [("6.0.1", ["breaks"], True), ("7.0.0.dev0", ["breaks"], True), ("7.0.0", [], False)],
)
def test_a_development_build_checks_every_build_before_its_release(monkeypatch, only, version, errors, is_complete):
    only(breaks)
    monkeypatch.setattr("steersman_installer.upgradecheck.report.VERSION", "7.0.0.dev0")
    cluster = old_cluster()
    cluster.member_version = version
    report = judge(cluster)
    assert (report.errors, not report.not_checked) == (errors, is_complete)
