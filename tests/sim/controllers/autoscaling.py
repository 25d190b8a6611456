"""Autoscalers, their metrics and a fake Prometheus."""

from __future__ import annotations

import datetime as dt
import json
from collections.abc import Mapping
from typing import Any

from steersman.types import Deployment, Event
from steersman_control.autoscale.prometheus.rules import Configuration, CustomRule, ExternalRule

QUEUE = {"type": "External", "external": {"metric": {"name": "queue"}, "target": {"type": "Value", "value": "100"}}}
RULES = Configuration("http://prometheus", (CustomRule("rate", "rate"),), (ExternalRule("queue", "queue"),))
ROUND_S = 16.0  # a little more than the autoscaler's period
AT_ONCE = {"scaleDown": {"stabilizationWindowSeconds": 0}}


class Monitoring:
    """A Prometheus that knows some queries, or is dead."""

    def __init__(self) -> None:
        self.dead = False
        self.series: dict[str, list[tuple[dict[str, str], float]]] = {}

    def now(self) -> dt.datetime:
        return dt.datetime.now(dt.UTC)

    def find(self, _kind: str, _namespace: str, _name: str) -> None:
        return None

    def secret(self) -> None:
        return None

    def pods_behind(self, _namespace: str, _service: str) -> list[str]:
        return []

    async def fetch(self, _connection: Any, _route: str, parameters: Mapping[str, str]) -> tuple[int, bytes]:
        if self.dead:
            raise ConnectionRefusedError("connection refused")
        rows = [{"metric": labels, "value": [0, str(v)]} for labels, v in self.series.get(parameters["query"], ())]
        return 200, json.dumps({"status": "success", "data": {"resultType": "vector", "result": rows}}).encode()


class Scaled:
    """Four pods that request 100m each, and their autoscaler."""

    def __init__(self, world: Any, monitoring: Monitoring) -> None:
        self.world = world
        self.monitoring = monitoring

    async def by(self, *metrics: Any, low: int = 1, high: int = 10, target: str = "web", **spec: Any) -> None:
        reference = {"apiVersion": "apps/v1", "kind": "Deployment", "name": target}
        spec = {"behavior": AT_ONCE, **spec}
        await self.world.apply(
            {
                "apiVersion": "autoscaling/v2",
                "kind": "HorizontalPodAutoscaler",
                "metadata": {"name": "web"},
                "spec": {
                    "scaleTargetRef": reference,
                    "minReplicas": low,
                    "maxReplicas": high,
                    "metrics": metrics,
                    **spec,
                },
            }
        )
        await self.rounds()

    def loaded(self, total: int) -> None:
        """Thousandths of a core that all pods need together, whoever has the work."""
        self.world.nodes.load = lambda _: total // max(1, len(self.world.ready(app="web")))

    async def rounds(self, count: int = 2) -> None:
        await self.world.advance(count * ROUND_S, step=4.0)

    async def replicas(self) -> int:
        return int((await self.world.client.get(Deployment, "web")).spec.replicas)

    async def conditions(self) -> dict[str, tuple[str, str, str]]:
        found = await self.world.client.get("autoscaling/v2/HorizontalPodAutoscaler", "web")
        return {one["type"]: (one["status"], one["reason"], one["message"]) for one in found["status"]["conditions"]}

    async def event_reasons(self) -> set[str]:
        events = (await self.world.client.list(Event)).items
        return {one.reason for one in events if one.involved_object.kind == "HorizontalPodAutoscaler"}


HPA = "autoscaling/v2/HorizontalPodAutoscaler"


def autoscaler(name: str, kind: str = "Deployment") -> dict[str, Any]:
    target = {"apiVersion": "apps/v1", "kind": kind, "name": name}
    spec = {"scaleTargetRef": target, "minReplicas": 0, "maxReplicas": 1, "metrics": [QUEUE], "behavior": AT_ONCE}
    return {"apiVersion": "autoscaling/v2", "kind": "HorizontalPodAutoscaler", "metadata": {"name": name}, "spec": spec}
