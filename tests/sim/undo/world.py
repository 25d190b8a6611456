"""A simulated cluster with several users, whose commands are grouped into changes."""

from __future__ import annotations

import copy
import functools
import inspect
import json
import re
from collections.abc import Awaitable, Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from typing import Any, TypeVar

import msgspec
import yaml

from steersman import AsyncClient
from steersman.clock import ManualClock
from steersman.document import Document
from steersman.undoing import Undoing
from steersman.v1 import objects_pb2 as pb
from steersman_common.changes import LAST_APPLIED
from steersman_control.api.local import LocalTransport
from steersman_control.api.simulations import Settings, Start, chunks_of
from steersman_control.ca.identity import AUTHENTICATED, MASTERS, Caller
from steersman_control.simulation.cluster import TIME_DRIVEN_CONTROLLERS, SimulatedCluster
from steersman_control.simulation.loop import SimulatedLoop
from steersman_control.simulation.session import Simulation

R = TypeVar("R")

SETTINGS = Settings(root_ca="certificate")
UID = re.compile(r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}")
GENERATED = re.compile(r"kube-api-access-\w{5}|\d{4}-\d\d-\d\dT[\d:]+Z")
POD = {"containers": [{"name": "c", "image": "web:1"}]}
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}


def manifest(kind: str, name: str, body: str = "{}", owner: Document | None = None, **more: Any) -> Document:
    """`kind` is "apps/v1/Deployment" or "Pod", `name` may have a namespace, and `body` is YAML."""
    api_version, _, kind = kind.rpartition("/")
    namespace, _, name = name.rpartition("/")
    document = {"apiVersion": api_version or "v1", "kind": kind, **yaml.safe_load(body), **copy.deepcopy(more)}
    metadata = document.setdefault("metadata", {})
    metadata |= {"name": name} | ({"namespace": namespace} if namespace else {})
    if owner is not None:
        identity = {key: (owner | owner["metadata"])[key] for key in ("apiVersion", "kind", "name", "uid")}
        metadata["ownerReferences"] = [identity | {"controller": True}]
    return document


def definition(group: str = "example.com", **version: Any) -> Document:
    schema = {"openAPIV3Schema": {"type": "object", "x-kubernetes-preserve-unknown-fields": True}}
    versions = [{"name": "v1", "served": True, "storage": True, "schema": schema, **version}]
    spec = {"group": group, "scope": "Namespaced", "names": {"kind": "Db", "plural": "dbs"}, "versions": versions}
    return manifest("apiextensions.k8s.io/v1/CustomResourceDefinition", f"dbs.{group}", spec=spec)


def workload(kind: str, name: str, pod: Document = POD, **spec: Any) -> Document:
    labels = {"app": name.rpartition("/")[2]}
    template = {"metadata": {"labels": labels}, "spec": pod}
    return manifest(f"apps/v1/{kind}", name, spec={"selector": {"matchLabels": labels}, "template": template, **spec})


def job(name: str) -> Document:
    return manifest("batch/v1/Job", name, spec={"template": {"spec": POD | {"restartPolicy": "Never"}}})


def caller(user: str) -> Caller:
    """Everyone but the user "tenant" is an administrator."""
    return Caller(user, frozenset((AUTHENTICATED,) if user == "tenant" else (AUTHENTICATED, MASTERS)))


def named(resource: str, name: str) -> pb.ChangeName:
    namespace, _, name = name.rpartition("/")
    return pb.ChangeName(type=pb.Type(resource=resource), namespace=namespace, name=name)


