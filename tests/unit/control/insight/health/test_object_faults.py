"""A fault that objects show is in the metric that the alerts read, and `steer why` has a cause for it."""

from types import SimpleNamespace

import pytest
from prometheus_client.parser import text_string_to_metric_families

from steersman_control.insight.health import cache
from steersman_control.insight.healthreport import report
from steersman_control.insight.state import HealthMetrics, health
from steersman_control.registry import REGISTRY
from tests.unit.control.insight.why.situations import DAY, WEB, service, site, spec
from tests.unit.control.insight.why.tls import tls_secret
from tests.unit.control.insight.why.world import START, pod

DENY = "{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: deny}, spec: {podSelector: {}}}"
NGINX = "nginx.ingress.kubernetes.io"


def ingress(port=80, **fields):
    backend = {"service": {"name": "web", "port": {"number": port}}}
    return lambda world: world.change("Ingress", "shop", spec={"defaultBackend": backend, **fields})


def annotated(annotations):
    return lambda world: world.change("Ingress", "shop", metadata={"annotations": annotations})


def put(document):
    return lambda world: world.put(document)


def spare_port(world):
    ports = [{"name": "a", "port": 80, "targetPort": "absent"}, {"name": "b", "port": 81, "targetPort": 80}]
    world.put(service(WEB, ports=[port | {"protocol": "TCP"} for port in ports]))


def claim(**fields):
    return put({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data"}, "spec": fields})


def cron_job(**fields):
    body = {"schedule": "* * * * *", "jobTemplate": {"spec": {"template": spec()["template"]}}, **fields}
    return put({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "report"}, "spec": body})


def lost_process(world):
    world.event("Pod", "web-1", "OOMKilling", "a process was killed", container="c")


def refused_host(world):
    world.change("Ingress", "shop", status={"loadBalancer": {"ingress": []}})
    world.event("Ingress", "shop", "HostConflict", "shop.example/cart is not served: it conflicts with another")


def needed_by_config_map(world):
    world.put(service({"tier": "none"}) | {"metadata": {"name": "db"}})
    world.put("{apiVersion: v1, kind: ConfigMap, metadata: {name: env}, data: {URL: 'postgres://db/shop'}}")
    world.put(pod("shell", ready=True, container={"envFrom": [{"configMapRef": {"name": "env"}}]}))


FAULTS = [
    (ingress(port=81), "Ingress/shop", "NoBackends", "service-lacks-port"),
    (spare_port, "Ingress/shop", "NoBackends", "target-port-not-declared"),
    (ingress(ingressClassName="absent"), "Ingress/shop", "NotServed", "ingress-class-not-found"),
    (ingress(tls=[{"secretName": "absent"}]), "Ingress/shop", "NoCertificate", "tls-secret-not-found"),
    (put(tls_secret("tls", "shop.example", START - DAY)), "Ingress/shop", "NoCertificate", "certificate-expired"),
    (
        put("{apiVersion: v1, kind: Secret, metadata: {name: tls}}"),
        "Ingress/shop",
        "NoCertificate",
        "certificate-unusable",
    ),
    (annotated({f"{NGINX}/auth-type": "basic", f"{NGINX}/auth-secret": "x"}), "Ingress/shop", "NotServed", "not-found"),
    (refused_host, "Ingress/shop", "NotServed", "ingress-rule-rejected"),
    (put(DENY), "Service/web", "Blocked", "network-policy-blocks"),
    (put(DENY), "Ingress/shop", "Blocked", "network-policy-blocks"),
    (put(service(WEB, "absent")), "Service/web", "NoBackends", "target-port-not-declared"),
    (
        put(service(WEB, type="LoadBalancer") | {"metadata": {"name": "new"}}),
        "Service/new",
        "NotServed",
        "no-load-balancer-address",
    ),
    (put(service(type="ExternalName", externalName="192.0.2.1")), "Service/web", "NoBackends", "external-name-address"),
    (needed_by_config_map, "Service/db", "NoBackends", "selector-matches-nothing"),
    (claim(storageClassName=""), "PersistentVolumeClaim/data", "NotBound", "no-matching-volume"),
    (claim(volumeName="absent"), "PersistentVolumeClaim/data", "NotBound", "volume-not-found"),
    (cron_job(startingDeadlineSeconds=1), "CronJob/report", "RunMissed", "starting-deadline-missed"),
    (put(pod(on="", schedulerName="x", status={"conditions": []})), "Pod/web", "Unschedulable", "other-scheduler"),
    (lost_process, "Pod/web-1", "OutOfMemory", "out-of-memory"),
]


def metrics_of(world):
    return HealthMetrics(REGISTRY, lambda kind: world.view().stored(kind, ""), SimpleNamespace(now=lambda: world.now))


async def series(metrics):
    families = text_string_to_metric_families((await metrics.text()).decode())
    labels = [sample.labels for family in families for sample in family.samples if sample.name == health.HEALTH]
    return {f"{entry['kind']}/{entry['name']}": (entry["state"], entry["reason"]) for entry in labels}


@pytest.mark.parametrize(("make", "subject", "reason", "code"), FAULTS, ids=[f"{row[1]} {row[3]}" for row in FAULTS])
async def test_the_metric_the_dashboard_and_why_report_the_fault(make, subject, reason, code):
    world = site()
    metrics = metrics_of(world)
    assert await series(metrics) == {}
    make(world)
    world.later(90)
    assert (await series(metrics)).get(subject) == ("wrong", reason)
    shown = {f"{entry['kind']}/{entry['name']}": entry["reason"] for entry in report(world.view(), "")["objects"]}
    assert shown[subject] == reason
    answer = world.why(*subject.split("/"))
    assert (answer.state, answer.reason, answer.code) == ("wrong", reason, code)


async def test_a_certificate_expires_without_any_write():
    world = site()
    metrics = metrics_of(world)
    assert await series(metrics) == {}
    world.now += 60 * DAY
    assert await series(metrics) == {"Ingress/shop": ("wrong", "NoCertificate")}


async def test_ordinary_events_and_node_updates_do_not_judge_healthy_pods_again(monkeypatch):
    world = site()
    metrics = metrics_of(world)
    await series(metrics)
    surveyed = []
    monkeypatch.setattr(cache, "survey", lambda resource, *_: surveyed.append(resource.kind) or ())
    world.event("Pod", "web-1", "Started", "Started container c", warning=False)
    world.put("{apiVersion: v1, kind: Node, metadata: {name: node-3}}")
    await series(metrics)
    assert "Node" in surveyed
    assert not {"Pod", "Service"} & set(surveyed)


def test_a_resumed_cron_job_has_not_missed_the_runs_of_its_suspension():
    world = site()
    cron_job(startingDeadlineSeconds=1, schedule="0 * * * *")(world)
    world.later(5400)
    world.change(
        "CronJob", "report", metadata={"managedFields": [{"manager": "steer", "time": "2026-01-01T13:30:00Z"}]}
    )
    assert world.why("CronJob", "report").state == "fine"
