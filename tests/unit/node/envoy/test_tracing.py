from __future__ import annotations

from steersman.types import Namespace, Service
from steersman_common.network.tracing import LABEL
from steersman_control.admission import tracecollectors
from steersman_control.admission.chain import CREATE, Request, View
from steersman_control.registry import REGISTRY
from steersman_node.envoy.tracing import collectors

APPROVED = {"metadata": {"name": "monitoring", "labels": {LABEL: "true"}}}
NAMESPACES = {"monitoring": Namespace.from_dict(APPROVED)}


def collector(namespace: str) -> dict:
    metadata = {"name": "otel", "namespace": namespace, "labels": {LABEL: "true"}}
    return {"metadata": metadata, "spec": {"ports": [{"port": 4317}]}}


def test_a_teams_collector_gets_only_the_mesh_requests_to_its_own_namespace():
    chosen = collectors([Service.from_dict(collector("a"))], NAMESPACES)
    assert chosen.cluster is None
    assert chosen.of_service("a/web").collector.service == "a/otel"
    assert chosen.of_service("b/web") is None


def test_a_team_cannot_take_traces_from_the_clusters_collector():
    chosen = collectors([Service.from_dict(collector(name)) for name in ("a", "monitoring")], NAMESPACES)
    assert {tracing.collector.service for tracing in (chosen.cluster, chosen.of_service("a/web"))} == {
        "monitoring/otel"
    }


def test_the_author_of_a_limited_collector_is_warned():
    def warnings(namespace: dict) -> list[str]:
        request = Request(CREATE, REGISTRY.find(kind="Service"), collector(namespace["metadata"]["name"]))
        tracecollectors.validate(request, View(namespace=namespace))
        return request.warnings

    assert f"steer label namespace a {LABEL}=true" in warnings({"metadata": {"name": "a"}})[0]
    assert not warnings(APPROVED)
