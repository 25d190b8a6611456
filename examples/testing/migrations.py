"""A kopf operator. It runs each Migration's script in a Job, and copies the Job's result to the Migration."""

from typing import Any

import kopf
from kubernetes import client

LABEL = "example.com/migration"


@kopf.on.create("example.com", "migrations")
def start_job(name: str, namespace: str, spec: kopf.Spec, **_: Any) -> None:
    container = {"name": "script", "image": "busybox", "command": ["sh", "-c", spec["script"]]}
    job = {
        "metadata": {"name": name, "labels": {LABEL: name}},
        "spec": {"backoffLimit": 0, "template": {"spec": {"restartPolicy": "Never", "containers": [container]}}},
    }
    kopf.adopt(job)
    client.BatchV1Api().create_namespaced_job(namespace, job)


@kopf.on.event("batch", "jobs", labels={LABEL: kopf.PRESENT})
def report_result(name: str, namespace: str, status: kopf.Status, **_: Any) -> None:
    for condition in status.get("conditions", ()):
        if condition["type"] in ("Complete", "Failed") and condition["status"] == "True":
            client.CustomObjectsApi().patch_namespaced_custom_object_status(
                "example.com", "v1", namespace, "migrations", name, {"status": {"result": condition["type"]}}
            )
