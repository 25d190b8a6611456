"""The custom kind CronTab, and an API that serves definitions."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from typing import Any

import pytest

from steersman import AsyncClient
from steersman.clock import ManualClock, SeededEntropy
from steersman_control.api.context import ApiContext
from steersman_control.api.customresources.controller import DefinitionController
from steersman_control.api.customresources.serving import CustomResources
from steersman_control.api.handlers import Handlers
from steersman_control.api.leadership import Leadership
from steersman_control.api.local import LocalTransport
from steersman_control.ca.identity import AUTHENTICATED, MASTERS, Caller
from steersman_control.registry import REGISTRY
from steersman_control.registry.documents import condition
from steersman_control.store.local import LocalStore
from tests.support.patience import PATIENCE_S

CRD, CRON = "apiextensions.k8s.io/v1/CustomResourceDefinition", "stable.example.com/v1/CronTab"
SCHEMA: dict[str, Any] = {
    "type": "object",
    "required": ["spec"],
    "properties": {
        "spec": {
            "type": "object",
            "x-kubernetes-validations": [
                {"rule": "self.replicas <= self.maxReplicas", "message": "too many replicas"},
                {"rule": "self.image == oldSelf.image", "fieldPath": ".image", "reason": "FieldValueForbidden"},
            ],
            "properties": {
                "cronSpec": {"type": "string", "pattern": r"^(\d+|\*)(/\d+)?(\s+(\d+|\*)(/\d+)?){4}$"},
                "image": {"type": "string", "default": "busybox"},
                "replicas": {"type": "integer", "minimum": 1, "maximum": 10, "default": 1},
                "maxReplicas": {"type": "integer", "default": 10},
                "mode": {"type": "string", "enum": ["fast", "slow"]},
                "ports": {
                    "type": "array",
                    "x-kubernetes-list-type": "map",
                    "x-kubernetes-list-map-keys": ["name"],
                    "items": {
                        "type": "object",
                        "required": ["name"],
                        "properties": {
                            "name": {"type": "string"},
                            "port": {"x-kubernetes-int-or-string": True},
                            "protocol": {"type": "string", "default": "TCP"},
                        },
                    },
                },
                "anything": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
            },
        },
        "status": {
            "type": "object",
            "properties": {"replicas": {"type": "integer"}, "labelSelector": {"type": "string"}},
        },
    },
}


def definition(**version: Any) -> dict[str, Any]:
    one = {
        "name": "v1",
        "served": True,
        "storage": True,
        "schema": {"openAPIV3Schema": SCHEMA},
        "subresources": {
            "status": {},
            "scale": {
                "specReplicasPath": ".spec.replicas",
                "statusReplicasPath": ".status.replicas",
                "labelSelectorPath": ".status.labelSelector",
            },
        },
        "additionalPrinterColumns": [
            {"name": "Spec", "type": "string", "jsonPath": ".spec.cronSpec"},
            {"name": "Replicas", "type": "integer", "jsonPath": ".spec.replicas", "priority": 1},
            {"name": "Age", "type": "date", "jsonPath": ".metadata.creationTimestamp"},
        ],
        "selectableFields": [{"jsonPath": ".spec.image"}],
        **version,
    }
    return {
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "crontabs.stable.example.com"},
        "spec": {
            "group": "stable.example.com",
            "scope": "Namespaced",
            "names": {"plural": "crontabs", "kind": "CronTab", "shortNames": ["ct"], "categories": ["all"]},
            "versions": [one],
        },
    }


def cron_tab(name: str = "a", **spec: Any) -> dict[str, Any]:
    return {
        "apiVersion": "stable.example.com/v1",
        "kind": "CronTab",
        "metadata": {"name": name, "namespace": "default"},
        "spec": {"cronSpec": "* * * * */5", **spec},
    }


class CustomResourceApi:
    """One member, with the parts that follow definitions."""

    def __init__(self) -> None:
        clock = ManualClock()
        self.context = ApiContext(
            LocalStore(clock),
            Leadership("local", alone=True),
            clock,
            SeededEntropy(7),
            registry=REGISTRY.copy(),
            dynamic_admission=tuple,
        )
        self.handlers = Handlers(self.context)
        admin = Caller("admin", frozenset((MASTERS, AUTHENTICATED)))
        self.client = AsyncClient(LocalTransport(self.handlers, admin), entropy=SeededEntropy(8))
        self.parts = (
            CustomResources(self.context, lambda _: None).follow,
            DefinitionController(self.context, self.handlers, admin).run,
        )

    async def define(self, document: dict[str, Any]) -> dict[str, Any]:
        """Create a definition, and wait until its names are decided and, if it is Established, it is served."""
        changed = self.context.registry.changed
        await self.client.create(document)
        async with asyncio.timeout(PATIENCE_S):
            while True:
                found: dict[str, Any] = await self.client.get(CRD, document["metadata"]["name"])
                if established := condition(found, "Established"):
                    if established["status"] == "True":
                        await changed.wait()
                    return found
                await asyncio.sleep(0)


@pytest.fixture
async def cluster() -> AsyncIterator[CustomResourceApi]:
    made = CustomResourceApi()
    tasks = [asyncio.create_task(part()) for part in made.parts]
    await made.client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "default"}})
    yield made
    for task in tasks:
        task.cancel()
    await asyncio.gather(*tasks, return_exceptions=True)
