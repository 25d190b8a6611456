"""kopf, the operator framework, on a custom kind: it watches, keeps its progress in annotations, makes children, and
holds by finalizers.
"""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.integration.served import InProcessCluster
from tests.support.patience import PATIENCE_S

OPERATOR = """
import kopf

@kopf.on.startup()
def configure(settings, **_):
    settings.posting.loggers = True
    settings.networking.connect_timeout = 60

@kopf.on.create("ovens.kitchen.example.com")
async def create(spec, name, namespace, patch, **_):
    patch.status["phase"] = f"baking {spec['cake']}"
    return {"seen": True}

@kopf.on.update("ovens.kitchen.example.com", field="spec.cake")
async def update(old, new, patch, **_):
    patch.status["phase"] = f"{old} became {new}"

@kopf.on.delete("ovens.kitchen.example.com")
async def delete(logger, **_):
    logger.info("the oven is cooling")

@kopf.on.resume("ovens.kitchen.example.com")
async def resume(patch, **_):
    patch.status["resumed"] = True

@kopf.timer("ovens.kitchen.example.com", interval=0.2)
async def timer(status, patch, **_):
    if status.get("ticks", 0) < 3:
        patch.status["ticks"] = status.get("ticks", 0) + 1

@kopf.daemon("ovens.kitchen.example.com", cancellation_timeout=1)
async def daemon(stopped, logger, name, **_):
    logger.info(f"watching {name}")
    await stopped.wait(3600)

@kopf.on.event("configmaps", labels={"oven": kopf.PRESENT})
async def event(type, name, logger, **_):
    logger.info(f"a recipe was {type}: {name}")

@kopf.on.create("ovens.kitchen.example.com", labels={"child": "wanted"})
async def child(namespace, **_):
    raise_once.append(1)
    if len(raise_once) == 1:
        raise kopf.TemporaryError("not yet", delay=0.2)
    return {"tries": len(raise_once)}

raise_once = []
"""

SCHEMA = {
    "type": "object",
    "properties": {
        "spec": {"type": "object", "properties": {"cake": {"type": "string"}}},
        "status": {"type": "object", "x-kubernetes-preserve-unknown-fields": True},
    },
}
DEFINITION = {
    "apiVersion": "apiextensions.k8s.io/v1",
    "kind": "CustomResourceDefinition",
    "metadata": {"name": "ovens.kitchen.example.com"},
    "spec": {
        "group": "kitchen.example.com",
        "scope": "Namespaced",
        "names": {"plural": "ovens", "kind": "Oven"},
        "versions": [
            {
                "name": "v1",
                "served": True,
                "storage": True,
                "schema": {"openAPIV3Schema": SCHEMA},
                "subresources": {"status": {}},
            }
        ],
    },
}
OVENS = "/apis/kitchen.example.com/v1/namespaces/default/ovens"


@pytest.fixture
async def cluster(tmp_path: Path) -> AsyncIterator[InProcessCluster]:
    async with InProcessCluster(tmp_path, 1) as own:
        yield own


class Operator:
    """kopf run on the operator's file, its log beside it."""

    def __init__(self, cluster: InProcessCluster, folder: Path) -> None:
        self._cluster = cluster
        self._folder = folder
        (folder / "operator.py").write_text(OPERATOR)
        self.log = folder / "log"

    async def __aenter__(self) -> Operator:
        self._file = self.log.open("ab")
        self._process = await asyncio.create_subprocess_exec(
            sys.executable,
            *("-m", "kopf"),
            "run",
            *("--namespace", "default"),
            str(self._folder / "operator.py"),
            env={**os.environ, "KUBECONFIG": str(self._cluster.kubeconfig())},
            stdout=self._file,
            stderr=self._file,
        )
        return self

    async def __aexit__(self, kind: object, *_: object) -> None:
        self._process.terminate()
        await self._process.wait()
        self._file.close()
        if kind is not None:
            sys.stderr.write(self.log.read_text())


@pytest.mark.release
async def test_an_operator_creates_updates_resumes_and_lets_go(cluster: InProcessCluster, tmp_path: Path) -> None:
    rest = cluster.rest()
    await rest.until("/api/v1/namespaces/default", lambda answer: answer.status == 200)
    await rest.made("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", DEFINITION)
    await rest.until(OVENS, lambda answer: answer.status == 200)
    oven = {
        "apiVersion": "kitchen.example.com/v1",
        "kind": "Oven",
        "metadata": {"name": "a", "labels": {"child": "wanted"}},
        "spec": {"cake": "plain"},
    }
    maps = "/api/v1/namespaces/default/configmaps"
    async with Operator(cluster, tmp_path) as operator:  # without KopfPeering kinds: it goes on alone
        await rest.made(OVENS, oven)
        found = (await rest.until(f"{OVENS}/a", lambda oven: "child" in oven.json.get("status", {}))).json
        assert found["status"]["create"] == {"seen": True}
        assert found["status"]["child"] == {"tries": 2}, "after one temporary error"
        assert found["status"]["phase"] == "baking plain"
        assert found["metadata"]["finalizers"] == ["kopf.zalando.org/KopfFinalizerMarker"]
        await rest.until(f"{OVENS}/a", lambda oven: oven.json["status"].get("ticks") == 3)
        recipe = {"metadata": {"name": "recipe", "labels": {"oven": "a"}}}
        await rest.made(maps, recipe)
        async with asyncio.timeout(PATIENCE_S):
            while not all(text in operator.log.read_text() for text in ("a recipe was ADDED: recipe", "watching a")):
                await asyncio.sleep(0.05)
    async with Operator(cluster, tmp_path):
        await rest.until(f"{OVENS}/a", lambda oven: oven.json["status"].get("resumed"))
        patch = {"spec": {"cake": "sponge"}}
        patched = await rest.ask("PATCH", f"{OVENS}/a", patch, Content_Type="application/merge-patch+json")
        assert patched.status == 200
        await rest.until(f"{OVENS}/a", lambda oven: oven.json["status"].get("phase") == "plain became sponge")
        owner = {"apiVersion": oven["apiVersion"], "kind": "Oven", "name": "a", "uid": found["metadata"]["uid"]}
        owned = {"metadata": {"name": "owned", "ownerReferences": [owner]}}
        await rest.made(maps, owned)
        await rest.ask("DELETE", f"{OVENS}/a")
        await rest.until(f"{OVENS}/a", lambda answer: answer.status == 404)
        await rest.until(f"{maps}/owned", lambda answer: answer.status == 404)
        events = (await rest.until("/api/v1/namespaces/default/events", lambda events: bool(events.json["items"]))).json
        assert {event["involvedObject"]["kind"] for event in events["items"]} == {"Oven"}
