"""Adds a `summary` field to the pods and workloads that the dashboard lists and watches.

The dashboard then shows the same status as `steer get pods`, and the same requests as the scheduler reserves. It asks with
a query parameter, because a browser cannot set the Accept header of a WebSocket.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from steersman_common.pods.references import pod_references
from steersman_common.pods.resources import reserved_requests
from steersman_control.api.rest.negotiation import PLAIN, Representation
from steersman_control.api.rest.query import Query
from steersman_control.registry import Resource
from steersman_control.registry.kinds.pods.printing import summarize
from steersman_control.views.kinds import Pod

_pod = msgspec.json.Decoder(Pod)
SUMMARIZED: Final = Representation("Summarized")
_RESOURCES: Final = ("pods", "deployments.apps", "statefulsets.apps", "daemonsets.apps", "jobs.batch", "cronjobs.batch")


def negotiate(resource: Resource, query: Query, representation: Representation) -> Representation:
    """Return SUMMARIZED if the request asks for summaries and the resource has them, or else `representation`."""
    is_requested = "dashboardSummary" in query and representation == PLAIN
    return SUMMARIZED if is_requested and resource.qualified in _RESOURCES else representation


def with_summary(resource: Resource, value: bytes) -> bytes:
    """Add the `summary` field to a stored pod or workload."""
    document = msgspec.json.decode(value)
    spec, pod_name, summary = document["spec"], None, dict[str, Any]()
    if resource.kind == "Pod":
        pod_name, summary = document["metadata"]["name"], msgspec.to_builtins(summarize(document))
        summary["requests"] = {name: float(amount) for name, amount in reserved_requests(_pod.decode(value)).items()}
    else:
        spec = {"serviceAccountName": "default"} | spec.get("jobTemplate", document)["spec"]["template"]["spec"]
    summary["uses"] = sorted({f"{use.kind}/{use.name}" for use in pod_references(spec, pod_name)})
    document["metadata"].pop("managedFields", None)  # half of the bytes, and not shown in lists
    return msgspec.json.encode(document | {"summary": summary})
