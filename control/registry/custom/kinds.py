"""Custom kinds: a served version of a CustomResourceDefinition as a `Resource`.

Metadata is normalized by Kubernetes' schema, and the rest by the version's own schema. Unknown fields are pruned or
rejected, defaults are set, and then values and CEL rules are validated. Building the kinds of an accepted CRD cannot fail.

Stored objects are pruned and defaulted again when they are read, because the schema may have changed. If that changes
nothing, the stored bytes are served directly. Such bytes are cached, so that they are checked only once.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from functools import cache, cached_property
from typing import Any, Final

from control.registry import codec, formats, structure
from control.registry.context import IGNORE, STRICT
from control.registry.custom.columns import table_of
from control.registry.custom.keywords import NO_FIELD
from control.registry.custom.rules import compile_rules
from control.registry.custom.schema import StructuralSchema
from control.registry.custom.values import validate
from control.registry.fielderrors import CAUSE_LIMIT, PATH_LIMIT, ErrorList
from control.registry.resources import Resource, ScalePaths
from control.registry.schemas import META, Check, Field, Schema, published
from steersman.document import Document
from steersman.errors import ApiError, bad_request

NORMALIZED_CACHE_SIZE: Final = 20_000  # stored values known to be normalized; sized for frequently listed objects
# After any of these errors, values may not have the types that the CEL rules expect, so the rules are skipped.
BLOCKING_ERROR_TYPES: Final = frozenset(
    f"FieldValue{reason}" for reason in ("NotSupported", "Required", "TooLong", "TooMany", "TypeInvalid")
)
RULES_SKIPPED_MESSAGE: Final = (
    "some validation rules were not checked because the object was invalid; correct the existing errors to complete "
    "validation"
)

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

Converter = Callable[[list[Document], str], Awaitable[list[Document]]]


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
        metadata = document.get("metadata")
        metadata = document["metadata"] = metadata if isinstance(metadata, dict) else {}
        for name in ("labels", "annotations"):
            if name in metadata and not metadata[name]:
                del metadata[name]
        # A terminating object's finalizers must remain removable.
        if "deletionTimestamp" in metadata and "uid" in metadata:
            _fill_stored(self.tree, document)
        else:
            self.tree.fill(document)
        return warnings

    def normalize_parsed(self, document: Document, mode: str, messages: list[str]) -> list[str]:
        """As `Resource.normalize_parsed`; writing a deprecated version adds a warning."""
        warnings = super().normalize_parsed(document, mode, messages)
        return [self.deprecation, *warnings] if self.deprecation and mode != IGNORE else warnings

    def _decoding_error(self, reason: str) -> Exception:
        return bad_request(f'{self.kind} in version "{self.version}" cannot be handled as a {self.kind}: {reason}')


class CustomConversion:
    """Converts a custom resource between its stored form and one served version."""

    def __init__(self, kind: Callable[[], CustomKind], stored_version: str, convert: Converter | None) -> None:
        """`convert` calls the conversion webhook. If it is None, conversion changes only the apiVersion."""
        self._kind = kind
        self._stored_version = stored_version
        self._convert = convert
        self._normalized_values: set[bytes] = set()

    def is_stored_as_served(self, value: bytes) -> bool:
        """Whether stored bytes have this version, and need no pruning or defaulting."""
        if value in self._normalized_values:
            return True
        kind, document = self._kind(), codec.decode_stored(value)
        if document.get("apiVersion") != kind.api_version:
            return False
        if kind.tree.prune(document, "", [], root=True) or _fill_stored(kind.tree, document):
            return False
        if len(self._normalized_values) >= NORMALIZED_CACHE_SIZE:
            self._normalized_values.clear()
        self._normalized_values.add(value)
        return True

    async def from_storage(self, documents: list[Document]) -> list[Document]:
        """Convert stored documents to this version, then prune and default them. Raises ApiError."""
        kind = self._kind()
        served = await self._to_version(documents, kind.api_version)
        for document in served:
            kind.tree.prune(document, "", [], root=True)
            _fill_stored(kind.tree, document)
        return served

    async def to_storage(self, document: Document) -> Document:
        """Convert a document of this version to the storage version. Raises ApiError."""
        (stored,) = await self._to_version([document], self._stored_version)
        return stored

    async def _to_version(self, documents: list[Document], api_version: str) -> list[Document]:
        if self._convert is None:
            for document in documents:
                document["apiVersion"] = api_version
            return documents
        to_convert = [index for index, document in enumerate(documents) if document.get("apiVersion") != api_version]
        if to_convert:
            converted = await self._convert([documents[index] for index in to_convert], api_version)
            for index, document in zip(to_convert, converted, strict=True):
                documents[index] = document
        return documents


def _fill_stored(tree: StructuralSchema, document: Document) -> bool:
    """Fill in defaults. An object that a later schema's defaults would make too large is served without them."""
    try:
        return tree.fill(document)
    except ApiError:
        return False