class UndoCluster:
    def __init__(self, clock: ManualClock) -> None:
        self.cluster = SimulatedCluster(clock=clock, settings=SETTINGS, without=TIME_DRIVEN_CONTROLLERS)
        self.cluster.handlers.simulations.forecast_undo = self._forecast_undo

    async def _forecast_undo(self, user: Caller, plan: Sequence[Any], _timeout_s: float) -> Any:
        """The real simulation, without the second that its process needs to start."""
        now, revision = self.cluster.clock.now(), self.cluster.store.revision
        start = Start(user, now, revision, SETTINGS, seed=revision, undo=tuple(plan))
        start = msgspec.json.decode(msgspec.json.encode(start), type=Start)
        chunks = chunks_of(list(self.cluster.state().values()), revision, now)
        clock = ManualClock(now)

        async def forecast() -> Any:
            return await Simulation(start, clock).forecast_undo(chunks)

        with ThreadPoolExecutor(1) as thread, closing(SimulatedLoop(clock)) as loop:
            return thread.submit(loop.run_until_complete, forecast()).result()

    def client(self, user: str = "alice") -> AsyncClient:
        return AsyncClient(LocalTransport(self.cluster.handlers, caller(user)))

    async def settle(self) -> None:
        await self.cluster.settle(3.0)

    async def apply(self, *documents: Document, user: str = "alice", manager: str = "", first: int = 0) -> int:
        """Apply documents as one change, server-side if there is a manager. Return the change's revision."""
        for document in documents:
            request = pb.ApplyRequest(
                object=pb.Object(json=json.dumps(document).encode()),
                server_side=bool(manager),
                options=pb.WriteOptions(cause=pb.Cause(revision=first), field_manager=manager),
            )
            response = await self.cluster.handlers.apply(request, caller(user))
            first = first or response.object.revision
        await self.settle()
        return first

    async def delete(self, resource: str, name: str, user: str = "alice", **options: Any) -> int:
        revision = self.cluster.store.revision + 1
        namespace, _, name = name.rpartition("/")
        await self.client(user).delete(resource, name, namespace or "default", **options)
        await self.settle()
        return revision

    async def patch(self, resource: str, name: str, patch: Document, user: str = "alice", **options: Any) -> int:
        namespace, _, name = name.rpartition("/")
        patched = await self.client(user).patch(resource, name, patch, namespace or "default", **options)
        await self.settle()
        return int(patched["metadata"]["resourceVersion"])

    async def get(self, resource: str, name: str) -> Document:
        namespace, _, name = name.rpartition("/")
        return await self.client().get(resource, name, namespace or "default")

    async def undo(self, change: int | pb.ChangeName, user: str = "alice", **options: Any) -> Undoing:
        name = pb.ChangeName(revision=change) if isinstance(change, int) else change
        result = await self.client(user).undo(name, **options)
        await self.settle()
        return result

    def objects(self) -> dict[str, Document]:
        skipped = ("/allocations/", "/core/events/")
        return {
            key: json.loads(kv.value)
            for key, kv in self.cluster.state().items()
            if not key.startswith(skipped) and b'"metadata"' in kv.value
        }

    def contents(self) -> dict[str, Document]:
        """All objects in a comparable form. A UID is replaced by its object's key, so a dangling reference shows."""
        objects = self.objects()
        keys = {document["metadata"]["uid"]: key for key, document in objects.items()}
        contents: dict[str, Document] = {}
        for key, document in objects.items():
            metadata = document["metadata"]
            if document["kind"] == "IPAddress" and document["spec"]["parentRef"]["resource"] == "services":
                continue
            if "generateName" in metadata or (
                document["kind"] == "PersistentVolume" and "claimRef" in document["spec"]
            ):
                prefix = key.rpartition("/")[0] + "/" + metadata.get("generateName", "bound")
                contents.setdefault(prefix, {"count": 0})["count"] += 1
                continue
            if LAST_APPLIED in metadata.get("annotations", {}):  # the user's manifest keeps the UID of an owner
                metadata["annotations"][LAST_APPLIED] = UID.sub("", metadata["annotations"][LAST_APPLIED])
            kept = ("labels", "annotations", "finalizers", "ownerReferences")
            appliers = {
                e["manager"]: e["fieldsV1"] for e in metadata.get("managedFields", ()) if e["operation"] == "Apply"
            }
            document["metadata"] = {name: metadata[name] for name in kept if metadata.get(name)} | {"by": appliers}
            status = document.get("status", {})
            document["status"] = [status.get("phase"), status.get("succeeded"), "deletionTimestamp" in metadata]
            text = UID.sub(
                lambda uid: keys.get(uid[0], "dangling"), re.sub(f"pvc-{UID.pattern}", "pvc", json.dumps(document))
            )
            contents[key] = json.loads(GENERATED.sub("", text))
        return contents


def simulate(scenario: Callable[[UndoCluster], Awaitable[R]]) -> R:
    """Run a scenario in a new cluster with one node."""
    clock = ManualClock()

    async def run() -> R:
        world = UndoCluster(clock)
        await world.cluster.client.create(manifest("Namespace", "default"))
        await world.cluster.start()
        await world.cluster.nodes.add("node-1")
        await world.settle()
        try:
            return await scenario(world)
        finally:
            await world.cluster.stop()

    with closing(SimulatedLoop(clock)) as loop:
        return loop.run_until_complete(run())


def simulated(test: Callable[..., Awaitable[None]]) -> Callable[..., None]:
    """Run a test in simulated time. Its first parameter is the world."""

    def run(**parameters: Any) -> None:
        simulate(functools.partial(test, **parameters))

    signature = inspect.signature(test)
    run.__signature__ = signature.replace(parameters=list(signature.parameters.values())[1:])
    run.__name__ = test.__name__
    return run
