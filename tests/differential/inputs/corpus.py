"""The manifests that sequences start from, grouped by kind, with Kubernetes' schemas."""

from __future__ import annotations

import gzip
import json
import re
from collections import defaultdict
from dataclasses import dataclass
from functools import cache
from pathlib import Path

import yaml

from tests.differential.engine.client import Cluster
from tests.differential.engine.documents import FieldPath, Json, edited, removal, walk
from tests.differential.inputs.schemas import resolve_references

OWN_MANIFESTS = Path(__file__).with_name("manifests")
# These kinds name other hosts, act on the whole cluster, or have their own area.
EXCLUDED_KINDS = re.compile(
    r"Webhook|APIService|Admission|^(Node|Namespace|CustomResourceDefinition|StorageVersionMigration)$"
)
DEFINITION_BYTES = range(1000, 100_000)  # smaller ones have no schema, and larger ones slow Kubernetes down
MAX_MANIFEST_BYTES = 5000
MAX_VALUE_BYTES = 500


@dataclass(frozen=True)
class Kind:
    collection: str
    schema: Json
    subresources: frozenset[str]
    examples: list[Json]
    is_custom: bool


class Corpus:
    """Our own manifests, and those of an optional file.

    The file is gzipped JSON: {"objects": [[origin, manifest], …], "definitions": {name: [origin, definition], …}}.
    """

    def __init__(self, file: Path | None = None) -> None:
        manifests = []
        for path in sorted(OWN_MANIFESTS.glob("*.yaml")):
            manifests += json.loads(json.dumps(list(yaml.safe_load_all(path.read_text()))))  # without shared anchors
        definitions = [manifest for manifest in manifests if manifest["kind"] == "CustomResourceDefinition"]
        if file is not None:
            content = json.loads(gzip.decompress(file.read_bytes()))
            manifests += [manifest for _, manifest in content["objects"]]
            definitions += [definition for _, definition in content["definitions"].values()]
        self.manifests = [manifest for manifest in manifests if not EXCLUDED_KINDS.search(manifest["kind"])]
        self.definitions = _usable_definitions(definitions, self.manifests)
        self.kinds: list[Kind] = []
        self._values = _values_by_place(self.manifests)

    def values_at(self, path: FieldPath) -> list[Json]:
        """Return the values that the manifests have in similar places."""
        return self._values.get(_place(path), [])

    def discover(self, kubernetes: Cluster, steersman: Cluster) -> None:
        """Find the kinds that both clusters serve."""
        examples = defaultdict(list)
        for manifest in self.manifests:
            if len(json.dumps(manifest)) < MAX_MANIFEST_BYTES:
                examples[manifest["apiVersion"], manifest["kind"]].append(manifest)

        @cache
        def served(base: str) -> tuple[list[Json], Json]:
            discovery = kubernetes.get(base)
            if not discovery.ok or not steersman.get(base).ok:
                return [], {}
            return discovery.body["resources"], kubernetes.get(f"/openapi/v3{base}").body["components"]["schemas"]

        custom_groups = {definition["spec"]["group"] for definition in self.definitions}
        for (version, kind), manifests in sorted(examples.items()):
            base = f"/apis/{version}" if "/" in version else "/api/v1"
            resources, schemas = served(base)
            for resource in resources:
                if resource["kind"] != kind or "/" in resource["name"]:
                    continue
                scope = "/namespaces/$NS" if resource["namespaced"] else ""
                collection = f"{base}{scope}/{resource['name']}"
                subresources = _subresources(resources, resource["name"])
                is_custom = version.split("/")[0] in custom_groups
                self.kinds.append(Kind(collection, _schema_of(kind, schemas), subresources, manifests, is_custom))


def _usable_definitions(definitions: list[Json], manifests: list[Json]) -> list[Json]:
    """Return the definitions that have manifests, without their conversion webhooks."""
    used = {(manifest["apiVersion"].split("/")[0], manifest["kind"]) for manifest in manifests}
    usable = []
    for definition in definitions:
        spec = definition["spec"]
        if (spec["group"], spec["names"]["kind"]) in used and len(json.dumps(definition)) in DEFINITION_BYTES:
            usable.append(edited(definition, removal(["spec", "conversion"])))
    return usable


def _values_by_place(manifests: list[Json]) -> dict[tuple[str, str], list[Json]]:
    values: dict[tuple[str, str], dict[str, Json]] = defaultdict(dict)
    for manifest in manifests:
        for path, value in walk(manifest):
            if value and len(text := json.dumps(value)) < MAX_VALUE_BYTES:
                values[_place(path)][text] = value
    return {place: list(by_text.values()) for place, by_text in values.items()}


def _place(path: FieldPath) -> tuple[str, str]:
    """Return the name of the enclosing field, and the last key or "[]"."""
    parent = next((key for key in reversed(path[:-1]) if isinstance(key, str)), "")
    return parent, path[-1] if isinstance(path[-1], str) else "[]"


def _subresources(resources: list[Json], plural: str) -> frozenset[str]:
    names = (resource["name"].partition("/") for resource in resources)
    return frozenset(subresource for parent, _, subresource in names if parent == plural and subresource)


def _schema_of(kind: str, schemas: Json) -> Json:
    for schema in schemas.values():
        if [entry["kind"] for entry in schema.get("x-kubernetes-group-version-kind", ())] == [kind]:
            return resolve_references(schema, schemas)
    raise LookupError(f"Kubernetes' OpenAPI document has no schema for {kind}")
