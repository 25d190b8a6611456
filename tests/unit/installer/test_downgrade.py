"""When the checks stop a rollback."""

from __future__ import annotations

import io
import json
import subprocess
from unittest.mock import AsyncMock, Mock

import click
import pytest

from installer import upgrade
from installer.commands.upgradecheck import Checks
from installer.upgradecheck import downgrade
from steersman.errors import unavailable
from steersman.types import Namespace, Node, ObjectMeta
from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman.types.storage import PersistentVolume
from steersman.version import VERSION
from steersman_cli.commands.admin.defaults import FORECASTS
from steersman_cli.machine import sshcommand
from steersman_common import newdefaults, prometheusconnection
from steersman_common.annotations import OBSERVED_ADDRESS
from steersman_common.cluster.identity import CREATED_BY_VERSION
from steersman_common.network import proxyhealth, proxymetrics
from steersman_common.network.podencryption import CONDITION, PublicKeys
from steersman_common.newdefaults import API_OVER_IPV6
from steersman_common.pods import compose, exits
from steersman_common.pods.containeroptions import CONTAINER_OPTIONS
from steersman_common.volumes import failover, local
from steersman_common.volumes.data import FROM_LIVE_COPY, HELD, SALVAGED_FROM
from tests.support.clusters import bootstrapped
from tests.unit.installer.checks import checks


def test_the_affected_objects_are_named(capsys):
    with pytest.raises(click.ClickException, match="--ignore-check=k3s-compatibility`"):
        checks().before_rollback("0.4.0", "0.2.0")
    report = capsys.readouterr().err
    assert "ingress/guarded -n kube-public would be OPEN" in report
    assert "ingress/classy -n kube-public would no longer be served" in report


async def test_a_dual_stack_cluster_is_stopped():
    node = Node.from_dict({"metadata": {"name": "n"}, "spec": {"podCIDRs": ["10.244.0.0/24", "fd00::/64"]}})
    client = AsyncMock()
    client.list.side_effect = lambda kind: [node] if kind is Node else []
    report = await downgrade.examine(client, ["ipv6"], [])
    assert (report.errors, report.findings[0].objects) == (["ipv6"], ["node/n has the pod range fd00::/64"])


async def test_a_rollback_to_version_0_2_0_warns_that_envoy_must_be_replaced():
    client = await bootstrapped({})
    await client.create(Node(metadata=ObjectMeta(name="n")))
    assert not (await downgrade.examine(client, downgrade.lost_features(VERSION, "0.3.0"), [])).findings
    (finding,) = (await downgrade.examine(client, downgrade.lost_features(VERSION, "0.2.0"), [])).findings
    assert (finding.check, finding.status) == ("envoy-sandbox", "warning")
    assert finding.objects[0].startswith("node/n ")


def test_a_rollback_that_loses_nothing_is_not_stopped():
    assert not checks(old_settings={}).before_rollback("0.4.0", "0.3.0")
    assert not checks().before_rollback("0.4.1", "0.4.0")


def test_a_rollback_continues_while_the_api_is_down():
    client = AsyncMock()
    client.__aenter__.return_value.get.side_effect = unavailable("connection refused")
    assert "not checked" in Checks(lambda: client, [], []).before_rollback("0.4.0", "0.3.0")[0]


def test_over_ssh_no_host_is_changed_without_the_override(monkeypatch):
    def ssh(command, **_):
        script, output = command[-1], "new old"
        if "VERSION" in script:
            output = f"{'0.3.0' if 'previous' in script else '0.4.0'}\npython3.11 x86_64\nid\n"
        elif "--rollback" in script:
            rollbacks.append(script)
            output = '{"warnings": []}'
        return Mock(returncode=0, stdout=f"A login script's greeting{sshcommand.OUTPUT_MARK}\n{output}".encode())

    rollbacks = []
    monkeypatch.setattr(subprocess, "run", ssh)
    with pytest.raises(click.ClickException, match="nothing was changed"):
        upgrade.over_ssh({"n": ""}, ["ssh"], None, 1, print, checks().before_rollback, [])
    assert not rollbacks
    ignored = ["k3s-compatibility"]
    upgrade.over_ssh({"n": ""}, ["ssh"], None, 1, print, checks(*ignored).before_rollback, ignored)
    assert "--ignore-check=k3s-compatibility" in rollbacks[0]


