"""The page of state: which series objects have, and what a page costs."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

import msgspec
import pytest
from prometheus_client.parser import text_string_to_metric_families

from steersman_control.insight.state import Collector, collector
from steersman_control.insight.state.families import KindFamilies

POD = {
    "metadata": {
        "name": "web-1",
        "namespace": "shop",
        "uid": "u1",
        "creationTimestamp": "2026-01-02T03:04:05Z",
        "ownerReferences": [{"kind": "ReplicaSet", "name": "web", "controller": True}],
    },
    "spec": {
        "nodeName": "node-1",
        "restartPolicy": "Always",
        "containers": [
            {
                "name": "main",
                "image": "web:v1",
                "resources": {"requests": {"cpu": "250m", "memory": "64Mi"}, "limits": {"nvidia.com/gpu": "1"}},
            }
        ],
    },
    "status": {
        "phase": "Running",
        "conditions": [{"type": "Ready", "status": "False"}],
        "containerStatuses": [
            {
                "name": "main",
                "restartCount": 4,
                "ready": False,
                "state": {"waiting": {"reason": "CrashLoopBackOff"}},
                "lastState": {"terminated": {"reason": "OOMKilled", "exitCode": 137}},
            }
        ],
    },
}
OF_POD = {"namespace": "shop", "pod": "web-1", "uid": "u1"}
OF_MAIN = {**OF_POD, "container": "main"}


def meta(name: str, **more: Any) -> dict[str, Any]:
    return {"name": name, "namespace": "shop", **more}


@dataclass(frozen=True)
class Stored:
    key: str
    value: bytes
    mod_revision: int = 1


class Store:
    """Documents by kind, and how often each kind was rendered."""

    def __init__(self, **kinds: list[dict[str, Any]]) -> None:
        self.kinds = {
            kind: [Stored(f"/{kind}/{i}", msgspec.json.encode(document)) for i, document in enumerate(documents)]
            for kind, documents in kinds.items()
        }
        self.revision = 1
        self.collector = Collector(lambda kind: self.kinds.get(kind, []), lambda: self.revision)

    async def series(self) -> dict[tuple[str, frozenset[tuple[str, str]]], float]:
        text = (await self.collector.page()).decode()
        return {
            (sample.name, frozenset(sample.labels.items())): sample.value
            for family in text_string_to_metric_families(text)
            for sample in family.samples
        }


def at(name: str, **labels: str) -> tuple[str, frozenset[tuple[str, str]]]:
    return name, frozenset(labels.items())


async def test_a_pods_series_say_what_alerts_ask() -> None:
    found = await Store(Pod=[POD]).series()
    phases = {phase: found[at("kube_pod_status_phase", **OF_POD, phase=phase)] for phase in ("Running", "Failed")}
    assert phases == {"Running": 1, "Failed": 0}
    assert found[at("kube_pod_status_ready", **OF_POD, condition="false")] == 1
    assert found[at("kube_pod_container_status_restarts_total", **OF_MAIN)] == 4
    assert found[at("kube_pod_container_status_waiting_reason", **OF_MAIN, reason="CrashLoopBackOff")] == 1
    assert found[at("kube_pod_container_status_last_terminated_reason", **OF_MAIN, reason="OOMKilled")] == 1
    of_container = {**OF_MAIN, "node": "node-1"}
    assert found[at("kube_pod_container_resource_requests", **of_container, resource="cpu", unit="core")] == 0.25
    assert found[at("kube_pod_container_resource_requests", **of_container, resource="memory", unit="byte")] == 64 << 20
    assert (
        found[at("kube_pod_container_resource_limits", **of_container, resource="nvidia_com_gpu", unit="integer")] == 1
    )
    info = next(dict(labels) for name, labels in found if name == "kube_pod_info")
    assert (info["node"], info["created_by_kind"], info["created_by_name"]) == ("node-1", "ReplicaSet", "web")


@pytest.mark.parametrize(
    ("kind", "document", "series", "value"),
    [
        ("Deployment", {"metadata": meta("web"), "spec": {"replicas": 3}, "status": {"availableReplicas": 2}},
         at("kube_deployment_status_replicas_available", namespace="shop", deployment="web"), 2),
        ("Deployment", {"metadata": meta("web"), "spec": {"replicas": 3}, "status": {}},
         at("kube_deployment_status_replicas_available", namespace="shop", deployment="web"), 0),
        ("Deployment", {"metadata": meta("web"), "spec": {"replicas": 3, "strategy": {"rollingUpdate": {"maxSurge": "25%"}}}},
         at("kube_deployment_spec_strategy_rollingupdate_max_surge", namespace="shop", deployment="web"), 1),
        ("Node", {"metadata": {"name": "n"}, "spec": {}, "status": {"conditions": [{"type": "Ready", "status": "Unknown"}]}},
         at("kube_node_status_condition", node="n", condition="Ready", status="unknown"), 1),
        ("Node", {"metadata": {"name": "n"}, "status": {"allocatable": {"ephemeral-storage": "1Gi"}}},
         at("kube_node_status_allocatable", node="n", resource="ephemeral_storage", unit="byte"), 1 << 30),
        ("Job", {"metadata": meta("j"), "spec": {},
         "status": {"failed": 2, "conditions": [{"type": "Failed", "status": "True", "reason": "BackoffLimitExceeded"}]}},
         at("kube_job_status_failed", namespace="shop", job_name="j", reason="BackoffLimitExceeded"), 2),
        ("Job", {"metadata": meta("j"), "spec": {}, "status": {"conditions": [{"type": "Complete", "status": "True"}]}},
         at("kube_job_complete", namespace="shop", job_name="j", condition="true"), 1),
        ("HorizontalPodAutoscaler",
         {"metadata": meta("h"),
         "spec": {"maxReplicas": 9,
         "metrics": [{"type": "Resource",
         "resource": {"name": "cpu", "target": {"type": "Utilization", "averageUtilization": 60}}}]}},
         at("kube_horizontalpodautoscaler_spec_target_metric", namespace="shop", horizontalpodautoscaler="h",
          metric_name="cpu", metric_target_type="utilization"), 60),
        ("Endpoints", {"metadata": meta("web"),
         "subsets": [{"addresses": [{"ip": "10.0.0.1"}], "notReadyAddresses": [{"ip": "10.0.0.2"}]}]},
         at("kube_endpoint_address_not_ready", namespace="shop", endpoint="web"), 1),
        ("Endpoints", {"metadata": meta("web")}, at("kube_endpoint_address_available", namespace="shop", endpoint="web"), 0),
        ("ResourceQuota", {"metadata": meta("q"), "status": {"hard": {"cpu": "500m"}, "used": {"cpu": "0"}}},
         at("kube_resourcequota", namespace="shop", resourcequota="q", resource="cpu", type="hard"), 0.5),
        ("PersistentVolumeClaim", {"metadata": meta("c"), "spec": {}, "status": {"phase": "Pending"}},
         at("kube_persistentvolumeclaim_status_phase", namespace="shop", persistentvolumeclaim="c", phase="Pending"), 1),
        ("Deployment", {"metadata": meta("web", labels={"app": "web"}), "spec": {}},
         at("kube_deployment_labels", namespace="shop", deployment="web"), 1),
        ("Pod", {**POD, "status": {"containerStatuses": [
            {"name": "main", "lastState": {"terminated": {"finishedAt": "1970-01-01T00:01:00Z"}}}]}},
         at("kube_pod_container_status_last_terminated_timestamp", **OF_MAIN), 60),
        ("TrashedVolume", {"metadata": {"name": "v"}, "spec": {"node": "n", "expirationTime": "1970-01-01T00:01:00Z",
         "volume": {"spec": {"claimRef": {"namespace": "shop", "name": "data"}}}}},
         at("steersman_trashed_volume_expiration_timestamp_seconds", volume="v", node="n", namespace="shop",
          persistentvolumeclaim="data"), 60),
        ("MutatingWebhookConfiguration", {"metadata": {"name": "c"}, "webhooks": [
            {"name": "outside", "clientConfig": {"url": "https://example.test"}},
            {"name": "w", "clientConfig": {"service": {"namespace": "shop", "name": "web"}}}]},
         at("kube_mutatingwebhookconfiguration_webhook_clientconfig_service", mutatingwebhookconfiguration="c",
          webhook_name="w", service_namespace="shop", service_name="web"), 1),
        ("Secret", {"metadata": meta("s"), "type": "Opaque", "data": {"key": "c2VjcmV0"}},
         at("kube_secret_type", namespace="shop", secret="s", type="Opaque"), 1),
    ],
)  # fmt: skip
async def test_kinds_export_what_kube_state_metrics_exports(
    kind: str, document: dict[str, Any], series: Any, value: float
) -> None:
    assert (await Store(**{kind: [document]}).series())[series] == value


async def test_no_secret_is_exported() -> None:
    document = {"metadata": meta("s"), "type": "Opaque", "data": {"key": "c2VjcmV0"}, "stringData": {"a": "hidden"}}
    page = await Store(Secret=[document], ConfigMap=[{"metadata": meta("c"), "data": {"a": "hidden"}}]).collector.page()
    assert b"c2VjcmV0" not in page
    assert b"hidden" not in page


async def test_labels_of_users_cannot_break_the_page() -> None:
    node = {"metadata": {"name": "n"}, "spec": {"taints": [{"key": 'a"b\\c\nd', "value": "", "effect": "NoSchedule"}]}}
    found = await Store(Node=[node]).series()
    assert at("kube_node_spec_taint", node="n", key='a"b\\c\nd', value="", effect="NoSchedule") in found


async def test_a_page_costs_what_changed_and_nothing_at_an_unchanged_revision(monkeypatch: pytest.MonkeyPatch) -> None:
    store = Store(Pod=[POD, {**POD, "metadata": {**POD["metadata"], "name": "web-2"}}])
    rendered: list[str] = []
    plain = KindFamilies.render

    def render(self: KindFamilies, document: dict[str, Any]) -> tuple[str, ...]:
        rendered.append(document["metadata"]["name"])
        return plain(self, document)

    monkeypatch.setattr(KindFamilies, "render", render)
    first = await store.collector.page()
    assert await store.collector.page() is first
    assert rendered == ["web-1", "web-2"]
    store.kinds["Pod"][1] = Stored("/Pod/1", store.kinds["Pod"][1].value.replace(b"Running", b"Failed"), 2)
    store.revision = 2
    second = await store.collector.page()
    assert rendered == ["web-1", "web-2", "web-2"]
    assert second != first
    store.kinds["Pod"].pop(0)
    store.revision = 3
    assert b"web-1" not in await store.collector.page()
    store.collector.forget()
    assert b"web-2" in await store.collector.page()
    assert rendered[3:] == ["web-2"], "what was let go is made again"


async def test_an_odd_object_costs_its_own_lines_alone() -> None:
    odd = {"metadata": {"name": "odd", "namespace": "shop"}, "spec": {}}  # no uid
    found = await Store(Pod=[odd, POD]).series()
    assert at("kube_pod_status_phase", **OF_POD, phase="Running") in found
    assert not any(("pod", "odd") in labels for _, labels in found)


def test_no_name_is_exported_by_two_kinds() -> None:
    names = [family.name for described in collector.ALL_KINDS for family in described.families]
    assert len(names) == len(set(names))
    assert len(names) > 150


async def test_limit_ranges_and_signing_requests_have_series() -> None:
    metadata = {"name": "x", "namespace": "default"}
    limits = {"metadata": metadata, "spec": {"limits": [{"type": "Pod", "max": {"cpu": "500m"}}]}}
    request = {"metadata": metadata, "spec": {"signerName": "s"}, "status": {"conditions": [{"type": "Denied"}]}}
    series = await Store(LimitRange=[limits], CertificateSigningRequest=[request]).series()
    labels = {"namespace": "default", "limitrange": "x", "resource": "cpu", "type": "Pod", "constraint": "max"}
    assert series[at("kube_limitrange", **labels)] == 0.5
    for condition, value in (("approved", 0), ("denied", 1)):
        labels = {"certificatesigningrequest": "x", "signer_name": "s", "condition": condition}
        assert series[at("kube_certificatesigningrequest_condition", **labels)] == value
