"""Services of the type LoadBalancer, and what the controllers make of them."""

from __future__ import annotations

import datetime as dt
from typing import Any

from steersman._mergepatch import merge_patch
from steersman._reconciliation.intents import Patch
from steersman.types import Service
from steersman_control.controllers.network.addresspool import parse_pool
from steersman_control.controllers.network.nodebalancer import Host, View, reconcile

POOL = parse_pool("192.0.2.1-192.0.2.2")
NOW = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)
A, B = Host("a", "192.0.2.1"), Host("b", "192.0.2.2")


def service(name: str, *ports: int, ingress: Any = (), annotations: Any = None, **spec: Any) -> Service:
    return Service.from_dict(
        {
            "metadata": {"name": name, "namespace": "default", "uid": name, "annotations": annotations or {}},
            "spec": {"type": "LoadBalancer", "ports": [{"port": port} for port in ports or (80,)], **spec},
            "status": {"loadBalancer": {"ingress": list(ingress)}},
        }
    )


def patched(original: Service, **patch: Any) -> Service:
    return Service.from_dict(merge_patch(original.to_dict(), patch))


def settled(*services: Service, hosts: tuple[Host, ...] = (A, B), **view: Any) -> list[Service]:
    """The Services after one round. A second round must write nothing."""
    intents = reconcile(View(services, hosts, **view), NOW).intents
    patches = {intent.name: intent.patch for intent in intents if isinstance(intent, Patch)}
    after = [patched(before, **patches.get(before.name, {})) for before in services]
    assert reconcile(View(tuple(after), hosts, **view), NOW).intents == ()
    return after


def served(balancer: Service) -> dict[str, list[int]]:
    return {entry.ip: [port.port for port in entry.ports] for entry in balancer.status.load_balancer.ingress}
