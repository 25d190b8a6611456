"""The owner's applications. They follow the manual's advice, except that the Compose project has no health check."""

from __future__ import annotations

import json
import shutil
from pathlib import Path
from typing import Final

from steersman.clock import SystemClock
from steersman.document import Document
from steersman_control.ca.certificates import CertificateAuthority
from steersman_lab import images
from steersman_lab.drill.applications import deployment, pod, service, stateful_set
from tests.e2e.datahistories import classes, database
from tests.e2e.journey.record import (
    BAD_VERSION,
    FRONT,
    HOLD_S,
    LEDGER,
    NOTES,
    REPORTS,
    SCALE_DOWN_S,
    SHOP,
    SITE,
    WEB,
    Application,
)
from tests.e2e.monitored.applications import RESOURCES, document, host_of, ingress

IMAGE: Final = "registry.lab/journey/applications:1"
HTTP_PORT: Final = 8080
CLAIMS: Final = {LEDGER: "ledger/data-ledger-0", NOTES: "notebook/data", SHOP: "shop/db"}
WEB_REPLICAS: Final = 2
REQUESTS_PER_POD: Final = 2  # a second
SERVE: Final = f"trap exit TERM; httpd -f -p {HTTP_PORT} -h /tmp/www & wait"
PAGE: Final = (
    f'mkdir /tmp/www; echo "$VERSION" >/tmp/www/index.html; [ "$VERSION" != {BAD_VERSION} ] || exit 1; {SERVE}'
)
# ?N adds the row N, and answers with N. Without a query, it answers with all rows.
# By default, SQLite commits by deleting its journal without a sync, so a power cut may undo the last transaction.
ROWS: Final = r"""#!/bin/sh
query="select group_concat(n, ' ') from rows"
[ -z "$QUERY_STRING" ] || query="insert into rows values ($QUERY_STRING); select $QUERY_STRING"
query="pragma synchronous = extra; create table if not exists rows (n int); $query"
answer=$(sqlite3 -bail -cmd '.timeout 5000' /data/notes.db "$query") ||
    printf 'HTTP/1.0 500 Internal Server Error\r\n'
printf 'Content-Type: text/plain\r\n\r\n%s\n' "$answer"
"""


def image() -> images.BuiltImage:
    """One image for all applications: busybox, SQLite, and an empty PostgreSQL database."""
    sqlite = Path(shutil.which("sqlite3") or "/usr/bin/sqlite3")
    files = [
        images.File("/bin/sqlite3", sqlite.read_bytes(), 0o755),
        *images.shared_libraries(sqlite),
        images.File("/srv/cgi-bin/rows", ROWS.encode(), 0o755),
        images.File("/new.tar", database.new_database()),
    ]
    return images.build([images.busybox_files(), files], command=("sh",), env=("PATH=/bin",))


def manifests() -> dict[str, list[Document]]:
    """The objects of each namespace."""
    budget = {"maxUnavailable": 1, "selector": {"matchLabels": {"app": WEB.name}}}
    return {
        LEDGER.namespace: _ledger(),
        SITE.namespace: _website(SITE.name, 0, 1),
        WEB.namespace: [
            *_website(WEB.name, WEB_REPLICAS, 4),
            document("policy/v1", "PodDisruptionBudget", WEB.name, spec=budget),
        ],
        REPORTS: [_cron_job()],
    }


def _ledger() -> list[Document]:
    prologue = "[ -e created ] || { tar xf /new.tar; sync -f .; touch created; sync -f .; }; "
    spec = database.server_spec(IMAGE, prologue, {})
    spec["containers"][0]["readinessProbe"] = {"tcpSocket": {"port": 5432}, "periodSeconds": 5}
    server = stateful_set(LEDGER.name, 1, **spec, securityContext={"fsGroup": database.USER_ID})
    server["spec"]["template"]["spec"]["securityContext"]["fsGroupChangePolicy"] = "OnRootMismatch"
    server["spec"]["volumeClaimTemplates"] = [classes.claim("data", classes.REPLICATED, database.CLAIM_SIZE)]
    published = service(LEDGER.name, 5432, 5432)
    published["spec"]["type"] = "NodePort"
    return [server, published]


