"""An external metrics API for autoscalers. The metric `load-30` has the value 30, and no other metric exists."""

from __future__ import annotations

import re
import time

from tests.differential.engine.client import Cluster
from tests.differential.engine.documents import Json

GROUP = "external.metrics.k8s.io"
VERSION = "v1beta1"


def register(cluster: Cluster, port: int) -> None:
    service = {"metadata": {"name": "metrics"}, "spec": {"type": "ExternalName", "externalName": "localhost"}}
    cluster.request("POST", "/api/v1/namespaces/default/services", service)
    spec = {
        "group": GROUP,
        "version": VERSION,
        "service": {"namespace": "default", "name": "metrics", "port": port},
        "insecureSkipTLSVerify": True,
        "groupPriorityMinimum": 100,
        "versionPriority": 100,
    }
    collection, name = "/apis/apiregistration.k8s.io/v1/apiservices", f"{VERSION}.{GROUP}"
    if not cluster.merge(f"{collection}/{name}", {"spec": spec}).ok:
        cluster.request("POST", collection, {"metadata": {"name": name}, "spec": spec})


def respond(path: str) -> tuple[int, Json]:
    """Return the HTTP status and the body."""
    api_version = f"{GROUP}/{VERSION}"
    if path == f"/apis/{api_version}":
        resource = {"name": "load", "namespaced": True, "kind": "ExternalMetricValueList", "verbs": ["get"]}
        return 200, {
            "apiVersion": "v1",
            "kind": "APIResourceList",
            "groupVersion": api_version,
            "resources": [resource],
        }
    if match := re.search(r"/(load-(\d+))$", path):
        item = {"metricName": match[1], "timestamp": time.strftime("%FT%TZ", time.gmtime()), "value": match[2]}
        return 200, {"apiVersion": api_version, "kind": "ExternalMetricValueList", "metadata": {}, "items": [item]}
    return 404, {"apiVersion": "v1", "kind": "Status", "status": "Failure", "reason": "NotFound", "code": 404}
