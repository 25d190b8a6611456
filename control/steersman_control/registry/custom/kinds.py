"""Custom kinds: a served version of a CustomResourceDefinition as a `Resource`.

Metadata is normalized by Kubernetes' schema, and the rest by the version's own schema. Unknown fields are pruned or
rejected, defaults are set, and then values and CEL rules are validated. Building the kinds of an accepted CRD cannot fail.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import cache, cached_property
from typing import Any, Final

from steersman.document import Document
from steersman.errors import bad_request
from steersman_control.registry import formats, structure
from steersman_control.registry.context import IGNORE, STRICT
from steersman_control.registry.custom.columns import table_of
from steersman_control.registry.custom.conversion import Converter, CustomConversion, SchemaOf, fill_stored
from steersman_control.registry.custom.embedded import metadata_problem
from steersman_control.registry.custom.objects import ObjectValidator
from steersman_control.registry.custom.schema import StructuralSchema
from steersman_control.registry.documents import value_at
from steersman_control.registry.fielderrors import CAUSE_LIMIT, PATH_LIMIT
from steersman_control.registry.resources import Resource, ScalePaths
from steersman_control.registry.schemas import META, Check, Field, Schema, published

# The fields that every custom resource has, whatever its schema.
_ENVELOPE: Final = Schema(
    "object",
    "steersman.custom.Envelope",
    fields={
        "apiVersion": Field(Schema("string")),
        "kind": Field(Schema("string")),
        "metadata": Field(published().schema(META + "ObjectMeta")),
    },
)
_ENVELOPE_CHECK: Final = Check(_ENVELOPE)


@dataclass(frozen=True, eq=False)
class CustomKind(Resource):
    """A custom kind at one version."""

    tree: StructuralSchema = field(default_factory=lambda: StructuralSchema({}))

    @cached_property
    def is_custom(self) -> bool:
        return True

    @cached_property
    def schema(self) -> Schema:
        reversed_group = ".".join(reversed(self.group.split(".")))
        return self.tree.to_schema(f"{reversed_group}.{self.version}.{self.kind}")

    def normalize(self, document: Document, mode: str = STRICT) -> list[str]:
        """Check metadata's structure and prune, in place; return the warnings. Raises ApiError 400."""
        envelope: Document = {name: document[name] for name in ("apiVersion", "kind", "metadata") if name in document}
        try:
            warnings = structure.normalize(_ENVELOPE, _ENVELOPE_CHECK, envelope, mode)
        except structure.DecodingError as error:
            raise self._decoding_error(str(error)) from None
        document.update(envelope)
        dropped: list[str] = []
        self.tree.prune(document, "", dropped, root=True)
        if not dropped or mode == IGNORE:
            return warnings
        messages = [f'unknown field "{path[:PATH_LIMIT]}"' for path in dropped[:CAUSE_LIMIT]]
        if mode == STRICT:
            raise self._decoding_error(f"strict decoding error: {', '.join(messages)}")
        return warnings + messages

    def normalize_and_default(self, document: Document, mode: str = STRICT) -> list[str]:
        """As `normalize`, with defaults. Raises ApiError 400."""
        warnings = self.normalize(document, mode)
        self._default(document)
        return warnings

    def _default(self, document: Document) -> None:
        metadata = document.get("metadata")
        metadata = document["metadata"] = metadata if isinstance(metadata, dict) else {}
        for name in ("labels", "annotations"):
            if name in metadata and not metadata[name]:
                del metadata[name]
        # A terminating object's finalizers must remain removable.
        if "deletionTimestamp" in metadata and "uid" in metadata:
            fill_stored(self.tree, document)
        else:
            self.tree.fill(document)

    def default_patched(self, document: Document) -> list[str]:
        """Set the defaults in an object that a webhook has patched, without pruning it. Raises ApiError 413.

        As in Kubernetes, a malformed field of the metadata is dropped. Returns a warning for each such field.
        """
        metadata, warnings = document["metadata"], []
        for name in list(metadata):
            if problem := metadata_problem({name: metadata[name]}):
                del metadata[name]
                warnings.append(f"metadata.{name} was dropped, because a webhook set a malformed value: {problem}")
        structure.normalize(_ENVELOPE, _ENVELOPE_CHECK, {"metadata": metadata}, IGNORE)
        self._default(document)
        return warnings

    def normalize_parsed(self, document: Document, mode: str, messages: list[str]) -> list[str]:
        """As `Resource.normalize_parsed`; writing a deprecated version adds a warning."""
        warnings = super().normalize_parsed(document, mode, messages)
        return [self.deprecation, *warnings] if self.deprecation and mode != IGNORE else warnings

    def _decoding_error(self, reason: str) -> Exception:
        return bad_request(f'{self.kind} in version "{self.version}" cannot be handled as a {self.kind}: {reason}')


