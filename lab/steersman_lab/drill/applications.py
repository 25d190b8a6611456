"""Test workloads for drills and tests: a web server, its clients and a singleton pod."""

from __future__ import annotations

from typing import Any, Final

from steersman.document import Document
from steersman_common.wellknown import HOSTNAME

BUSYBOX: Final = "registry.lab/library/busybox:1.36"
FRONTEND: Final = "registry.lab/guestbook/frontend"


def pod(
    name: str, script: str = "sleep 3600", *, node: str = "", labels: dict[str, str] | None = None, **spec: Any
) -> Document:
    """Return a Pod whose busybox container `c` runs a script.

    The keyword argument `container` adds fields to that container. Other extra keyword arguments go into the pod spec.
    """
    container = {"name": "c", "image": BUSYBOX, "command": ["sh", "-c", script], **spec.pop("container", {})}
    body = {"terminationGracePeriodSeconds": 1, "containers": [container], **spec}
    if node:
        body["nodeSelector"] = {HOSTNAME: node}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": labels or {}}, "spec": body}


def deployment(name: str, replicas: int, script: str = "", **spec: Any) -> Document:
    """A Deployment of the guestbook's frontend or, with a script, of busybox; its pods have the label app=NAME."""
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name},
        "spec": {"replicas": replicas, **_selector_and_template(name, script, spec)},
    }


def stateful_set(name: str, replicas: int, script: str = "", **spec: Any) -> Document:
    """Return a StatefulSet with the same pods as `deployment`."""
    return {
        "apiVersion": "apps/v1",
        "kind": "StatefulSet",
        "metadata": {"name": name},
        "spec": {"replicas": replicas, "serviceName": name, **_selector_and_template(name, script, spec)},
    }


def _selector_and_template(name: str, script: str, spec: Document) -> Document:
    container: Document = {"name": "c", "image": BUSYBOX, "command": ["sh", "-c", script]}
    if not script:
        container = {
            "name": "c",
            "image": f"{FRONTEND}:v1",
            "ports": [{"name": "http", "containerPort": 8080}],
            "readinessProbe": {"tcpSocket": {"port": "http"}, "periodSeconds": 1},
        }
    labels = {"app": name}
    body = {"terminationGracePeriodSeconds": 1, "containers": [container], **spec}
    return {"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}, "spec": body}}


def service(name: str, port: int = 80, target: int | str = 8080) -> Document:
    """A Service of the pods with the label app=NAME."""
    ports = [{"port": port, "targetPort": target}]
    return {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": name},
        "spec": {"selector": {"app": name}, "ports": ports},
    }
