"""Writes a project's objects, and remembers them as they are in the cluster.

A field of the spec that Compose sets is replaced as a whole, so nothing of an earlier pod template survives. Labels,
annotations and other fields of the spec that someone else has added stay, such as the login of an Ingress.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable, Collection, Mapping
from typing import Final

from steersman._client.conflicts import retry_on_conflict
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.transport import DEFAULT_TIMEOUT_S
from steersman_cli.compose.conversion._claims import PROJECT, project_of
from steersman_cli.compose.releases import _ownership, _publication, _states
from steersman_cli.compose.releases._pinning import SALT_KEY, key_of
from steersman_cli.compose.releases._removal import FILES, INGRESSES, PARTS, VOLUMES
from steersman_common.changes import LAST_APPLIED
from steersman_common.notfound import ignoring
from steersman_common.pods.composereleases import RELEASE

Key = tuple[str, str]  # kind and name

PART_KINDS: Final = ("Ingress", "Service", "NetworkPolicy")  # in the order in which they are deleted
FILE_KINDS: Final = ("ConfigMap", "Secret")
# What the cluster adds to a pod template. A default that is missing here only costs a request.
_POD_DEFAULTS: Final = {
    "defaultMode": 0o644,
    "dnsPolicy": "ClusterFirst",
    "failureThreshold": 3,
    "periodSeconds": 10,
    "resources": {},
    "restartPolicy": "Always",
    "schedulerName": "default-scheduler",
    "securityContext": {},
    "successThreshold": 1,
    "terminationMessagePath": "/dev/termination-log",
    "terminationMessagePolicy": "File",
    "timeoutSeconds": 1,
}


class Objects:
    """The objects that Compose projects have in one namespace. The workloads among them may be out of date."""

    def __init__(self, client: AsyncClient, project: str, namespace: str, say: Callable[[str], None]) -> None:
        self.live: dict[Key, Document] = {}
        self._client = client
        self._project = project
        self._namespace = namespace
        self._say = say

    async def load(self) -> None:
        async def read(kind: str, labels: str) -> None:
            with ignoring(*(["Forbidden"] if kind == INGRESSES else [])):  # earlier versions needed no such permission
                for document in (await self._client.list(kind, self._namespace, labels=labels)).items:
                    self.live[key_of(document)] = document

        await asyncio.gather(
            *(read(kind, f"{PROJECT},!{RELEASE}") for kind in (*PARTS, *FILES, VOLUMES)),
            *(read(kind, f"{PROJECT},{PROJECT}!={self._project}") for kind in _states.WORKLOADS),
        )

    def own(self, kinds: Collection[str], only: Callable[[Document], bool] | None = None) -> list[Document]:
        """Return the objects that `up` has made for this project, in the order of `kinds`.

        `only` selects before the proof of ownership, which parses each object's applied manifest.
        """
        documents = [document for kind in kinds for (found, _), document in self.live.items() if found == kind]
        return [
            each for each in filter(only, documents) if project_of(each) == self._project and _ownership.is_own(each)
        ]

    def applied(self, manifest: Document) -> Document | None:
        """Return what this project last wrote to the object with a manifest's name."""
        live = self.live.get(key_of(manifest))
        if live is None or project_of(live) != self._project or not _ownership.is_own(live):
            return None
        return _ownership.applied(live)

    async def put(self, manifest: Document) -> None:
        """Create or replace a Service, NetworkPolicy or Ingress."""
        key = key_of(manifest)
        self.live[key] = await self.write(manifest, self.live.get(key))

    async def write(
        self, manifest: Document, live: Document | None, annotations: Mapping[str, str] | None = None
    ) -> Document:
        """Create an object or replace `live`, and return it as stored. The `annotations` outlive the manifest."""
        kind, name = f"{manifest['apiVersion']}/{manifest['kind']}", manifest["metadata"]["name"]
        recorded = {**(annotations or {}), LAST_APPLIED: json.dumps(manifest, separators=(",", ":"))}

        async def replace(old: Document | None = None) -> Document:
            old = old or await self._client.get(kind, name, self._namespace)
            return await self._client.update(_replaced(old, manifest, recorded))

        if live is not None and _is_applied(live, manifest, annotations or {}):
            return live
        with ignoring("AlreadyExists", "Conflict"):
            if live is not None:
                return await replace(live)
            return await self._client.create(_replaced(None, manifest, recorded), namespace=self._namespace)
        return await retry_on_conflict(replace, DEFAULT_TIMEOUT_S)

    async def add_file(self, manifest: Document) -> None:
        """Create a ConfigMap or a Secret. Its name stands for its content, so an existing one stays as it is."""
        if key_of(manifest) in self.live:
            return
        # Serves 0.9.0: its `steer` knows its files by the keys in this annotation. The values would exceed its limit.
        # Its `restart` applies each file again, and would fail after the stop if that removed `immutable` or the salt.
        outline = {field: value for field, value in manifest.items() if field != "immutable"}
        for field in manifest.keys() & {"data", "binaryData"}:
            outline[field] = {key: "" for key in manifest[field] if key != SALT_KEY}
        metadata = manifest["metadata"]
        annotations = metadata.get("annotations", {}) | {LAST_APPLIED: json.dumps(outline)}
        document = manifest | {"metadata": metadata | {"annotations": annotations}}
        with ignoring("AlreadyExists"):
            self.live[key_of(manifest)] = await self._client.create(document, namespace=self._namespace)

    async def add_claim(self, manifest: Document) -> None:
        """Create a claim, or merge a change into it. The cluster owns much of a claim's spec."""
        live = self.live.get(key_of(manifest))
        if live is None or not _is_applied(live, manifest, {}):
            await self._client.apply([manifest], namespace=self._namespace, check=True)

    async def delete(self, document: Document) -> None:
        kind, name = key_of(document)
        try:
            await self._client.delete(f"{document['apiVersion']}/{kind}", name, self._namespace)
        except ApiError as error:
            if error.reason != "NotFound":
                raise
        self.live.pop((kind, name), None)
        if kind == "Ingress":
            self._say(f"{_publication.url_of(document)} is no longer public")