def kinds_of(crd: Mapping[str, Any], convert: Converter | None = None) -> list[CustomKind]:
    """Return the kinds that an accepted definition serves, the preferred version first."""
    spec, names = crd["spec"], (crd.get("status") or {}).get("acceptedNames") or crd["spec"]["names"]
    storage = next(version for version in spec["versions"] if version["storage"])
    versions = {f"{spec['group']}/{version['name']}": version for version in spec["versions"]}

    @cache
    def schema_of(api_version: str) -> StructuralSchema:
        return StructuralSchema.of(value_at(versions, (api_version, "schema", "openAPIV3Schema")) or {})

    hub = _kind(spec, names, storage, None, schema_of, convert)
    kinds = [
        hub if version is storage else _kind(spec, names, version, hub, schema_of, convert)
        for version in spec["versions"]
        if version["served"]
    ]
    kinds.sort(key=lambda kind: version_order(kind.version))
    if storage["served"]:
        return kinds
    return [replace(kind, primary_version=kinds[0].api_version) for kind in kinds]


def version_order(version: str) -> tuple[Any, ...]:
    """Return a sort key for Kubernetes' version priority: v2, v1, v1beta1, v1alpha1, then other names."""
    match = re.fullmatch(r"v(\d+)(?:(alpha|beta)(\d+))?", version)
    if match is None:
        return (1, version)
    stage = {None: 0, "beta": 1, "alpha": 2}[match[2]]
    return (0, stage, -int(match[1]), -int(match[3] or 0))


def _kind(
    spec: Mapping[str, Any],
    names: Mapping[str, Any],
    version: Mapping[str, Any],
    hub: CustomKind | None,
    schema_of: SchemaOf,
    convert: Converter | None,
) -> CustomKind:
    """Build the kind for one version of a CRD. `hub` is the storage version's kind, or None for that version itself."""
    api_version = f"{spec['group']}/{version['name']}"
    tree = schema_of(api_version)
    subresources = version.get("subresources") or {}
    scale_paths = _scale_paths(subresources["scale"]) if subresources.get("scale") is not None else None
    columns, row = table_of(version)
    validator = ObjectValidator(tree, scale_paths)
    return CustomKind(
        group=spec["group"],
        version=version["name"],
        kind=names["kind"],
        plural=names["plural"],
        singular=names.get("singular", ""),
        short_names=tuple(names.get("shortNames") or ()),
        categories=tuple(names.get("categories") or ()),
        namespaced=spec["scope"] == "Namespaced",
        subresources=tuple(name for name in ("status", "scale") if name in subresources),
        name_format=formats.dns_subdomain,
        validate=validator.create,
        validate_update=validator.update,
        validate_unchanged=validator.unchanged,
        validate_status=validator.update_status,
        columns=columns,
        row=row,
        selectable={field["jsonPath"].removeprefix("."): "" for field in version.get("selectableFields") or ()},
        initial_status=lambda _: tree.default_of("status"),
        has_generation=True,
        unconditional_update=False,
        status_metadata=(),
        hub=hub,
        conversion=CustomConversion(api_version, api_version if hub is None else hub.api_version, schema_of, convert),
        status_is_data="status" not in subresources,
        ratchets=True,
        strategic=False,
        scale_paths=scale_paths or ScalePaths(),
        deprecation=_deprecation(spec, names, version),
        openapi=tree.raw,
        tree=tree,
    )


def _scale_paths(scale: Mapping[str, Any]) -> ScalePaths:
    return ScalePaths(
        tuple(scale["specReplicasPath"].split(".")[1:]),
        tuple(scale["statusReplicasPath"].split(".")[1:]),
        tuple(scale["labelSelectorPath"].split(".")[1:]) if scale.get("labelSelectorPath") else None,
    )


def _deprecation(spec: Mapping[str, Any], names: Mapping[str, Any], version: Mapping[str, Any]) -> str:
    if not version.get("deprecated"):
        return ""
    message = version.get("deprecationWarning")
    return str(message) if message else f"{spec['group']}/{version['name']} {names['kind']} is deprecated"