@pytest.mark.parametrize("old_settings", [{}, None])
def test_only_an_older_cluster_is_told_about_newer_defaults(old_settings, capsys):
    checks(old_settings=old_settings).mention_defaults(VERSION)
    assert ("steer cluster defaults" in capsys.readouterr().err) == (old_settings is not None)


def test_the_loss_of_a_guard_is_a_warning():
    assert "forge its source address" in "".join(checks().before_rollback("0.5.0", "0.4.0"))


@pytest.mark.parametrize(("created_by", "is_offered"), [("0.7.0", True), ("0.8.0.dev0", True), ("0.8.0", False)])
def test_a_default_is_offered_to_every_build_before_its_release(created_by, is_offered):
    assert ("external-addresses" in newdefaults.adoptable({CREATED_BY_VERSION: created_by})) == is_offered


@pytest.mark.parametrize(("older", "newer"), [("0.3.0", "0.10.0"), ("0.4.0.dev0", "0.4.0")])
def test_a_playbook_is_stopped_while_any_host_has_the_newer_release(monkeypatch, older, newer):
    monkeypatch.setattr("sys.stdin", io.StringIO(json.dumps({"installed": [older, newer], "target": older})))
    with pytest.raises(click.ClickException, match="-e ignore_checks=k3s-compatibility`"):
        checks().before_playbook_rollback()


async def test_losing_the_health_check_of_load_balancers_is_a_warning():
    client = AsyncMock()
    client.get.return_value = Namespace(metadata=ObjectMeta(annotations={proxyhealth.ENABLED: "true"}))
    report = await downgrade.examine(client, ["proxy-health-check"], [])
    assert not report.errors
    assert "finds no healthy node" in report.findings[0].objects[0]


async def test_losing_the_mesh_that_fails_closed_is_a_warning():
    client = AsyncMock()
    settings = {"steersman.io/strict-mesh-fails-closed": "true"}
    client.get.return_value = Namespace(metadata=ObjectMeta(annotations=settings))
    report = await downgrade.examine(client, ["strict-mesh-fails-closed"], [])
    assert not report.errors
    assert "accept connections from outside the mesh" in report.findings[0].objects[0]


@pytest.mark.parametrize(("value", "warnings"), [("true", ["api-over-ipv6"]), ("false", [])])
async def test_losing_the_api_over_ipv6_is_a_warning_unless_it_is_turned_off(value, warnings):
    client = await bootstrapped({API_OVER_IPV6: value})
    report = await downgrade.examine(client, downgrade.lost_features(VERSION, "0.5.0"), [])
    assert ([finding.check for finding in report.findings], report.errors) == (warnings, [])


def workload(kind, container, annotations=None):
    """A Pod, a Deployment without replicas, or an idle CronJob."""
    volumes = [{"name": "files", "configMap": {"name": "files"}}, {"name": "data", "emptyDir": {}}]
    containers = [{"name": "c", "image": "app", **container}]
    metadata = {"name": "web", "namespace": "default"}
    template = {
        "metadata": {"labels": {"app": "web"}, "annotations": annotations or {}},
        "spec": {"containers": containers, "volumes": volumes},
    }
    if kind == "Pod":
        return {"apiVersion": "v1", "kind": kind, **template, "metadata": template["metadata"] | metadata}
    if kind == "Deployment":
        spec = {"replicas": 0, "selector": {"matchLabels": {"app": "web"}}, "template": template}
        return {"apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": spec}
    template["spec"]["restartPolicy"] = "Never"
    spec = {"schedule": "@daily", "jobTemplate": {"spec": {"template": template}}}
    return {"apiVersion": "batch/v1", "kind": kind, "metadata": metadata, "spec": spec}