def _replaced(live: Document | None, manifest: Document, annotations: Mapping[str, str]) -> Document:
    """Return an object with the manifest's fields in place of those that the previous manifest has set."""
    live = live or {"metadata": {}}
    previous = _ownership.applied(live)

    def merged(old: Document, earlier: Document, new: Document, field: str) -> Document:
        foreign = {key: value for key, value in old.get(field, {}).items() if key not in (earlier.get(field) or {})}
        return foreign | dict(new.get(field, {}))

    sides = (live["metadata"], previous.get("metadata") or {}, manifest["metadata"])
    metadata = live["metadata"] | manifest["metadata"]
    metadata |= {"labels": merged(*sides, "labels"), "annotations": merged(*sides, "annotations") | dict(annotations)}
    metadata.pop("managedFields", None)
    spec = merged(live, previous, manifest, "spec")
    return manifest | {"metadata": metadata, "spec": spec}


def _is_applied(live: Document, manifest: Document, annotations: Mapping[str, str]) -> bool:
    """Whether a write is certain to change nothing. In doubt, the cluster decides."""
    previous = _ownership.applied(live)
    is_same = previous == manifest or (_contains(manifest, previous) and _contains(previous, manifest))
    if not (is_same and _contains(live, manifest)):
        return False
    has_annotations = _contains(live["metadata"].get("annotations"), dict(annotations))
    return has_annotations and _adds_only_defaults(live["spec"].get("template"), manifest["spec"].get("template"))


def _adds_only_defaults(live: object, manifest: object) -> bool:
    """Whether nobody has added anything to a part of a manifest. `live` contains that part."""
    if isinstance(live, dict) and isinstance(manifest, dict):
        added = (key for key in live.keys() - manifest.keys() if live[key] != _POD_DEFAULTS.get(key))
        return not any(added) and all(_adds_only_defaults(live.get(key), value) for key, value in manifest.items())
    if isinstance(live, list) and isinstance(manifest, list):
        return all(map(_adds_only_defaults, live, manifest))
    return True


def _contains(live: object, manifest: object) -> bool:
    """Whether a stored value has all that a manifest says. The cluster adds defaults, and drops empty fields."""
    if isinstance(manifest, dict):
        fields = live or {}
        return isinstance(fields, dict) and all(_contains(fields.get(key), value) for key, value in manifest.items())
    if isinstance(manifest, list):
        items = live or []
        return isinstance(items, list) and len(items) == len(manifest) and all(map(_contains, items, manifest))
    return live == manifest
