"""What the upgrade checks report, and when they stop an upgrade."""

from __future__ import annotations

import datetime as dt
from types import SimpleNamespace

import pytest

from control.controllers.network import loadbalancer
from control.member import bootstrap
from installer.upgradecheck import hosts
from installer.upgradecheck.report import examine, judge
from steersman.version import VERSION
from steersman_common.annotations import ANNOUNCED_BY
from steersman_common.cluster.versions import Build
from steersman_common.volumes import local
from tests.support.clusters import new_cluster
from tests.support.objects import pod
from tests.unit.installer.checks import CASES, FINDINGS
from tests.unit.installer.clusters import NODE, announced, balancer, old_cluster, results, service

NOW = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)


def app(*, memory="1Mi", **spec):
    return pod("app", node="node-1", container={"resources": {"requests": {"memory": memory}}}, **spec)


def policy(expression):
    spec = {"validations": [{"expression": expression, "message": "has(variables.x)"}]}
    return {"kind": "ValidatingAdmissionPolicy", "metadata": {"name": "policy"}, "spec": spec}


def autoscaler(*metric_types):
    spec = {"maxReplicas": 3, "metrics": [{"type": metric_type} for metric_type in metric_types]}
    return {"kind": "HorizontalPodAutoscaler", "metadata": {"name": "web"}, "spec": spec}


def secured(*tls):
    return {"kind": "Ingress", "metadata": {"name": "tls"}, "spec": {"rules": [{"host": "a.test"}], "tls": list(tls)}}


@pytest.mark.parametrize("name", CASES)
def test_only_the_matching_check_reports_an_object(name):
    assert list(results(old_cluster(*CASES[name]))) == FINDINGS[name]


CONFINED = app(securityContext={"appArmorProfile": {"type": "Localhost", "localhostProfile": "strict"}})
APPARMOR = "apparmor_enabled=Y\napparmor_parser=/sbin/apparmor_parser\n"
HOSTLESS, LISTED = {"secretName": "any"}, {"secretName": "own", "hosts": ["a.test"]}
FULL_SIDECAR = {"podRef": {"uid": "logger"}, "containers": [{"name": "side", "rootfs": {"usedBytes": 2 << 20}}]}


@pytest.mark.parametrize(
    ("cluster", "expected"),
    [
        (old_cluster(policy("has(variables.x)")), {"cel-expressions": "warning"}),
        (old_cluster(policy("variables.?x.orValue(true)")), {"cel-expressions": "warning"}),
        (old_cluster(policy("type(object.spec) == map")), {"cel-expressions": "warning"}),
        (old_cluster(policy("has(variables.x.y) && object.list.map(x, type(x) == string)[0]")), {}),
        (old_cluster(secured(HOSTLESS, LISTED)), {"ingress-certificates": "warning"}),
        (old_cluster(secured(HOSTLESS, {"secretName": "other"})), {"ingress-certificates": "warning"}),
        (old_cluster(secured(LISTED, HOSTLESS)), {}),
        (old_cluster(secured(HOSTLESS)), {}),
        (old_cluster(free_percent=15), {"disk-reserve": "warning"}),
        (old_cluster(free_percent=14), {"eviction": "error", "disk-reserve": "warning"}),
        (old_cluster(free_percent=14, facts="node_flags=--offline --eviction-hard 'imagefs.available<5%'"), {}),
        (old_cluster(app(memory="668Mi")), {}),
        (old_cluster(app(memory="669Mi")), {"reserved-memory": "warning"}),
        (old_cluster(threads={"pod/app": 16384}), {"pod-pids": "error"}),
        (old_cluster(threads={"pod/app": 16384}, facts="node_flags=--pod-max-pids=-1"), {}),
        (old_cluster(facts="firewall=Status: inactive\nfirewall=not running"), {}),
        (old_cluster(facts="firewall=Status: active"), {"firewall": "warning"}),
        (old_cluster(facts="interface=docker0"), {"pod-network-sources": "warning"}),
        (old_cluster(facts="node_flags=--data-dir /data"), {"inventory-flags": "error"}),
        (old_cluster(balancer("192.0.2.15")), {}),
        (old_cluster(balancer("192.0.2.16")), {"load-balancer-pool": "error"}),
        (old_cluster(balancer("192.0.2.16", "metallb")), {}),
        (old_cluster(announced("example.com/lb")), {"other-load-balancers": "warning"}),
        (old_cluster(announced("example.com/lb", {ANNOUNCED_BY: ""})), {}),
        (old_cluster(announced(loadbalancer.CLASS)), {}),
        (old_cluster(autoscaler("Resource", "Pods")), {"unused-counters": "warning"}),
        (old_cluster(autoscaler("Object")), {"unused-counters": "warning"}),
        (old_cluster(autoscaler("External")), {"unused-counters": "warning"}),
        (old_cluster(autoscaler("Resource", "ContainerResource")), {}),
        (old_cluster(CONFINED, facts=APPARMOR), {"apparmor": "error"}),
        (old_cluster(CONFINED, facts=APPARMOR + "apparmor_profile=strict"), {"apparmor": "warning"}),
        (old_cluster(CONFINED | {"status": {"phase": "Succeeded"}}), {}),
        (old_cluster(*CASES["sidecar-storage"], pods=[FULL_SIDECAR]), {"sidecar-storage": "error"}),
    ],
)
def test_usage_and_host_facts_decide_the_result(cluster, expected):
    assert results(cluster) == expected


