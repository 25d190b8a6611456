"""Decides whether an action would still do what its forecast showed.

A forecast comes with its `basis`, a digest of its effects and of the objects that the action writes. The dashboard sends
the basis back with the confirmation. The action is then simulated again, and is performed only if the basis is the same.
Finally, `Guard` checks each object just before its first write, because a simulation takes seconds.

The basis leaves out statuses, and whatever differs between two simulations of the same state: times, new UIDs and
names, allocated ports, and the nodes of new pods.
"""

from __future__ import annotations

import hashlib
import json
import re
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple, cast

import click
from google.protobuf.message import Message

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.transport import DEFAULT_TIMEOUT_S, Transport
from steersman.undoing import Undoing
from steersman.v1 import objects_pb2 as pb
from steersman.v1.simulation_pb2 import Forecast
from steersman_cli.framework.session import label_of

STATUS_ANNOTATIONS: Final = "deployment.kubernetes.io/"
TIME_OR_UID: Final = re.compile(
    r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(?:\.\d{1,9})?|[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}"
)


class Target(NamedTuple):
    """An object as a request names it."""

    type: str
    namespace: str
    name: str


class Version(NamedTuple):
    """One state of an object. `content` changes with what users write, and not with the status."""

    label: str
    content: str


Versions = Mapping[Target, Version | None]  # None: the object does not exist, or the user may not read it


class OutdatedError(click.ClickException):
    """An object has changed since the action was simulated."""

    def __init__(self, name: str) -> None:
        super().__init__(f"someone else has just changed {name}, so the action was stopped before it wrote to it")


class Guard:
    """A transport that reads each object before the first write to it.

    On a simulated copy, it only collects the `versions`. On the cluster, it refuses to write to an object that has
    changed after `revision`, and is not in its `expected` version any more.
    """

    def __init__(self, client: AsyncClient, expected: Versions | None = None, revision: int = 0) -> None:
        self._client = client
        self._expected = expected or {}
        self._revision = revision
        self.versions: dict[Target, Version | None] = {}  # of the objects that have been written

    def client(self) -> AsyncClient:
        """Return a client whose requests pass through this guard."""
        return self._client.over(cast(Transport, self))

    async def unary(
        self,
        service: str,
        method: str,
        request: Message,
        *,
        timeout: float = DEFAULT_TIMEOUT_S,
        idempotent: bool = True,
    ) -> Any:
        targets = [target for target in _targets(request) if target not in self.versions]
        versions = {target: await self._check(target) for target in targets}
        answer = await self._client.transport.unary(service, method, request, timeout=timeout, idempotent=idempotent)
        self.versions |= versions  # after a conflict, the next attempt is checked again
        return answer

    def __getattr__(self, name: str) -> Any:
        return getattr(self._client.transport, name)

    async def _check(self, target: Target) -> Version | None:
        try:
            document: Document = await self._client.get(target.type, target.name, target.namespace)
        except ApiError as error:
            if error.reason not in ("NotFound", "Forbidden"):
                raise
            return None
        if document["kind"] == "Lease":  # its holder renews it all the time
            return None
        version = _version_of(document)
        is_newer = int(document["metadata"]["resourceVersion"]) > self._revision
        if is_newer and self._expected.get(target, version) != version:
            raise OutdatedError(version.label)
        return version


def basis_of(forecast: Forecast, versions: Versions, error: str) -> str:
    """Return the basis of an action's forecast. `versions` are those of its `Guard`."""
    written = [version for version in versions.values() if version is not None]
    effects = Counter(_effects(forecast, {version.label for version in written}))
    return _digest([sorted(effects.items()), sorted(written), bool(error)])


def basis_of_undo(plan: Undoing) -> str:
    """Return the basis of an undo's plan. The member itself refuses to revert a field that has changed since."""
    steps = [
        (step.object.kind, step.object.namespace, step.object.name, step.action, step.fields, bool(step.conflicts))
        for step in plan.steps
    ]
    return _digest([steps, plan.confirmation])


def _digest(facts: Any) -> str:
    return hashlib.sha256(json.dumps(facts, sort_keys=True).encode()).hexdigest()


def _effects(forecast: Forecast, written: set[str]) -> Iterator[tuple[str, ...]]:
    """Yield the effects that do not depend on statuses or on chance.

    How far a rollout gets depends on the status of its pods. The version of a written workload stands for its pods.
    """
    for thing in forecast.changed:
        for change in thing.changes:
            after = "" if thing.kind == "Service" else TIME_OR_UID.sub("", change.after)  # it may get a node port
            yield "changed", thing.namespace, _label(thing), change.path, change.before, after
    for thing in (*forecast.removed, *(move.old for move in forecast.moved)):
        if thing.workload not in written:
            yield "removed", thing.namespace, thing.workload or _label(thing)
    for thing in (*forecast.made, *(move.new for move in forecast.moved)):
        if thing.workload not in written:
            yield "created", thing.namespace, thing.workload or thing.kind
    for effect, things in (("refused", forecast.refused), ("pending", forecast.pending)):
        yield from {(effect, thing.namespace, thing.workload or thing.kind) for thing in things}
    for thing in forecast.endangered:
        if thing.kind != "Service":  # whether it keeps a ready pod depends on the pods' statuses
            yield "at risk", thing.namespace, thing.kind


def _label(thing: Forecast.Thing) -> str:
    return label_of(thing.api_version, thing.kind, thing.name)


def _version_of(document: Document) -> Version:
    metadata = document["metadata"]
    content = {field: value for field, value in document.items() if field not in ("metadata", "status")}
    content["labels"] = metadata.get("labels") or {}
    content["annotations"] = {
        key: TIME_OR_UID.sub("", value)  # some programs keep a heartbeat in an annotation
        for key, value in (metadata.get("annotations") or {}).items()
        if not key.startswith(STATUS_ANNOTATIONS)
    }
    return Version(
        label_of(document["apiVersion"], document["kind"], metadata["name"]), _digest([metadata["uid"], content])
    )


def _targets(request: Any) -> Iterator[Target]:
    """Yield the existing objects that a request may change."""
    if isinstance(request, pb.BatchRequest):
        for write in request.writes:
            yield from _targets(getattr(write, write.WhichOneof("write") or "create"))
    elif isinstance(request, pb.PatchRequest | pb.DeleteRequest):
        kind = f"{request.type.api_version}/{request.type.kind or request.type.resource}".removeprefix("/")
        yield Target(kind, request.namespace, request.name)
    elif isinstance(request, pb.ApplyRequest | pb.UpdateRequest):
        document = json.loads(request.object.json)
        metadata = document.get("metadata") or {}
        namespace = metadata.get("namespace") or request.namespace or request.object.namespace
        if name := metadata.get("name"):
            yield Target(f"{document['apiVersion']}/{document['kind']}", namespace, name)
