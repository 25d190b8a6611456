"""A forecast shows delayed damage, and nothing that would also happen without the command."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any

import pytest

from steersman import AsyncClient
from steersman.clock import ManualClock
from steersman.v1 import simulation_pb2 as pb
from steersman_control.api.simulations import Start
from steersman_control.ca.identity import MASTERS, Caller
from steersman_control.simulation.fresh import FreshSimulation
from steersman_control.simulation.loop import SimulatedLoop
from tests.sim.undo.world import definition, manifest

SHOP = """
{apiVersion: v1, kind: Secret, metadata: {name: pw}, stringData: {password: a}}
---
{apiVersion: v1, kind: Secret, metadata: {name: tls}}
---
{apiVersion: v1, kind: Secret, metadata: {name: extra}}
---
{apiVersion: v1, kind: ConfigMap, metadata: {name: report}, data: {query: a}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: web}, spec: {selector: {matchLabels: {app: web}}, template: {
  metadata: {labels: {app: web}}, spec: {containers: [{name: c, image: web,
    env: [{name: P, valueFrom: {secretKeyRef: {name: pw, key: password}}}],
    envFrom: [{secretRef: {name: extra, optional: true}}]}]}}}}
---
{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: web},
 spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}, maxReplicas: 9}}
---
{apiVersion: batch/v1, kind: CronJob, metadata: {name: nightly}, spec: {schedule: "@daily", jobTemplate: {spec: {template: {
  spec: {restartPolicy: Never, containers: [{name: c, image: web}], volumes: [{name: v, configMap: {name: report}}]}}}}}}
---
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 80}]}}
---
{apiVersion: networking.k8s.io/v1, kind: Ingress, metadata: {name: shop},
 spec: {tls: [{secretName: tls}], defaultBackend: {service: {name: web, port: {number: 80}}}}}
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: disk}, spec: {capacity: {storage: 1Gi}, storageClassName: own,
 accessModes: [ReadWriteOnce], hostPath: {path: /tmp/disk}, persistentVolumeReclaimPolicy: Delete}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data},
 spec: {accessModes: [ReadWriteOnce], storageClassName: own, resources: {requests: {storage: 1Gi}}}}
---
{apiVersion: v1, kind: Namespace, metadata: {name: full}}
---
{apiVersion: v1, kind: ResourceQuota, metadata: {name: none, namespace: full}, spec: {hard: {pods: "0"}}}
---
{apiVersion: apps/v1, kind: Deployment, metadata: {name: stuck, namespace: full}, spec: {selector: {matchLabels: {a: b}},
 template: {metadata: {labels: {a: b}}, spec: {containers: [{name: c, image: web}]}}}}
"""
Act = Callable[[AsyncClient], Awaitable[Any]]


def forecast_of(act: Act, *more: dict[str, Any]) -> pb.Forecast:
    clock = ManualClock()
    loop = SimulatedLoop(clock)

    async def run() -> pb.Forecast:
        simulation = FreshSimulation(Start(Caller("admin", frozenset((MASTERS,))), clock.now(), 0, nodes=1), clock)
        await simulation.begin(iter(()))
        cluster = simulation.cluster
        await cluster.client.apply(f"# YAML{SHOP}", check=True)
        for document in more:
            await cluster.apply(document)
            await cluster.settle(3)
        await simulation._take_baseline()
        await act(cluster.client)
        try:
            return await simulation._forecast()
        finally:
            await cluster.stop()

    try:
        return loop.run_until_complete(run())
    finally:
        loop.close()


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("act", "expected"),
    [
        (lambda client: client.delete("secrets", "pw"), {"Deployment/web": "next start: Secret pw would not exist"}),
        (lambda client: client.delete("secrets", "extra"), {}),
        (
            lambda client: client.patch("secrets", "pw", {"data": None}),
            {"Deployment/web": "would have no key password"},
        ),
        (
            lambda client: client.patch("secrets", "pw", {"stringData": {"password": "b"}}),
            {"Deployment/web": "keep the old values of Secret pw"},
        ),
        (lambda client: client.delete("configmaps", "report"), {"CronJob/nightly": "ConfigMap report would not exist"}),
        (lambda client: client.delete("secrets", "tls"), {"Ingress/shop": "no certificate"}),
        (lambda client: client.delete("services", "web"), {"Ingress/shop": "Service web would not exist"}),
        (
            lambda client: client.delete("deployments", "web"),
            {"Service/web": "no ready pod", "Ingress/shop": "Service web would have no ready pod"},
        ),
        (lambda client: client.delete("pvc", "data"), {"PersistentVolumeClaim/data": "its data would be deleted"}),
    ],
)
def test_delayed_damage_is_forecast_and_the_stuck_deployment_is_not(act: Act, expected: dict[str, str]) -> None:
    forecast = forecast_of(act)
    reasons = {f"{thing.kind}/{thing.name}": thing.reason for thing in forecast.endangered}
    assert reasons.keys() == expected.keys()
    assert all(expected[name] in reasons[name] for name in expected), reasons
    assert (list(forecast.refused), list(forecast.assumptions)) == ([], [])


@pytest.mark.release
def test_a_refusal_is_reported_once_if_the_command_asks_for_more() -> None:
    forecast = forecast_of(lambda client: client.patch("deployments", "stuck", {"spec": {"replicas": 5}}, "full"))
    (refused,) = forecast.refused
    assert "exceeded quota: none" in refused.reason


@pytest.mark.release
def test_autoscalers_and_cronjobs_that_could_change_the_outcome_are_named() -> None:
    unschedulable = {"spec": {"template": {"spec": {"nodeSelector": {"disk": "none"}}}}}
    autoscaler, cron_job = forecast_of(lambda client: client.patch("deployments", "web", unschedulable)).assumptions
    assert "between 1 and 9 replicas" in autoscaler
    assert "CronJob nightly" in cron_job


@pytest.mark.release
def test_a_change_of_hosts_says_that_conflicts_are_not_simulated() -> None:
    reserved = {"metadata": {"annotations": {"steersman.io/reserved-hosts": "shop.example"}}}
    (assumption,) = forecast_of(lambda client: client.patch("namespaces", "full", reserved)).assumptions
    assert "reserved hosts are not simulated" in assumption


@pytest.mark.release
def test_the_objects_of_a_deleted_definition_are_removed() -> None:
    database = manifest("example.com/v1/Db", "prod")
    forecast = forecast_of(lambda client: client.delete("crd", "dbs.example.com"), definition(), database)
    assert {thing.name for thing in forecast.removed} == {"dbs.example.com", "prod"}
