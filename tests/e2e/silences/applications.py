"""The workloads. None has a toleration, an annotation or a volume that would change how the cluster treats it.

A container's standard input and output are a connection to the ledger. It introduces itself, and waits for a line.
A server then starts to serve, and a Job completes.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from steersman.document import Document
from steersman_lab.drill.applications import BUSYBOX, service
from steersman_lab.topology import SWITCH_ADDRESS
from tests.e2e.silences.plan import BUSY_NODE, NODES, SPARE_NODE

HOSTNAME: Final = "kubernetes.io/hostname"
LEDGER_PORT: Final = 9999
HTTP_PORT: Final = 8080
JOB_NAMESPACE: Final = "default"
# Like any server that is meant to lose no request, it continues for a moment after SIGTERM.
PROLOGUE: Final = """
trap 'echo stopping; sleep 3; exit 143' TERM
echo "$APP $HOSTNAME $NODE $ADDRESS"
read go || exit 1
"""
SERVER: Final = f"""{PROLOGUE}
echo ok >/dev/shm/index.html
httpd -f -v -p {HTTP_PORT} -h /dev/shm &
echo serving
wait
"""
JOB: Final = f"{PROLOGUE}echo completed"
HTTP_PROBE: Final = {"httpGet": {"port": HTTP_PORT}}
EXEC_PROBE: Final = {"exec": {"command": ["test", "-e", "/dev/shm/index.html"]}}


@dataclass(frozen=True, slots=True)
class Server:
    """A workload with a Service, in a namespace of the same name. Each trial starts with one pod on each of `nodes`."""

    name: str
    nodes: tuple[str, ...] = (BUSY_NODE,)
    start_s: float = 2
    may_run_twice: bool = True
    has_exec_probes: bool = False


SERVERS: Final = {
    server.name: server
    for server in (
        Server("slow", start_s=15),
        Server("replicated", NODES),
        Server("recreate", may_run_twice=False),
        Server("pinned", start_s=5, has_exec_probes=True),
        Server("anti-affinity", (BUSY_NODE, SPARE_NODE), start_s=5),
        Server("quota", start_s=5),
        Server("stateful", may_run_twice=False, has_exec_probes=True),
    )
}


def server_objects(server: Server) -> list[Document]:
    name = server.name
    selector = {"matchLabels": {"app": name}}
    probe = EXEC_PROBE if server.has_exec_probes else HTTP_PROBE
    template = _template(name, SERVER)
    pod = template["spec"]
    pod["containers"][0] |= {
        "startupProbe": probe | {"periodSeconds": 1, "failureThreshold": 300},
        "readinessProbe": probe | {"periodSeconds": 3},
        "livenessProbe": probe | {"periodSeconds": 5},
    }
    spec = {"replicas": len(server.nodes), "selector": selector, "template": template}
    kind = "Deployment"
    objects = [_object("v1", "Namespace", name, {}), service(name, HTTP_PORT, HTTP_PORT)]
    per_node = {"topologyKey": HOSTNAME, "labelSelector": selector}
    match name:
        case "replicated":
            del pod["affinity"]
            pod["topologySpreadConstraints"] = [per_node | {"maxSkew": 1, "whenUnsatisfiable": "ScheduleAnyway"}]
        case "recreate":
            spec["strategy"] = {"type": "Recreate"}
        case "pinned":
            pod["nodeSelector"] = {HOSTNAME: BUSY_NODE}
        case "anti-affinity":
            pod["affinity"]["podAntiAffinity"] = {"requiredDuringSchedulingIgnoredDuringExecution": [per_node]}
        case "quota":
            objects.append(_object("v1", "ResourceQuota", name, {"hard": {"pods": "1"}}))
        case "stateful":
            kind = "StatefulSet"
            spec["serviceName"] = name
    return [*objects, _object("apps/v1", kind, name, spec)]


def job(name: str, backoff_limit: int) -> Document:
    template = _template(name, JOB)
    template["spec"]["restartPolicy"] = "Never"
    return _object("batch/v1", "Job", name, {"backoffLimit": backoff_limit, "template": template})


def _object(api_version: str, kind: str, name: str, spec: Document) -> Document:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec}


def _template(name: str, script: str) -> Document:
    container = {
        "name": "c",
        "image": BUSYBOX,
        "command": ["nc", SWITCH_ADDRESS, str(LEDGER_PORT), "-e", "sh", "-c", script],
        "env": [
            {"name": "APP", "value": name},
            {"name": "NODE", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}},
            {"name": "ADDRESS", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
        ],
        "resources": {"requests": {"cpu": "20m", "memory": "8Mi"}},
    }
    preferences = [
        {"weight": weight, "preference": {"matchExpressions": [{"key": HOSTNAME, "operator": "In", "values": [node]}]}}
        for node, weight in ((BUSY_NODE, 100), (SPARE_NODE, 50))
    ]
    affinity = {"nodeAffinity": {"preferredDuringSchedulingIgnoredDuringExecution": preferences}}
    return {"metadata": {"labels": {"app": name}}, "spec": {"containers": [container], "affinity": affinity}}
