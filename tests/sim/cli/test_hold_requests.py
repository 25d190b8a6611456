"""What commands say about the annotations for holding requests, and what they do to a sleeping workload."""

import pytest

from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman_common import scaledtozero
from steersman_common.network.holding import HOLD_REQUESTS, MONITOR_PATHS
from steersman_control.ingress.gateway.definitions import CONTROLLER, GROUP, definitions
from tests.sim.undo.world import manifest, workload

SERVICE = manifest("Service", "x", "spec: {ports: [{port: 80}]}")
BACKEND = {"service": {"name": "x", "port": {"number": 80}}}
INGRESS = manifest("networking.k8s.io/v1/Ingress", "x", spec={"defaultBackend": BACKEND})
ROUTE = manifest(f"{GROUP}/v1/HTTPRoute", "x", spec={"parentRefs": [{"name": "edge"}]})
MESH_ROUTE = manifest(
    f"{GROUP}/v1/GRPCRoute", "x", spec={"parentRefs": [{"group": "", "kind": "Service", "name": "x"}]}
)
TYPO = HOLD_REQUESTS.removesuffix("s")
pytestmark = pytest.mark.release


@pytest.fixture(scope="module")
def _routes(cluster):
    for definition in definitions():
        if definition["spec"]["names"]["kind"] in ("Gateway", "HTTPRoute", "GRPCRoute"):
            cluster.client.apply(definition)
    cluster.settle()


@pytest.mark.usefixtures("_routes")
@pytest.mark.parametrize(
    ("document", "annotation", "warning"),
    [
        (SERVICE, f"{HOLD_REQUESTS}=30s", "has no effect on a Service: set it on an HTTPRoute, GRPCRoute or Ingress"),
        (workload("Deployment", "x", replicas=0), f"{MONITOR_PATHS}=/up", "has no effect on a Deployment"),
        (INGRESS, f"{TYPO}=30s", f"{TYPO} is unknown: did you mean {HOLD_REQUESTS}?"),
        (INGRESS, f"{HOLD_REQUESTS}=soon", "'soon' is ignored"),
        (INGRESS, f"{HOLD_REQUESTS}=30s", ""),
        (ROUTE, f"{TYPO}=30s", f"did you mean {HOLD_REQUESTS}?"),
        (ROUTE, f"{HOLD_REQUESTS}=soon", "'soon' is ignored"),
        (ROUTE, f"{HOLD_REQUESTS}=30s", ""),
        (ROUTE, "example.com/hold-requests=30s", ""),
        (MESH_ROUTE, f"{HOLD_REQUESTS}=30s", "has no effect in the mesh"),
    ],
)
def test_annotation_without_effect_gets_one_warning(steer, cluster, namespace, document, annotation, warning):
    cluster.client.create(document, namespace=namespace)
    output = steer(f"annotate {document['kind']} x {annotation}")
    assert warning in output
    assert output.count("Warning:") == bool(warning)


def put_to_sleep(cluster, namespace, kind):
    cluster.client.create(workload(kind, "x", replicas=0), namespace=namespace)
    metric = {"metric": {"name": "queue"}, "target": {"type": "Value", "value": "1"}}
    spec = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": kind, "name": "x"},
        "minReplicas": 0,
        "maxReplicas": 1,
        "metrics": [{"type": "External", "external": metric}],
    }
    autoscaler = manifest("autoscaling/v2/HorizontalPodAutoscaler", "x", spec=spec)
    autoscaler["metadata"]["annotations"] = {scaledtozero.ANNOTATION: "true"}
    cluster.client.create(autoscaler, namespace=namespace)
    cluster.settle()


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet"])
@pytest.mark.parametrize(
    ("flags", "code", "stops"),
    [
        ("", 0, True),
        ("--current-replicas 0", 0, True),
        ("--current-replicas 1", 1, False),
        ("--dry-run=server", 0, False),
    ],
)
def test_scaling_to_zero_stops_a_sleeping_workload(steer, cluster, namespace, kind, flags, code, stops):
    put_to_sleep(cluster, namespace, kind)
    output = steer(f"scale {kind}/x --replicas 0 {flags}", code)
    cluster.settle()
    assert scaledtozero.may_wake(cluster.client.get(HorizontalPodAutoscaler, "x", namespace)) != stops
    assert not stops or output == f"{kind.lower()}.apps/x scaled\n"


@pytest.mark.usefixtures("_routes")
def test_why_says_that_a_request_wakes_a_held_route(steer, cluster, namespace):
    put_to_sleep(cluster, namespace, "Deployment")
    selector = cluster.client.get("deployments", "x", namespace)["spec"]["selector"]["matchLabels"]
    service = manifest("Service", "x", spec={"selector": selector, "ports": [{"port": 80}]})
    gateway = {"gatewayClassName": "other", "listeners": [{"name": "http", "protocol": "HTTP", "port": 80}]}
    route = ROUTE | {"spec": {**ROUTE["spec"], "rules": [{"backendRefs": [{"name": "x", "port": 80}]}]}}
    for document in (service, manifest(f"{GROUP}/v1/Gateway", "edge", spec=gateway), route):
        cluster.client.create(document, namespace=namespace)
    accepted = {
        "type": "Accepted",
        "status": "True",
        "reason": "A",
        "message": "",
        "lastTransitionTime": "2020-01-01T00:00:00Z",
    }
    parent = {"parentRef": {"name": "edge"}, "controllerName": CONTROLLER, "conditions": [accepted]}
    cluster.client.patch("httproutes", "x", {"status": {"parents": [parent]}}, namespace, subresource="status")
    cluster.settle()
    assert "Fix:" in steer("why httproute/x")
    steer(f"annotate httproute x {HOLD_REQUESTS}=30s")
    answer = steer("why httproute/x")
    assert "a request wakes it, and waits up to 30s" in answer
    assert "Fix:" not in answer