async def report_of_rollback(document):
    """Check a rollback to version 0.5.0."""
    client = await bootstrapped({})
    await client.create(document)
    report = await downgrade.examine(client, downgrade.lost_features(VERSION, "0.5.0"), [])
    assert not report.not_checked
    return report


async def errors_of_rollback(document):
    """Return the objects that stop a rollback, by check."""
    report = await report_of_rollback(document)
    return {finding.check: finding.objects for finding in report.findings if finding.check in report.errors}


FROM_FILE = {"name": "TOKEN", "valueFrom": {"fileKeyRef": {"volumeName": "data", "path": "env", "key": "TOKEN"}}}
PROBE = {"readinessProbe": {"exec": {"command": ["pg_isready", "-p", "$(PORT)"]}}}
FILES = {"name": "files", "mountPath": "/etc/app"}


@pytest.mark.parametrize("kind", ["Pod", "Deployment", "CronJob"])
@pytest.mark.parametrize(
    ("check", "container", "annotations"),
    [
        ("file-key-ref", {"env": [FROM_FILE]}, {}),
        ("container-options", {}, {CONTAINER_OPTIONS: '{"joins": {"network": {"labels": {"app": "vpn"}}}}'}),
        ("probe-variables", {**PROBE, "env": [{"name": "PORT", "value": "5432"}]}, {}),
        ("nested-mounts", {"volumeMounts": [FILES, {"name": "data", "mountPath": "/etc/app/data"}]}, {}),
    ],
)
async def test_a_field_that_the_older_release_ignores_stops_a_rollback(kind, check, container, annotations):
    errors = await errors_of_rollback(workload(kind, container, annotations))
    assert list(errors) == [check]
    assert errors[check][0].startswith(f"{kind.lower()}/web -n default ")


async def test_a_shell_command_and_a_mount_beside_a_config_map_do_not_stop_a_rollback():
    container = {**PROBE, "volumeMounts": [FILES, {"name": "data", "mountPath": "/etc/application"}]}
    assert not await errors_of_rollback(workload("Pod", container))


async def test_a_held_claim_stops_a_rollback():
    metadata = {"name": "data", "namespace": "default", "annotations": {HELD: "its copy is outdated"}}
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec}
    assert list(await errors_of_rollback(claim)) == ["held-claims"]


async def test_a_claim_that_is_held_for_a_live_copy_warns_before_a_rollback_to_0_9_0():
    client = await bootstrapped({})
    metadata = {"name": "data", "namespace": "default", "annotations": {HELD: FROM_LIVE_COPY}}
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    await client.create({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec})
    report = await downgrade.examine(client, downgrade.lost_features(VERSION, "0.9.0"), [])
    assert [(finding.check, finding.status) for finding in report.findings] == [("restored-live-copies", "warning")]


async def test_a_salvaged_claim_warns_that_version_0_8_0_may_prune_its_backup():
    client = await bootstrapped({})
    metadata = {"name": "data", "namespace": "default", "annotations": {SALVAGED_FROM: "20270101-abcd"}}
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    await client.create({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec})
    report = await downgrade.examine(client, downgrade.lost_features(VERSION, "0.8.0"), [])
    assert [(finding.check, finding.status) for finding in report.findings] == [("salvaged-claims", "warning")]
    assert "20270101-abcd" in report.findings[0].objects[0]


async def test_an_exited_compose_service_is_only_a_warning():
    replica_set = workload("Deployment", {}) | {"kind": "ReplicaSet"}
    replica_set["metadata"]["annotations"] = {exits.EXITED: '{"web-abcde": 0}'}
    report = await report_of_rollback(replica_set)
    assert [(finding.check, finding.status) for finding in report.findings] == [("exited-services", "warning")]