def _website(name: str, min_replicas: int, max_replicas: int) -> list[Document]:
    container = {
        "name": "c",
        "image": IMAGE,
        "command": ["sh", "-c", PAGE],
        "env": [{"name": "VERSION", "value": "1"}],
        "resources": RESOURCES,
        "readinessProbe": {"tcpSocket": {"port": HTTP_PORT}, "periodSeconds": 3},
        "lifecycle": {"preStop": {"sleep": {"seconds": 5}}},
    }
    server = deployment(name, max(min_replicas, 1), containers=[container], terminationGracePeriodSeconds=10)
    metric = {
        "describedObject": {"apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "name": name},
        "metric": {"name": "steersman_ingress_requests_per_second"},
        "target": {"type": "AverageValue", "averageValue": str(REQUESTS_PER_POD)},
    }
    autoscaler = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": name},
        "minReplicas": min_replicas,
        "maxReplicas": max_replicas,
        "behavior": {"scaleDown": {"stabilizationWindowSeconds": SCALE_DOWN_S}},
        "metrics": [{"type": "Object", "object": metric}],
    }
    route = ingress(name, host_of(name))
    if not min_replicas:
        route["metadata"]["annotations"] = {"steersman.io/hold-requests": f"{HOLD_S}s"}
    return [
        server,
        service(name),
        route,
        document("autoscaling/v2", "HorizontalPodAutoscaler", name, spec=autoscaler),
    ]


def _cron_job() -> Document:
    spec = {
        "schedule": "*/2 * * * *",
        "concurrencyPolicy": "Forbid",
        "successfulJobsHistoryLimit": 1,
        "jobTemplate": {"spec": job_spec("true")},
    }
    return document("batch/v1", "CronJob", REPORTS, spec=spec)


def job_spec(script: str) -> Document:
    return {"template": {"spec": pod("", script, restartPolicy="Never", container={"image": IMAGE})["spec"]}}


def certificate(app: Application) -> Document:
    """The owner's own certificate for the host in `x-ports`, because the cluster has no ACME CA."""
    host = host_of(app.name)
    authority, _ = CertificateAuthority.create(SystemClock(), "owner")
    pair = authority.issue_member(host, [host])
    files = {"tls.crt": pair.certificate.decode(), "tls.key": pair.key.decode()}
    return document("v1", "Secret", f"{host}-tls", type="kubernetes.io/tls", stringData=files)


def front_entrance() -> list[Document]:
    """A node port for `front`. A published port would answer only on the pod's node, so no request would be routed."""
    selector = {"compose.steersman.io/service": FRONT.name}
    node_port = service(f"{FRONT.name}-public", 80, HTTP_PORT)
    node_port["spec"] |= {"type": "NodePort", "selector": selector}
    policy = {"podSelector": {"matchLabels": selector}, "ingress": [{"ports": [{"port": HTTP_PORT}]}]}
    return [node_port, document("networking.k8s.io/v1", "NetworkPolicy", f"{FRONT.name}-public", spec=policy)]


def compose_file(directory: Path, version: int) -> Path:
    """Write the Compose project. `front` is slow to start, and only `notes` changes with the version."""
    common = {"image": IMAGE, "restart": "always", "stop_grace_period": "2s"}
    notes = {
        "command": ["sh", "-c", f"trap 'sleep 3; exit' TERM; httpd -f -p {HTTP_PORT} -h /srv & wait"],
        "stop_grace_period": "5s",  # it finishes its requests
        "environment": {"VERSION": str(version)},
        "volumes": ["data:/data"],
        "x-ports": [f"{host_of(NOTES.name)}:{HTTP_PORT}/https"],
    }
    front = {"command": ["sh", "-c", f"mkdir /tmp/www; echo 1 >/tmp/www/index.html; sleep {FRONT.start_s}; {SERVE}"]}
    project = {
        "name": NOTES.namespace,
        "services": {NOTES.name: common | notes, FRONT.name: common | front},
        "volumes": {"data": {}},
    }
    (path := directory / "compose.yaml").write_text(json.dumps(project))
    return path