def kinds_of(crd: Mapping[str, Any], convert: Converter | None = None) -> list[CustomKind]:
    """Return the kinds that an accepted definition serves, the preferred version first."""
    spec, names = crd["spec"], (crd.get("status") or {}).get("acceptedNames") or crd["spec"]["names"]
    storage = next(version for version in spec["versions"] if version["storage"])
    hub = _kind(spec, names, storage, None, convert)
    kinds = [
        hub if version is storage else _kind(spec, names, version, hub, convert)
        for version in spec["versions"]
        if version["served"]
    ]
    return sorted(kinds, key=lambda kind: version_order(kind.version))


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
    convert: Converter | None,
) -> CustomKind:
    """Build the kind for one version of a CRD. `hub` is the storage version's kind, or None for that version itself."""
    tree = StructuralSchema.of((version.get("schema") or {}).get("openAPIV3Schema") or {})
    subresources = version.get("subresources") or {}
    has_status, scale = "status" in subresources, subresources.get("scale")
    columns, row = table_of(version)
    check = _validator(tree)
    storage_version = next(v["name"] for v in spec["versions"] if v["storage"])
    kind_ref: list[CustomKind] = []  # filled below, because the kind and its conversion refer to each other
    conversion = CustomConversion(lambda: kind_ref[0], f"{spec['group']}/{storage_version}", convert)
    kind = CustomKind(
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
        validate=lambda document, errors: check(document, None, errors),
        validate_update=check,
        validate_status=check,
        columns=columns,
        row=row,
        selectable={field["jsonPath"].removeprefix("."): "" for field in version.get("selectableFields") or ()},
        initial_status=lambda _: tree.default_of("status"),
        has_generation=True,
        unconditional_update=False,
        status_metadata=(),
        hub=hub,
        conversion=conversion,
        status_is_data=not has_status,
        ratchets=True,
        strategic=False,
        scale_paths=ScalePaths()
        if scale is None
        else ScalePaths(
            tuple(scale["specReplicasPath"].split(".")[1:]),
            tuple(scale["statusReplicasPath"].split(".")[1:]),
            tuple(scale["labelSelectorPath"].split(".")[1:]) if scale.get("labelSelectorPath") else None,
        ),
        deprecation=_deprecation(spec, names, version),
        openapi=tree.raw,
        tree=tree,
    )
    kind_ref.append(kind)
    return kind


def _deprecation(spec: Mapping[str, Any], names: Mapping[str, Any], version: Mapping[str, Any]) -> str:
    if not version.get("deprecated"):
        return ""
    message = version.get("deprecationWarning")
    return str(message) if message else f"{spec['group']}/{version['name']} {names['kind']} is deprecated"


def _validator(tree: StructuralSchema) -> Callable[[Document, Document | None, ErrorList], None]:
    compiled = cache(lambda: compile_rules(tree, "", ErrorList()))  # at the first write: most versions never get one

    def check(document: Document, old: Document | None, errors: ErrorList) -> None:
        old_argument = () if old is None else (old,)
        validate(tree, document, "", errors, *old_argument)
        if (rules := compiled()) is None:
            return
        if any(cause.reason in BLOCKING_ERROR_TYPES for cause in errors.causes):
            errors.invalid(NO_FIELD, None, RULES_SKIPPED_MESSAGE)
        else:
            rules.check(document, errors, *old_argument)

    return check
