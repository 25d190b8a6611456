"""kopf, the operator framework, on a custom kind: it watches, keeps its progress in annotations, makes children, and
holds by finalizers.
"""

from __future__ import annotations

import asyncio
import json
import os
import ssl
import sys
from collections.abc import AsyncIterator, Callable
from pathlib import Path
from typing import Any

import aiohttp
import pytest
import yaml

from control.ca import files
from control.config.member import MemberConfig
from control.member.member import Member
from steersman.clock import SystemClock, SystemEntropy
from tests.patience import PATIENCE_S
from tests.ports import free_ports

CLOCK = SystemClock()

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


class Cluster:
    """A member of its own, asked over HTTPS."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    async def ask(self, method: str, path: str, body: Any = None, kind: str = "application/json") -> tuple[int, Any]:
        data = None if body is None else json.dumps(body)
        async with self.session.request(method, self.base + path, data=data, headers={"Content-Type": kind}) as answer:
            return answer.status, await answer.json()

    async def until(self, path: str, holds: Callable[[int, Any], bool]) -> Any:
        async with asyncio.timeout(PATIENCE_S):
            while True:
                status, found = await self.ask("GET", path)
                if holds(status, found):
                    return found
                await asyncio.sleep(0.05)

    async def start(self, ports: list[int]) -> None:
        folder = self.folder
        files.create_ca(folder / "ca", CLOCK)
        files.create_member(folder / "m1", folder / "ca", "m1", ["127.0.0.1"], CLOCK)
        files.create_user(folder, folder / "ca", "admin", ["system:masters"], CLOCK)
        raft, grpc, rest, join = (f"127.0.0.1:{port}" for port in ports)
        config = MemberConfig(
            name="m1",
            data_dir=folder / "data",
            pki_dir=folder / "m1",
            initial_cluster={"m1": raft},
            raft_listen=raft,
            grpc_listen=grpc,
            rest_listen=rest,
            bootstrap_listen=join,
        )
        self.member = Member(config, CLOCK, SystemEntropy())
        self.base = f"https://{rest}"
        tls = ssl.create_default_context(cafile=str(folder / "ca" / "ca.crt"))
        tls.load_cert_chain(str(folder / "admin.crt"), str(folder / "admin.key"))
        self.session = aiohttp.ClientSession(connector=aiohttp.TCPConnector(ssl=tls))
        await self.member.start()
        await self.until("/api/v1/namespaces/default", lambda status, _: status == 200)

    @property
    def kubeconfig(self) -> Path:
        path = self.folder / "kubeconfig"
        user = {
            "client-certificate": str(self.folder / "admin.crt"),
            "client-key": str(self.folder / "admin.key"),
        }
        cluster = {"server": self.base, "certificate-authority": str(self.folder / "ca" / "ca.crt")}
        path.write_text(
            yaml.safe_dump(
                {
                    "apiVersion": "v1",
                    "kind": "Config",
                    "current-context": "c",
                    "clusters": [{"name": "c", "cluster": cluster}],
                    "users": [{"name": "u", "user": user}],
                    "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u", "namespace": "default"}}],
                }
            )
        )
        return path


@pytest.fixture
async def cluster(
    tmp_path: Path,
) -> AsyncIterator[Cluster]:
    made = Cluster(tmp_path)
    await made.start(free_ports(4))
    yield made
    await made.session.close()
    await made.member.stop()


class Operator:
    """kopf run on the operator's file, its log beside it."""

    def __init__(self, cluster: Cluster, folder: Path) -> None:
        self._cluster = cluster
        self._folder = folder
        (folder / "operator.py").write_text(OPERATOR)
        self.log = folder / "log"

    async def __aenter__(self) -> Operator:
        self._file = self.log.open("ab")
        self._process = await asyncio.create_subprocess_exec(
            sys.executable,
            *("-m", "kopf", "run", "--namespace", "default", str(self._folder / "operator.py")),
            env={**os.environ, "KUBECONFIG": str(self._cluster.kubeconfig)},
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


async def test_an_operator_creates_updates_resumes_and_lets_go(cluster: Cluster, tmp_path: Path) -> None:
    status, body = await cluster.ask("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", DEFINITION)
    assert status == 201, body
    await cluster.until(OVENS, lambda status, _: status == 200)
    oven = {
        "apiVersion": "kitchen.example.com/v1",
        "kind": "Oven",
        "metadata": {"name": "a", "labels": {"child": "wanted"}},
        "spec": {"cake": "plain"},
    }
    maps = "/api/v1/namespaces/default/configmaps"
    async with Operator(cluster, tmp_path) as operator:  # without KopfPeering kinds: it goes on alone
        status, body = await cluster.ask("POST", OVENS, oven)
        assert status == 201, body
        found = await cluster.until(f"{OVENS}/a", lambda _, oven: "child" in oven.get("status", {}))
        assert found["status"]["create"] == {"seen": True}
        assert found["status"]["child"] == {"tries": 2}, "after one temporary error"
        assert found["status"]["phase"] == "baking plain"
        assert found["metadata"]["finalizers"] == ["kopf.zalando.org/KopfFinalizerMarker"]
        await cluster.until(f"{OVENS}/a", lambda _, oven: oven["status"].get("ticks") == 3)
        recipe = {"metadata": {"name": "recipe", "labels": {"oven": "a"}}}
        assert (await cluster.ask("POST", maps, recipe))[0] == 201
        async with asyncio.timeout(PATIENCE_S):
            while not all(text in operator.log.read_text() for text in ("a recipe was ADDED: recipe", "watching a")):
                await asyncio.sleep(0.05)
    async with Operator(cluster, tmp_path):
        await cluster.until(f"{OVENS}/a", lambda _, oven: oven["status"].get("resumed"))
        patch = {"spec": {"cake": "sponge"}}
        status, _ = await cluster.ask("PATCH", f"{OVENS}/a", patch, "application/merge-patch+json")
        assert status == 200
        await cluster.until(f"{OVENS}/a", lambda _, oven: oven["status"].get("phase") == "plain became sponge")
        owner = {"apiVersion": oven["apiVersion"], "kind": "Oven", "name": "a", "uid": found["metadata"]["uid"]}
        owned = {"metadata": {"name": "owned", "ownerReferences": [owner]}}
        assert (await cluster.ask("POST", maps, owned))[0] == 201
        await cluster.ask("DELETE", f"{OVENS}/a")
        await cluster.until(f"{OVENS}/a", lambda status, _: status == 404)
        await cluster.until(f"{maps}/owned", lambda status, _: status == 404)
        events = await cluster.until("/api/v1/namespaces/default/events", lambda _, events: bool(events["items"]))
        assert {event["involvedObject"]["kind"] for event in events["items"]} == {"Oven"}