def test_a_large_cluster_with_fenced_pods_needs_a_longer_lease():
    fenced = app(metadata={"annotations": {"steersman.io/fencing": "lease"}})
    assert results(old_cluster(fenced, *[NODE] * 399)) == {"node-lease": "error"}


def test_changes_that_the_cluster_already_has_are_not_reported():
    cluster = old_cluster(*CASES["proxy-backends"], *CASES["sidecar-storage"])
    cluster.versions = {Build((0, 3, 0))}
    assert results(cluster) == {"sidecar-storage": "warning"}


def test_incomplete_checks_are_named_and_do_not_stop_the_upgrade():
    cluster = old_cluster({"kind": "PythonPolicy", "metadata": {"name": "odd"}})
    cluster.documents["servicecidrs"], cluster.summaries["node-1"] = "forbidden", "it is off"
    cluster.hosts = hosts.read_over_ssh({"node-1": ""}, ["sh", "-c", "echo no route to {name} >&2; exit 255"])
    report = judge(cluster)
    assert report.not_checked == {
        "cannot list servicecidrs: forbidden": ["service-cidrs"],
        "cannot read the usage of node node-1: it is off": ["eviction", "pod-pids", "disk-reserve"],
        "cannot examine host node-1: no route to node-1": ["firewall", "pod-network-sources", "member-proxy", "crun"],
        "the check failed with KeyError('spec')": ["policy-sandbox"],
    }
    assert not report.stops_upgrade


async def test_errors_stop_only_the_beginning_of_an_upgrade(monkeypatch):
    async def old_status(_client):
        return SimpleNamespace(version="0.2.0", members=[])

    async def no_page(*_arguments):
        return 0, "no agent"

    async def stops(hours, **options):
        return (await examine(client, NOW + dt.timedelta(hours=hours), facts={}, **options)).stops_upgrade

    _, client = new_cluster()
    monkeypatch.setattr(type(client), "cluster_status", old_status)
    monkeypatch.setattr("steersman_storage.nodepages.read", no_page)
    await bootstrap.ensure(client, "10.96.0.0/16", "10.96.0.10")
    await client.create(app(os={"name": "windows"}))
    assert await stops(0, start=True)
    assert not await stops(0, ignored=["pod-os"])
    assert await stops(0, start=True, ignored=["hsts"])
    assert not await stops(0, start=True, ignored=["pod-os"])
    assert not await stops(23)
    assert await stops(25)
    upgraded = {"nodeInfo": {"kubeletVersion": f"v1.37.0+steersman.{VERSION}"}}
    await client.create(NODE | {"apiVersion": "v1", "status": upgraded})
    assert not await stops(25)


def test_an_older_cluster_is_told_what_stays_open():
    report = judge(old_cluster({"kind": "Namespace", "metadata": {"name": "kube-system"}}))
    assert "source-address-check" in [risk.default for risk in report.stays_open]
    assert not report.findings


@pytest.mark.parametrize(("mode", "expected"), [("strict", {"strict-mesh": "warning"}), ("enabled", {})])
def test_strict_services_are_named(mode, expected):
    metadata = {"name": "web", "labels": {"steersman.io/mesh": mode}}
    cluster = old_cluster({"kind": "Service", "metadata": metadata, "spec": {"clusterIP": "10.96.0.7"}})
    cluster.versions = {Build((0, 4, 0))}
    assert results(cluster) == expected


@pytest.mark.parametrize(
    ("limit", "owner", "is_named"),
    [
        ({}, "ReplicaSet", True),
        ({"maxUnavailable": 1}, "Job", True),
        ({"minAvailable": "50%"}, "DaemonSet", True),
        ({"minAvailable": 1}, "Job", False),
        ({"maxUnavailable": 1}, "ReplicaSet", False),
    ],
)
def test_budgets_that_will_block_evictions_are_named(limit, owner, is_named):
    spec = {"selector": {"matchLabels": {"app": "guarded"}}, **limit}
    budget = {"kind": "PodDisruptionBudget", "metadata": {"name": "budget"}, "spec": spec}
    selected = pod("guarded", labels={"app": "guarded"})
    selected["metadata"]["ownerReferences"] = [
        {"apiVersion": "v1", "kind": owner, "name": "owner", "uid": "u", "controller": True}
    ]
    cluster = old_cluster(budget, selected)
    cluster.versions = {Build((0, 5, 0))}
    assert results(cluster) == ({"blocking-budgets": "warning"} if is_named else {})


def test_claim_templates_with_owners_are_named():
    template = {"metadata": {"name": "data", "ownerReferences": [{"kind": "Database", "name": "db", "uid": "u"}]}}
    cluster = old_cluster(
        {"kind": "StatefulSet", "metadata": {"name": "db"}, "spec": {"volumeClaimTemplates": [template]}}
    )
    cluster.versions = {Build((0, 5, 0))}
    assert results(cluster) == {"claim-template-owners": "warning"}


