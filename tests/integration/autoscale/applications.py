"""Applications whose metrics have known values, and the ways in which Prometheus scrapes them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from steersman import quantity

PREFIX = "/prometheus"
SECRETS = "/api/v1/namespaces/kube-system/secrets"
CUSTOM = "/apis/custom.metrics.k8s.io/v1beta2"
EXTERNAL = "/apis/external.metrics.k8s.io/v1beta1"

# By page: the value of each gauge, and the rate of each counter.
GAUGES: dict[str, dict[str, Any]] = {
    "web": {
        "# TYPE http_requests_total": "counter",
        'queue_length{queue="mail"}': 3,
        'queue_length{queue="print"}': 4,
        'queue_length{queue="idle"}': "NaN",
        'calls{service="a"}': 1,
        'calls{service="b"}': 2,
        'backlog{ingress="front"}': 6,
        "jobs": 5,
        "job:busy:ratio": 0.25,
        "session_count": 8,
        "# TYPE workers_total gauge\nworkers_total": 2,
        "ratio": "NaN",
        "GPU_UTIL": 11,
        "lag": "+Inf",
        'container_memory_bytes{container=""}': 30,
        'container_memory_bytes{container="a"}': 10,
        'container_memory_bytes{container="b"}': 20,
    },
    "sidecar": {"jobs": 1},
    "bank": {"queue_length": 1000, "queue_lengths": 1000, "balance": 1000, 'jobs{namespace="shop",pod="web-1"}': 1000},
    # What client libraries export for labelled metrics before their first use.
    "unused": {
        "# TYPE http_requests_total": "counter",
        "# TYPE latency": "histogram",
        "# TYPE queue_length": "gauge",
        "# TYPE visits": "counter",  # as in OpenMetrics
        "open_files": 7,
    },
    "misnamed": {"# TYPE clicks": "counter", "clicks": 5, "# TYPE views": "counter", "views_total": 5},
    "filtered": {"# TYPE dropped_total": "counter", "dropped_total": 5},
    "empty": {"waiting": 0},
    "dies": {"waiting": 9},
    "quiet": {"waiting": 1},
    "lost": {"waiting": 9},
}
RATES: dict[str, dict[str, int]] = {
    "web": {
        'http_requests_total{code="200"}': 5,
        'http_requests_total{code="500"}': 2,
        "jobs_total": 9,
        "busy_seconds_total": 1,
        "latency_count": 4,
        "latency_sum": 2,
        'latency_bucket{le="+Inf"}': 4,
    },
    "bank": {"http_requests_total": 1000},
}


def _target(pod: str, namespace: str = "shop", port: int = 80, **labels: str) -> dict[str, str]:
    return {"namespace": namespace, "pod": pod, "instance": f"{pod}.{namespace}.test:{port}", **labels}


TARGETS: list[tuple[str, dict[str, str]]] = [
    ("clock", _target("clock")),
    ("web", _target("web-1")),
    ("web", _target("web-2")),
    ("sidecar", _target("web-2", port=81)),
    ("broken", _target("broken")),
    ("bank", _target("web-1", "bank")),
    # One pod, in five targets.
    ("web", _target("web-1", "twice", app="web")),
    ("web", _target("web-1", "twice", job="services", service="web")),
    ("web", _target("web-1", "twice", job="services", service="web-headless")),
    ("web", _target("web-1", "twice", job="monitor", instance="web-1")),
    ("web", _target("", "twice", job="endpoints", instance="web-1.twice.test:80")),
    ("web", _target("web-1", "crowd")),
    ("web", _target("web-2", "crowd")),
    ("unused", _target("web-1", "idle")),
    ("web", _target("web-1", "mixed")),
    ("unused", _target("web-2", "mixed")),
    ("broken", _target("web-3", "mixed")),
    ("misnamed", _target("misnamed", "idle")),
    ("filtered", _target("filtered", "idle")),
    ("empty", _target("a", "shards")),
    ("dies", _target("b", "shards")),
    ("quiet", _target("a", "partial")),
    ("lost", _target("b", "partial")),
    ("stays", _target("stays", "rollout")),
    ("leaves", _target("leaves", "rollout")),
]
RATES["stays"] = RATES["leaves"] = {"hits_total": 1000}
_first_scrape: list[float] = []


def page(name: str, now: float) -> str:
    """Return a page's text. Counters carry their time, so that their rates are exact."""
    if name == "clock":
        _first_scrape.append(now)
        return f"seconds_since_start {int(now - _first_scrape[0])}\n"
    millis = int(now * 1000)
    lines = [f"{series} {value}" for series, value in GAUGES.get(name, {}).items()]
    for series, rate in RATES.get(name, {}).items():
        # Prometheus never marks a sample with a time as stale.
        timestamp = "" if name == "leaves" else millis
        lines.append(f"{series} {rate * (millis % 10**9) / 1000} {timestamp}".strip())
    return "\n".join(lines) + "\n"


async def publish(rest: Any, namespace: str, name: str, *, port: int = 1, pods: Sequence[str] = ()) -> None:
    """Create a Service that leads to some pods or, without pods, to a port of this machine."""
    service = {"metadata": {"name": name}, "spec": {"ports": [{"port": 9090}]}}
    await rest.made(f"/api/v1/namespaces/{namespace}/services", service)
    endpoints = [{"addresses": ["localhost"], "targetRef": {"kind": "Pod", "name": pod}} for pod in pods]
    endpoint_slice = {
        "metadata": {"name": name, "labels": {"kubernetes.io/service-name": name}},
        "addressType": "FQDN",
        "endpoints": endpoints or [{"addresses": ["localhost"]}],
        "ports": [{"name": "", "port": port}],
    }
    await rest.made(f"/apis/discovery.k8s.io/v1/namespaces/{namespace}/endpointslices", endpoint_slice)


def total(answer: Any) -> float:
    """Return the sum of the values in a metrics API's answer."""
    assert answer.status == 200, answer.body
    return sum(quantity.millis(item["value"]) for item in answer.json["items"]) / 1000


async def autoscale(rest: Any, name: str, metric: Any, namespace: str = "shop", **metadata: Any) -> str:
    """Create a Deployment and its autoscaler, and return the autoscaler's path."""
    labels = {"app": name}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
    spec: dict[str, Any] = {"selector": {"matchLabels": labels}, "template": template}
    await rest.made(f"/apis/apps/v1/namespaces/{namespace}/deployments", {"metadata": {"name": name}, "spec": spec})
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": name}
    path = f"/apis/autoscaling/v2/namespaces/{namespace}/horizontalpodautoscalers"
    spec = {"scaleTargetRef": target, "maxReplicas": 20, "metrics": [metric]}
    await rest.made(path, {"metadata": {"name": name, **metadata}, "spec": spec})
    return f"{path}/{name}"
