"""Pods that serve HTTP on one node, for the tests of its agent."""

from __future__ import annotations

from typing import Any

from tests.e2e.raised import BUSYBOX, Document

NODE = "node-1"
SERVE = "echo ok | tee /tmp/index.html; exec httpd -f -p 8080 -h /tmp"
PASSES = {"httpGet": {"port": 8080}, "periodSeconds": 2, "timeoutSeconds": 30}


def container(script: str = SERVE, name: str = "main", **fields: Any) -> Document:
    return {"name": name, "image": BUSYBOX, "command": ["sh", "-c", script], **fields}


def pod(name: str, main: Document | None = None, **spec: Any) -> Document:
    spec = {"nodeName": NODE, "terminationGracePeriodSeconds": 1, "containers": [main or container()], **spec}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "labels": {"app": name}}, "spec": spec}
