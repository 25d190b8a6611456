"""When the checks stop a rollback."""

from __future__ import annotations

import io
import json
from unittest.mock import AsyncMock

import click
import pytest

from steersman.errors import unavailable
from steersman.types import Pod, Service
from steersman.types.storage import PersistentVolume
from steersman.version import VERSION
from steersman_cli.machine import sshcommand
from steersman_common.cluster.versions import PREVIOUS_RELEASE
from steersman_common.network.virtualaddresses import ADDRESS_OF
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_common.pods.containeroptions import CONTAINER_OPTIONS, ContainerOptions, encoded
from steersman_common.pods.stopping import STOPPED_WORKLOAD
from steersman_common.settings import spelled_out
from steersman_common.volumes import failover, local
from steersman_common.volumes.data import FROM_LIVE_COPY, HELD
from steersman_installer import sshupgrade
from steersman_installer.commands.upgradecheck import Checks
from steersman_installer.upgradecheck import downgrade
from steersman_installer.upgradecheck.report import STARTED
from tests.support.clusters import bootstrapped
from tests.unit.installer.checks import LOST, checks, with_shrunk_volume


@with_shrunk_volume()
def test_the_affected_objects_are_named(capsys):
    with pytest.raises(click.ClickException, match="--ignore-check=shrunk-volumes`"):
        checks().before_rollback(VERSION, PREVIOUS_RELEASE)
    assert LOST in capsys.readouterr().err


def test_a_rollback_that_loses_nothing_is_not_stopped():
    assert not checks().before_rollback(VERSION, PREVIOUS_RELEASE)


def test_a_rollback_ends_the_upgrade_in_progress():
    client = AsyncMock()
    client.__aenter__.return_value = client
    client.get.return_value = {"metadata": {"annotations": spelled_out({})}}
    client.list.return_value = []
    assert not Checks(lambda: client, [], []).before_rollback(VERSION, PREVIOUS_RELEASE)
    client.patch.assert_awaited_once_with("namespaces", "kube-system", {"metadata": {"annotations": {STARTED: None}}})


def test_a_rollback_that_cannot_end_the_upgrade_prints_the_command(monkeypatch):
    monkeypatch.setattr(downgrade, "CHECKS", {})  # a release may need none
    client = AsyncMock()
    client.__aenter__.return_value = client
    client.patch.side_effect = unavailable("no leader")
    [line] = Checks(lambda: client, [], []).before_rollback(VERSION, PREVIOUS_RELEASE)
    assert line.endswith(f"`steer annotate namespace kube-system {STARTED}-`")


def test_a_rollback_continues_while_the_api_is_down():
    client = AsyncMock()
    api = client.__aenter__.return_value
    api.get.side_effect = api.list.side_effect = unavailable("connection refused")
    assert "not checked" in Checks(lambda: client, [], []).before_rollback(VERSION, PREVIOUS_RELEASE)[0]


@with_shrunk_volume()
def test_over_ssh_no_host_is_changed_without_the_override(tmp_path):
    rollback = tmp_path / "rollback"
    host = f"""printf "A login script's greeting"; echo {sshcommand.OUTPUT_MARK}
    case $0 in
        *previous/VERSION*) printf '{PREVIOUS_RELEASE}\\npython3.11 x86_64\\nid\\n';;
        *VERSION*) printf '{VERSION}\\npython3.11 x86_64\\nid\\n';;
        *--rollback*) echo "$0" >{rollback}; echo {{}};;
        *) echo new old;;
    esac"""
    ssh = ["sh", "-c", host]
    with pytest.raises(click.ClickException, match="nothing was changed"):
        sshupgrade.over_ssh({"n": ""}, ssh, None, 1, print, checks().before_rollback, [])
    assert not rollback.exists()
    ignored = ["shrunk-volumes"]
    sshupgrade.over_ssh({"n": ""}, ssh, None, 1, print, checks(*ignored).before_rollback, ignored)
    assert "--ignore-check=shrunk-volumes" in rollback.read_text()


@with_shrunk_volume()
def test_a_playbook_is_stopped_while_any_host_has_the_newer_release(monkeypatch):
    given = {"installed": {"a": PREVIOUS_RELEASE, "b": VERSION}, "facts": {}, "target": PREVIOUS_RELEASE}
    monkeypatch.setattr("sys.stdin", io.StringIO(json.dumps(given)))
    with pytest.raises(click.ClickException, match="-e ignore_checks=shrunk-volumes`"):
        checks().before_playbook(start=True)


async def test_a_claim_that_is_held_for_a_live_copy_warns_before_a_rollback_to_0_9_0():
    client = await bootstrapped()
    metadata = {"name": "data", "namespace": "default", "annotations": {HELD: FROM_LIVE_COPY}}
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    await client.create({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec})
    report = await downgrade.examine(client, downgrade.lost_features(VERSION, "0.9.0"), [])
    assert [(finding.check, finding.status) for finding in report.findings] == [("restored-live-copies", "warning")]