@pytest.mark.parametrize("kind", ["Job", "CronJob"])
@pytest.mark.parametrize(
    ("operator", "code", "is_named"), [("In", 137, True), ("In", 42, False), ("NotIn", 137, False), ("NotIn", 42, True)]
)
def test_failure_policies_that_match_an_unstarted_container_are_named(kind, operator, code, is_named):
    rules = [
        {"action": "Ignore", "onPodConditions": [{"type": "ConfigIssue"}]},
        {"action": "FailJob", "onExitCodes": {"operator": operator, "values": [code]}},
    ]
    template = {"spec": {"restartPolicy": "Never", "containers": [{"name": "app", "image": "registry.lab/none"}]}}
    job = {"podFailurePolicy": {"rules": rules}, "template": template}
    spec = job if kind == "Job" else {"schedule": "@daily", "jobTemplate": {"spec": job}}
    cluster = old_cluster({"kind": kind, "metadata": {"name": "report"}, "spec": spec})
    cluster.versions = {Build((0, 8, 0))}
    assert results(cluster) == ({"job-exit-codes": "warning"} if is_named else {})


def shared_class(**parameters):
    return {"kind": "StorageClass", "metadata": {"name": "shared"}, "provisioner": local.PROVISIONER, **parameters}


SCRAPE = {"prometheus.io/scrape": "true"}
SCRAPED = app(metadata={"annotations": SCRAPE, "labels": {"app": "web"}})
GRAFANA = service("grafana", "steersman-monitoring")
CRUN = "crun=/usr/bin/crun\ncgroup_v2=/sys/fs/cgroup/cgroup.controllers\n"
WEBHOOK = {
    "kind": "ValidatingWebhookConfiguration",
    "metadata": {"name": "hook"},
    "webhooks": [{"name": "hook.test", "clientConfig": {"url": "https://hook.test/check"}}],
}
OIDC = "control_flags=--oidc-issuer-url=https://login.test\n"
CLONE = {
    "kind": "PersistentVolume",
    "metadata": {"name": "clone"},
    "spec": {"storageClassName": "shared", "local": {}, "claimRef": {"name": "data", "namespace": "shop"}},
}


@pytest.mark.parametrize(
    ("cluster", "expected"),
    [
        (old_cluster(free_percent=20), []),
        (old_cluster(free_percent=19), ["disk-reserve"]),
        (old_cluster(facts=CRUN), ["crun"]),
        (old_cluster(facts="crun=/usr/bin/crun"), []),
        (old_cluster(facts=CRUN + "node_flags=--default-runtime crun"), []),
        (old_cluster(WEBHOOK, facts=OIDC), []),
        (old_cluster(facts="control_proxy=HTTPS_PROXY"), []),
        (old_cluster(WEBHOOK, facts="control_proxy=HTTPS_PROXY"), ["member-proxy"]),
        (old_cluster(facts=OIDC + "control_proxy=HTTPS_PROXY"), ["member-proxy"]),
        (old_cluster(SCRAPED, service("web", annotations=SCRAPE, selector={"app": "web"})), ["doubled-metrics"]),
        (old_cluster(SCRAPED, service("web", annotations=SCRAPE, selector={"app": "other"})), []),
        (old_cluster(SCRAPED, service("web", selector={"app": "web"})), []),
        (old_cluster(GRAFANA), ["external-prometheus"]),
        (old_cluster(GRAFANA, service("prometheus", "steersman-monitoring")), []),
        (old_cluster(CLONE, shared_class(parameters={"shared": "true"})), ["unshared-volumes"]),
        (old_cluster(CLONE, shared_class()), []),
        (old_cluster(*CASES["compose"]), ["compose-volumes"]),
    ],
)
def test_the_changes_after_version_0_6_0_are_found(cluster, expected):
    cluster.versions = {Build((0, 6, 0))}
    assert list(results(cluster)) == expected


def test_a_dry_run_from_version_0_6_0_is_complete_without_ssh():
    cluster = old_cluster(WEBHOOK)
    cluster.versions = {Build((0, 6, 0))}
    cluster.hosts = {}
    assert results(cluster) == {"member-proxy": "warning", "crun": "warning"}


@pytest.mark.parametrize(
    ("version", "is_checked"), [("0.7.0", True), ("0.7.1", True), ("0.8.0.dev0", True), ("0.8.0", False)]
)
def test_a_check_applies_to_every_build_before_its_release(version, is_checked):
    cluster = old_cluster(announced("other"))
    cluster.versions = {Build.parse(version)}

    assert ("other-load-balancers" in results(cluster)) == is_checked


def test_a_development_build_does_not_vouch_for_a_cluster_of_its_release(monkeypatch):
    monkeypatch.setattr("installer.upgradecheck.report.VERSION", "0.9.0.dev0")
    cluster = old_cluster()
    cluster.versions = {Build.parse("0.9.0")}

    assert list(judge(cluster).not_checked.values()) == [["version"]]
