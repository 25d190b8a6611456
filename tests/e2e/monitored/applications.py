"""The applications of the monitored lab. Two namespaces have objects of the same names."""

from __future__ import annotations

from typing import Any

from steersman.document import Document
from steersman_lab.drill.applications import deployment, pod, service, stateful_set

SHOP, BLOG = "shop", "blog"
RESOURCES = {"requests": {"cpu": "20m", "memory": "16Mi"}, "limits": {"cpu": "1", "memory": "64Mi"}}
# A server whose answers depend on the file /tmp/mode.
SERVER = r"""
mkdir -p /tmp/www/cgi-bin
cat >/tmp/www/cgi-bin/page <<'END'
#!/bin/sh
[ -e /tmp/mode ] && read mode </tmp/mode
[ "$mode" = hang ] && sleep 20
[ "$mode" = fail ] && printf 'HTTP/1.0 500 Internal Server Error\r\n'
printf 'Content-Type: text/plain\r\n\r\nhello\n'
END
chmod +x /tmp/www/cgi-bin/page
exec httpd -f -p 8080 -h /tmp/www
"""
WRITER = "while :; do dd if=/dev/zero of=/data/rows bs=64k count=16 conv=fsync 2>/dev/null; sleep 10; done"


def document(api_version: str, kind: str, name: str, **fields: Any) -> Document:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}


def workload(name: str, replicas: int, script: str, node: str = "", **container: Any) -> Document:
    """A Deployment with requests and limits."""
    created = deployment(name, replicas, script, **_placement(node))
    _container(created).update({"resources": RESOURCES, **container})
    return created


def application(namespace: str, node: str) -> list[Document]:
    """A web server with an Ingress, and a database with a claim. All their pods are on one node."""
    probe = {"tcpSocket": {"port": 8080}, "periodSeconds": 5}
    return [
        workload("web", 2, SERVER, node, readinessProbe=probe),
        service("web"),
        ingress("web", host_of(namespace)),
        _database(node),
    ]


def ingress(name: str, host: str) -> Document:
    """An Ingress for the Service of the same name."""
    backend = {"service": {"name": name, "port": {"number": 80}}}
    rule = {"host": host, "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]}}
    return document("networking.k8s.io/v1", "Ingress", name, spec={"rules": [rule]})


def extras() -> list[Document]:
    """One object of each other kind that dashboards show. The Job's request must not count after it has finished."""
    large = {"resources": {**RESOURCES, "requests": {"cpu": "1", "memory": "64Mi"}}}
    report = pod("report", "true", restartPolicy="Never", container=large)
    logs = workload("logs", 0, "sleep 86400")
    del logs["spec"]["replicas"]
    hard = {"requests.cpu": "8", "requests.memory": "8Gi", "limits.cpu": "40", "limits.memory": "8Gi"}
    memory = {"name": "memory", "target": {"type": "AverageValue", "averageValue": "60Mi"}}
    autoscaler = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
        "minReplicas": 2,
        "maxReplicas": 4,
        "metrics": [{"type": "Resource", "resource": memory}],
    }
    policy = {"podSelector": {"matchLabels": {"app": "db"}}}
    return [
        document("batch/v1", "Job", "report", spec={"template": {"spec": report["spec"]}}),
        logs | {"kind": "DaemonSet"},
        document("v1", "ResourceQuota", "quota", spec={"hard": hard}),
        document("autoscaling/v2", "HorizontalPodAutoscaler", "web", spec=autoscaler),
        document("networking.k8s.io/v1", "NetworkPolicy", "db", spec=policy),
        document("v1", "Secret", "db", stringData={"password": "only a test"}),
    ]


def discarded() -> list[Document]:
    """A claim, and a pod that writes 2 MiB to it. Deleting both puts the volume into the trash."""
    return [_claim("old"), _writer("old")]


def replicated() -> list[Document]:
    """A claim with a failover copy, and a pod that writes to it once."""
    return [_claim("ledger", "256Mi", storageClassName="replicated"), _writer("ledger")]


def _writer(claim: str) -> Document:
    return pod(
        claim,
        "dd if=/dev/urandom of=/data/rows bs=1M count=2 conv=fsync",
        restartPolicy="Never",
        volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": claim}}],
        container={"volumeMounts": [{"name": "data", "mountPath": "/data"}]},
    )


def priority_class() -> Document:
    return document("scheduling.k8s.io/v1", "PriorityClass", "database", value=1000)


def host_of(namespace: str) -> str:
    return f"{namespace}.example"


def _database(node: str) -> Document:
    database = stateful_set("db", 1, WRITER, **_placement(node))
    _container(database).update(resources=RESOURCES, volumeMounts=[{"name": "data", "mountPath": "/data"}])
    database["spec"]["template"]["spec"]["priorityClassName"] = "database"
    database["spec"]["volumeClaimTemplates"] = [_claim("data")]
    return database


def _claim(name: str, size: str = "32Mi", **fields: Any) -> Document:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}, **fields}
    return document("v1", "PersistentVolumeClaim", name, spec=spec)


def _placement(node: str) -> dict[str, Any]:
    return {"nodeSelector": {"kubernetes.io/hostname": node}} if node else {}


def _container(owner: Document) -> Document:
    return owner["spec"]["template"]["spec"]["containers"][0]