@pytest.mark.parametrize(("image", "checks"), [("app", []), (f"app@sha256:{'0' * 64}", [("image-digests", "warning")])])
async def test_a_compose_service_that_names_a_digest_is_only_a_warning(image, checks):
    report = await report_of_rollback(workload("Deployment", {"image": image}, {compose.IMAGE_DIGEST: "sha256:0"}))
    assert [(finding.check, finding.status) for finding in report.findings] == checks


async def test_a_file_that_may_replace_a_key_of_a_config_map_is_only_a_warning():
    file = {"name": "data", "mountPath": "/etc/app/app.conf", "subPath": "app.conf"}
    report = await report_of_rollback(workload("Pod", {"volumeMounts": [FILES, file]}))
    assert [(finding.check, finding.status) for finding in report.findings] == [("nested-files", "warning")]


async def test_a_volume_that_gives_its_pods_a_group_stops_a_rollback():
    metadata = {"name": "data", "annotations": {"pv.beta.kubernetes.io/gid": "2000"}}
    spec = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, "hostPath": {"path": "/srv/data"}}
    volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec}
    assert list(await errors_of_rollback(volume)) == ["volume-groups"]


def autoscaler(metric_name, annotations):
    metric = {"metric": {"name": metric_name}, "target": {"type": "AverageValue", "averageValue": "5"}}
    spec = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
        "minReplicas": 0,
        "maxReplicas": 3,
        "metrics": [{"type": "External", "external": metric}],
    }
    metadata = {"name": "web", "namespace": "default", "annotations": annotations}
    return {"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": metadata, "spec": spec}


@pytest.mark.parametrize(
    ("metric", "errors"),
    [
        ("jobs", ["autoscaler-metrics"]),
        ("steersman_ingress_requests_per_second", ["request-counts", "autoscaler-metrics"]),
        ("queue", []),
    ],
)
async def test_an_autoscaler_that_would_lose_its_metric_stops_a_rollback(metric, errors):
    assert list(await errors_of_rollback(autoscaler(metric, {"query.steersman.io/jobs": "max(queue)"}))) == errors


async def with_request_autoscaler(*conditions):
    client = await bootstrapped({})
    document = await client.create(autoscaler(proxymetrics.RATE_METRICS[0], {}))
    status = {"currentReplicas": 0, "desiredReplicas": 0, "conditions": list(conditions)}
    await client.patch(document["kind"], "web", {"status": status}, "default", subresource="status")
    return client


async def losing_request_rates(client):
    report = await downgrade.examine(client, downgrade.lost_features(VERSION, "0.8.0"), [])
    assert not report.not_checked
    return [text for finding in report.findings if finding.check == "request-counts" for text in finding.objects]


async def test_sleeping_autoscaler_stops_a_rollback_unless_prometheus_is_connected():
    client = await with_request_autoscaler({"type": "ScaledToZero", "status": "True"})
    assert await losing_request_rates(client) == [
        "hpa/web -n default would lose its request rate, and its target would stay at zero"
    ]
    await client.create(prometheusconnection.secret("http://127.0.0.1:9090"))
    assert await losing_request_rates(client) == []


async def test_autoscaler_with_a_metrics_adapter_loses_no_request_rate():
    client = await with_request_autoscaler()
    assert await losing_request_rates(client) == ["hpa/web -n default would lose its request rate"]
    spec = {
        "group": "external.metrics.k8s.io",
        "version": "v1beta1",
        "service": {"namespace": "keda", "name": "keda"},
        "groupPriorityMinimum": 100,
        "versionPriority": 100,
    }
    metadata = {"name": "v1beta1.external.metrics.k8s.io"}
    await client.create(
        {"apiVersion": "apiregistration.k8s.io/v1", "kind": "APIService", "metadata": metadata, "spec": spec}
    )
    assert await losing_request_rates(client) == []


