"""The subject of a sequence: one manifest of the corpus, prepared so that few controllers react to it."""

from __future__ import annotations

import json
from collections.abc import Generator
from dataclasses import dataclass
from random import Random

from tests.differential.engine.client import Response
from tests.differential.engine.documents import Json, edited, removal, setting, walk
from tests.differential.engine.observations import ALLOCATED_FIELDS
from tests.differential.engine.steps import Step
from tests.differential.inputs.corpus import Corpus, Kind
from tests.differential.inputs.editor import Editor

CUSTOM_SHARE = 0.25
_WITH_UNCONTESTED_STATUS = ("Pod", "Job", "PersistentVolumeClaim", "Service")
# Kubernetes compares parts of these kinds as bytes, and sorts their keys in every patch.
_WITH_RAW_JSON = ("ControllerRevision", "DeviceClass", "ResourceClaim", "ResourceClaimTemplate")
_IGNORED_BY_CONTROLLERS = {
    "Pod": {"schedulerName": "nobody"},
    "Job": {"managedBy": "example.test/nobody"},
    "CronJob": {"suspend": True},
}
_SET_BY_SERVERS = ALLOCATED_FIELDS | {
    "managedFields",
    "resourceVersion",
    "creationTimestamp",
    "generation",
    "namespace",
}


@dataclass
class Subject:
    kind: Kind
    manifest: Json
    editor: Editor

    @property
    def path(self) -> str:
        return f"{self.kind.collection}/$ID"

    @property
    def has_writable_status(self) -> bool:
        is_uncontested = self.kind.is_custom or self.manifest["kind"] in _WITH_UNCONTESTED_STATUS
        return is_uncontested and "status" in self.kind.subresources

    def partial_manifest(self, fields: Json) -> Json:
        type_meta = {key: self.manifest[key] for key in ("apiVersion", "kind")}
        return edited(fields | type_meta, setting(["metadata", "name"], "$ID"))

    def random_status(self) -> Json:
        """Return a document that has only a status."""
        document: Json = {"status": {}}
        for _ in range(self.editor.rng.randint(1, 3)):
            document = edited(document, self.editor.edit_status(document))
        return document

    def create(self) -> Generator[Step, Response, Json]:
        """Create the object, and return it as `live_object` does, or None if it is refused."""
        response = yield Step("create", self.kind.collection, self.manifest)
        return live_object(response) if response.ok else None


def choose_subject(rng: Random, corpus: Corpus, odd: bool, *, namespaced: bool = False) -> Subject:
    is_custom = rng.random() < CUSTOM_SHARE
    kinds = [kind for kind in corpus.kinds if kind.is_custom == is_custom]
    if namespaced:
        kinds = [kind for kind in kinds if "$NS" in kind.collection]
    (kind,) = rng.choices(kinds, [len(kind.examples) ** 0.5 for kind in kinds])
    manifest = _portable(rng.choice(kind.examples))
    if manifest["kind"] in _WITH_RAW_JSON:
        manifest = json.loads(json.dumps(manifest, sort_keys=True))
    spec = manifest.get("spec")
    if not is_custom and isinstance(spec, dict):
        spec |= _IGNORED_BY_CONTROLLERS.get(manifest["kind"], {})
        if "replicas" in spec:
            spec["replicas"] = 1
    return Subject(kind, manifest, Editor(rng, corpus, kind.schema, odd))


def _portable(manifest: Json) -> Json:
    """Remove what ties a manifest to one cluster, or would affect other sequences."""
    metadata = {"name": "$ID"}
    for key in ("labels", "annotations"):
        values = manifest.get("metadata", {}).get(key)
        if values and "is-default" not in str(values):
            metadata[key] = values
    edits = [removal(["status"]), removal(["spec", "serviceAccountName"])]
    for path, value in walk(manifest):
        if path[-1] in (*ALLOCATED_FIELDS, "globalDefault", "nodeName") and value != "None":
            edits.append(removal(path))
    return edited(manifest, *edits, setting(["metadata"], metadata))


def live_object(response: Response) -> Json:
    """Return the stored object without the values that only one of the clusters has."""
    edits = [removal(["status"])]
    for path, value in walk(response.body):
        is_token_volume = isinstance(value, dict) and "kube-api-access" in str(value.get("name"))
        if path[-1] in _SET_BY_SERVERS or is_token_volume:
            edits.append(removal(path))
    text = json.dumps(edited(response.body, *reversed(edits)), sort_keys=True)
    return json.loads(text.replace(response.body["metadata"]["name"], "$ID"))
