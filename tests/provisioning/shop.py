"""The application of the runbooks' examples: the StatefulSet `db` in the namespace `shop`, with the claim `data-db-0`.

It serves the file `rows` of its volume over HTTP, starts only with its Secret, and takes some seconds to stop, as a
database does. Its `psql` saves its arguments in the volume, which shows whether a backup's hook has run.
"""

from __future__ import annotations

import json
import shlex

import yaml

from steersman.document import Document
from steersman_common.wellknown import HOSTNAME
from steersman_lab.drill.applications import BUSYBOX, service, stateful_set
from steersman_lab.topology import Host
from tests.provisioning.administrator import Administrator
from tests.provisioning.commands import await_output, give
from tests.support.manual import runbook

STOP_S = 6
SERVER = r"""
printf '#!/bin/sh\necho "$@" >/data/checkpoint\n' >/bin/psql
chmod +x /bin/psql
exec httpd -f -p 8080 -h /data
"""


def claim_spec(**fields: str) -> Document:
    return {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "32Mi"}}, **fields}


def _database(node: Host) -> Document:
    container = {
        "name": "db",
        "image": BUSYBOX,
        "command": ["sh", "-ec", SERVER],
        "envFrom": [{"secretRef": {"name": "login"}}],
        "volumeMounts": [{"name": "data", "mountPath": "/data"}],
    }
    on_node = {"matchExpressions": [{"key": HOSTNAME, "operator": "In", "values": [node.name]}]}
    affinity = {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "preference": on_node}]}
    database = stateful_set(
        "db", 1, containers=[container], affinity={"nodeAffinity": affinity}, terminationGracePeriodSeconds=STOP_S
    )
    database["spec"]["template"]["metadata"] |= yaml.safe_load(runbook("backup.md", "Hooks").text)["metadata"]
    database["spec"]["volumeClaimTemplates"] = [{"metadata": {"name": "data"}, "spec": claim_spec()}]
    return database


class Shop:
    """The application, as the administrator sees it from the first control host."""

    def __init__(self, admin: Administrator) -> None:
        self.admin = admin
        self.site = admin.site
        self.host = admin.site.topology.controls[0]

    def steer(self, arguments: str, code: int = 0) -> str:
        return self.admin.on(self.host, f"steer {arguments}", code)

    def apply(self, *objects: Document, namespace: str = "shop") -> None:
        manifest = json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}).encode()
        self.steer(f"apply -n {namespace} -f {give(self.site, self.host, 'objects.json', manifest)}")

    def deploy(self, node: Host) -> None:
        """Start the application on a node, with the rows "saved"."""
        self.steer("create namespace shop")
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "login"}, "stringData": {"user": "shop"}}
        self.apply(secret, service("db"), _database(node))
        self.write("saved")
        assert node.name in self.steer("get pod db-0 -n shop -o wide")

    def write(self, rows: str) -> None:
        script = shlex.quote(f"echo {rows} >/data/rows && sync /data/rows && echo written")
        await_output(self.site, self.host, f"steer exec db-0 -n shop -- sh -c {script}", "written\n")

    def await_rows(self, rows: str, namespace: str = "shop") -> None:
        """Wait until the Service answers with these rows."""
        address = f"address=$(steer get service db -n {namespace} -o jsonpath={{.spec.clusterIP}})"
        await_output(self.site, self.host, f"{address} && curl -fsSm5 $address/rows", f"{rows}\n")

    def stop(self) -> None:
        self.steer("scale statefulset/db -n shop --replicas 0")
        self.steer("delete pod db-0 -n shop --now --ignore-not-found")

    def start(self) -> None:
        self.steer("scale statefulset/db -n shop --replicas 1")

    def volume(self) -> str:
        return self.steer("get pvc data-db-0 -n shop -o jsonpath={.spec.volumeName}")