@pytest.mark.parametrize(
    ("current", "target", "is_lost"),
    [
        ("7.0.0.dev0", "6.0.0", True),
        ("7.0.0", "7.0.0.dev0", True),
        ("7.0.0.dev0", "7.0.0.dev0", False),
        ("7.0.0.dev0", "7.0.0", False),
        ("7.0.1", "7.0.0", False),
    ],
)
def test_a_development_build_may_have_or_lack_the_features_of_its_release(monkeypatch, current, target, is_lost):
    monkeypatch.setattr("steersman_installer.upgradecheck.report.VERSION", "7.0.0")
    assert bool(downgrade.lost_features(current, target)) == is_lost


async def test_a_rollback_names_the_volumes_that_version_0_9_0_leaves_resized_down(monkeypatch):
    page = {
        "small-disk": {"isShrunk": True, "diskBytes": 1 << 29},
        "large-disk": {"isShrunk": True, "diskBytes": 1 << 31},
        "whole": {"isShrunk": False, "diskBytes": 1 << 29},
    }
    monkeypatch.setattr("steersman_storage.nodepages.read", AsyncMock(return_value=(200, json.dumps(page))))
    annotations = {local.PROVISIONED_BY: local.PROVISIONER, failover.REPLICATED: "true", local.SELECTED_NODE: "n"}
    spec = {"capacity": {"storage": "1Gi"}, "local": {"path": "/volumes/a"}}
    client = AsyncMock()
    client.list.return_value = [
        PersistentVolume.from_dict({"metadata": {"name": name, "annotations": annotations}, "spec": spec})
        for name in page
    ]
    assert "shrunk-volumes" in downgrade.lost_features(VERSION, "0.9.0")
    report = await downgrade.examine(client, ["shrunk-volumes"], [])
    assert report.errors == ["shrunk-volumes"]
    assert report.findings[0].objects == ["pv/small-disk would stay resized down, at /volumes/a on n"]

    monkeypatch.setattr("steersman_storage.nodepages.read", AsyncMock(return_value=(503, "no session")))
    report = await downgrade.examine(client, ["shrunk-volumes"], [])
    assert (report.errors, list(report.not_checked.values())) == ([], [["shrunk-volumes"]])

    del page["whole"]  # an agent lists no volume that has not been mounted since its start
    monkeypatch.setattr("steersman_storage.nodepages.read", AsyncMock(return_value=(200, json.dumps(page))))
    report = await downgrade.examine(client, ["shrunk-volumes"], [])
    assert report.errors == ["shrunk-volumes"]
    assert report.not_checked == {"n does not say whether pv/whole is resized down": ["shrunk-volumes"]}


async def test_a_rollback_prints_the_restart_of_each_project_with_virtual_addresses():
    def service(namespace, project, annotated):
        metadata = {"name": "a", "namespace": namespace, "labels": {COMPOSE_PROJECT: project}, "annotations": annotated}
        return Service.from_dict({"metadata": metadata, "spec": {"clusterIP": "10.96.0.7"}})

    client = AsyncMock()
    client.list.return_value = [
        service("team", "my_shop", {ADDRESS_OF: "web"}),
        service("team", "my_shop", {ADDRESS_OF: "db"}),
        service("old", "old", {}),
    ]
    report = await downgrade.examine(client, ["compose-addresses"], [])
    assert report.errors == []
    assert report.findings[0].objects == ["steer -n team compose -p my_shop restart"]


async def test_a_rollback_is_stopped_by_a_pod_that_the_older_agent_would_not_start():
    def pod(name, **options):
        annotations = {CONTAINER_OPTIONS: encoded(ContainerOptions(**options))}
        return Pod.from_dict({"metadata": {"name": name, "namespace": "shop", "annotations": annotations}})

    client = AsyncMock()
    client.list.return_value = [pod("vault", dns=("192.0.2.1",)), pod("web", user="www")]
    report = await downgrade.examine(client, ["container-options"], [])
    assert report.errors == ["container-options"]
    assert report.findings[0].objects == ["Pod shop/vault has dns"]


async def test_a_rollback_is_stopped_by_a_service_that_the_older_version_would_start():
    def workloads(kind):
        marks = {"stopped": {STOPPED_WORKLOAD: "true"}, "running": {}}
        metadata = [{"name": name, "namespace": "shop", "annotations": marks[name]} for name in marks]
        return [kind.from_dict({"metadata": each, "spec": {"replicas": 1}}) for each in metadata]

    report = await downgrade.examine(AsyncMock(list=AsyncMock(side_effect=workloads)), ["compose-stopped"], [])
    assert report.errors == ["compose-stopped"]
    assert report.findings[0].objects == [
        "steer -n shop scale deployment/stopped --replicas 0",
        "steer -n shop delete daemonset/stopped",
        "steer -n shop delete job/stopped",
    ]
