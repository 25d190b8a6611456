"""Objects as a view would show them, written concisely."""

from __future__ import annotations

import datetime as dt
from collections.abc import Callable
from typing import Any

import msgspec
import pytest

from steersman_control.views.kinds import DaemonSet, Deployment, Pod, ReplicaSet, StatefulSet
from tests.support.objects import stored_pod

NOW = dt.datetime(2026, 1, 1, 12, tzinfo=dt.UTC)


@pytest.fixture
def now() -> dt.datetime:
    return NOW


@pytest.fixture
def pod() -> Callable[..., Pod]:
    def build(
        name: str,
        *,
        owner: Any = None,
        node: str = "",
        phase: str = "Running",
        ready: bool = True,
        since: str = "2026-01-01T11:00:00Z",
        labels: dict[str, str] | None = None,
        ip: str = "",
        **more: Any,
    ) -> Pod:
        meta = {"creationTimestamp": since, "resourceVersion": "5"} | more.pop("meta", {})
        if owner is not None:
            more["owner"] = {"apiVersion": "apps/v1", "kind": owner.KIND, "name": owner.name, "uid": owner.uid}
        condition = {"type": "Ready", "status": "True" if ready else "False", "lastTransitionTime": since}
        status = {"phase": phase, "conditions": [condition], "podIP": ip} | more.pop("status", {})
        labels = {"app": "web"} if labels is None else labels
        return Pod.from_dict(stored_pod(name, labels=labels, metadata=meta, node=node, status=status, **more))

    return build


@pytest.fixture
def replica_set() -> Callable[..., ReplicaSet]:
    def build(name: str = "web-1", replicas: int = 3, *, image: str = "web:1", **more: Any) -> ReplicaSet:
        labels = {"app": "web"}
        document = {
            "metadata": {
                "name": name,
                "namespace": "default",
                "uid": f"uid-{name}",
                "generation": 1,
                "labels": labels,
                "resourceVersion": "7",
                **more.pop("meta", {}),
            },
            "spec": {
                "replicas": replicas,
                "selector": {"matchLabels": labels},
                "template": {
                    "metadata": {"labels": labels},
                    "spec": {"containers": [{"name": "c", "image": image}], "futureField": 1},
                },
                **more.pop("spec", {}),
            },
            "status": more.pop("status", {}),
        }
        return ReplicaSet.decode(msgspec.json.encode(document))

    return build


@pytest.fixture
def deployment() -> Callable[..., Deployment]:
    def build(replicas: int = 4, *, image: str = "web:1", **more: Any) -> Deployment:
        labels = {"app": "web"}
        document = {
            "metadata": {
                "name": "web",
                "namespace": "default",
                "uid": "uid-web",
                "generation": 1,
                "resourceVersion": "7",
                **more.pop("meta", {}),
            },
            "status": more.pop("status", {}),
            "spec": {
                "replicas": replicas,
                "selector": {"matchLabels": labels},
                "template": {
                    "metadata": {"labels": labels},
                    "spec": {"containers": [{"name": "c", "image": image}], "futureField": 1},
                },
                **more,
            },
        }
        return Deployment.decode(msgspec.json.encode(document))

    return build


@pytest.fixture
def stateful_set() -> Callable[..., StatefulSet]:
    def build(
        replicas: int = 3, *, image: str = "db:1", status: Any = None, meta: Any = None, **spec: Any
    ) -> StatefulSet:
        labels = {"app": "db"}
        template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": image}]}}
        document = {
            "metadata": {"name": "db", "namespace": "default", "uid": "uid-db", "generation": 1, **(meta or {})},
            "spec": {
                "replicas": replicas,
                "serviceName": "db",
                "selector": {"matchLabels": labels},
                "template": template,
                **spec,
            },
            "status": status or {},
        }
        return StatefulSet.decode(msgspec.json.encode(document))

    return build


@pytest.fixture
def daemon_set() -> Callable[..., DaemonSet]:
    def build(*, image: str = "log:1", pod: Any = None, status: Any = None, meta: Any = None, **spec: Any) -> DaemonSet:
        labels = {"app": "log"}
        containers = [{"name": "c", "image": image}]
        template = {"metadata": {"labels": labels}, "spec": {"containers": containers, **(pod or {})}}
        document = {
            "metadata": {"name": "log", "namespace": "default", "uid": "uid-log", "generation": 1, **(meta or {})},
            "spec": {"selector": {"matchLabels": labels}, "template": template, **spec},
            "status": status or {},
        }
        return DaemonSet.decode(msgspec.json.encode(document))

    return build
