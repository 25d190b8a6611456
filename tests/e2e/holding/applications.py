"""Two applications of one replica, which stops before its successor starts. Both hold requests, and scale to zero."""

from __future__ import annotations

import importlib.metadata
from pathlib import Path
from typing import Final

from steersman.document import Document
from steersman_lab import images
from steersman_lab.drill.applications import deployment, service
from tests.e2e.holding import server
from tests.e2e.holding.record import HOLD_S, PROBED, UNPROBED
from tests.e2e.monitored.applications import document, host_of, ingress
from tests.e2e.pythonimage import python_files

IMAGE: Final = "cases.test/holding"
NAMESPACE: Final = "default"
GATEWAY_API: Final = "gateway.networking.k8s.io/v1"
GRPC_PATH: Final = f"/{server.GRPC_SERVICE}"
RECORDS: Final = "requests"  # a directory among each node's logs
SCALE_DOWN_S: Final = 5
DISTRIBUTIONS: Final = (
    "aiohappyeyeballs",
    "aiohttp",
    "aiosignal",
    "attrs",
    "frozenlist",
    "grpcio",
    "idna",
    "multidict",
    "propcache",
    "typing_extensions",
    "yarl",
)


def image() -> images.BuiltImage:
    packages = {}
    for name in DISTRIBUTIONS:
        for file in importlib.metadata.files(name) or ():
            packages[Path(file)] = Path(file.locate())
    program = images.File("/server.py", Path(server.__file__).read_bytes())
    environment = ("PATH=/bin", "PYTHONPATH=/packages", "PYTHONPYCACHEPREFIX=/bytecode")
    return images.build([[*python_files(packages), program]], env=environment)


def objects() -> list[Document]:
    listener = {"name": "http", "protocol": "HTTP", "port": 80}
    gateway = document(
        GATEWAY_API, "Gateway", "shared", spec={"gatewayClassName": "steersman", "listeners": [listener]}
    )
    gateway["metadata"]["annotations"] = {"steersman.io/shared-address": "true"}
    return [gateway, _policy(), *_application(PROBED, _ingress(PROBED)), *_application(UNPROBED, _http_route(UNPROBED))]


def _policy() -> Document:
    """Admits only the proxies, as an isolated Compose project does."""
    proxies = {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "ingress-nginx"}}}
    spec = {"podSelector": {}, "ingress": [{"from": [proxies]}]}
    return document("networking.k8s.io/v1", "NetworkPolicy", "only-proxies", spec=spec)


def _application(name: str, route: Document) -> list[Document]:
    route["metadata"]["annotations"] = {"steersman.io/hold-requests": f"{HOLD_S}s"}
    ports = service(name)
    ports["spec"]["ports"] = [
        {"name": "http", "port": 80, "targetPort": server.HTTP_PORT},
        {"name": "grpc", "port": server.GRPC_PORT, "appProtocol": "kubernetes.io/h2c"},
    ]
    return [_deployment(name), ports, route, _autoscaler(name, route)]


def _deployment(name: str) -> Document:
    container: Document = {
        "name": "c",
        "image": IMAGE,
        "imagePullPolicy": "IfNotPresent",
        "command": ["python3", "/server.py", name],
        "volumeMounts": [
            {"name": "records", "mountPath": str(server.RECORDS)},
            {"name": "bytecode", "mountPath": "/bytecode"},
        ],
    }
    if name == PROBED:
        container["readinessProbe"] = {"tcpSocket": {"port": server.HTTP_PORT}, "periodSeconds": 1, "timeoutSeconds": 5}
    volumes = [
        {"name": "records", "hostPath": {"path": f"/var/log/steersman/{RECORDS}", "type": "DirectoryOrCreate"}},
        {"name": "bytecode", "hostPath": {"path": "/run/bytecode", "type": "DirectoryOrCreate"}},
    ]
    workload = deployment(name, 1, containers=[container], volumes=volumes, terminationGracePeriodSeconds=30)
    workload["spec"]["strategy"] = {"type": "Recreate"}
    return workload


def _ingress(name: str) -> Document:
    route = ingress(name, host_of(name))
    backend = {"service": {"name": name, "port": {"number": server.GRPC_PORT}}}
    route["spec"]["rules"][0]["http"]["paths"].append({"path": GRPC_PATH, "pathType": "Prefix", "backend": backend})
    return route


def _http_route(name: str) -> Document:
    rules = [
        {"backendRefs": [{"name": name, "port": 80}]},
        {"matches": [{"path": {"value": GRPC_PATH}}], "backendRefs": [{"name": name, "port": server.GRPC_PORT}]},
    ]
    spec = {"parentRefs": [{"name": "shared"}], "hostnames": [host_of(name)], "rules": rules}
    return document(GATEWAY_API, "HTTPRoute", name, spec=spec)


def _autoscaler(name: str, route: Document) -> Document:
    metric = {
        "describedObject": {"apiVersion": route["apiVersion"], "kind": route["kind"], "name": name},
        "metric": {"name": "steersman_ingress_requests_per_second"},
        "target": {"type": "AverageValue", "averageValue": "5"},
    }
    spec = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": name},
        "minReplicas": 0,
        "maxReplicas": 1,
        "behavior": {"scaleDown": {"stabilizationWindowSeconds": SCALE_DOWN_S}},
        "metrics": [{"type": "Object", "object": metric}],
    }
    return document("autoscaling/v2", "HorizontalPodAutoscaler", name, spec=spec)