async def test_autoscaler_that_lacks_the_default_is_forecast_and_loses_nothing():
    lacking = {"type": "PrometheusMetricsAvailable", "status": "False", "reason": proxymetrics.NOT_ENABLED}
    client = await with_request_autoscaler(lacking)
    assert await losing_request_rates(client) == []
    assert await FORECASTS["request-counts"](client) == [
        "hpa/web -n default would begin to scale its target between 0 and 3 pods"
    ]


async def test_a_stopped_target_and_a_node_behind_nat_are_warnings():
    conditions = [{"type": "ScalingActive", "status": "False", "reason": "ScalingDisabled"}]
    stopped = HorizontalPodAutoscaler.from_dict(autoscaler("queue", {}) | {"status": {"conditions": conditions}})
    keys = {"type": CONDITION, "status": "True", "message": str(PublicKeys(1, ("A" * 43 + "=", "B" * 42 + "A=")))}
    nodes = [
        Node.from_dict({"metadata": {"name": name, "annotations": annotations}, "status": {"conditions": [keys]}})
        for name, annotations in (("home", {OBSERVED_ADDRESS: "198.51.100.1"}), ("vps", {}))
    ]
    client = AsyncMock()
    client.list.side_effect = lambda kind: nodes if kind is Node else [stopped]
    report = await downgrade.examine(client, ["stopped-targets", "nodes-behind-nat"], [])
    named = [(finding.status, [text.split()[0] for text in finding.objects]) for finding in report.findings]
    assert named == [("warning", ["hpa/web"]), ("warning", ["node/home"])]


@pytest.mark.parametrize(
    ("current", "target", "is_lost"),
    [
        ("0.8.0.dev0", "0.7.0", True),
        ("0.8.0", "0.8.0.dev0", True),
        ("0.8.0.dev0", "0.8.0.dev0", False),
        ("0.8.0.dev0", "0.8.0", False),
        ("0.9.0.dev0", "0.8.0", False),
    ],
)
def test_a_development_build_may_have_or_lack_the_features_of_its_release(current, target, is_lost):
    assert ("replicated-volumes" in downgrade.lost_features(current, target)) == is_lost


@pytest.mark.parametrize(
    ("spare_mib", "allocated_mib", "expected"),
    [(7000, 0, []), (6000, 0, ["pv/a", "pv/b"]), (6000, 500, []), (-100, 3392, [])],
    ids=["both fit", "only one fits", "their data counts", "reserved already"],
)
async def test_a_rollback_names_the_copies_that_version_0_8_0_cannot_reserve(
    monkeypatch, spare_mib, allocated_mib, expected
):
    async def read(_client, _node, path, *_arguments):
        copy = {"path": "", "epoch": "", "number": 1, "time": "", "allocated": allocated_mib << 20}
        disks = {"volumes": [], "failoverCopies": [copy | {"volume": name} for name in "ab"]}
        return 200, json.dumps(disks if path == "volumes" else {"device": 1, "bytes": spare_mib << 20})

    monkeypatch.setattr("steersman_storage.nodepages.read", read)
    annotations = {local.PROVISIONED_BY: local.PROVISIONER, failover.REPLICATED: "true", failover.NODE: "n"}
    spec = {"capacity": {"storage": "1Gi"}, "local": {"path": "/volumes/a"}}
    client = AsyncMock()
    client.list.return_value = [
        PersistentVolume.from_dict({"metadata": {"name": name, "annotations": annotations}, "spec": spec})
        for name in "ab"
    ]
    assert "sparse-copies" in downgrade.lost_features(VERSION, "0.8.0")
    report = await downgrade.examine(client, ["sparse-copies"], [])
    assert [text.split()[4] for finding in report.findings for text in finding.objects] == expected
    assert not report.errors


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
