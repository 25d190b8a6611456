"""`Resource` describes a kind to the server, and `Registry` finds a resource by any of its names.

Each kind is one `Resource` in its API group's module (core, apps, …). It holds the kind's names, table columns, and
functions for defaulting, validation, create and update. The generic code (strategy, merge, tables, fields) works from
the `Resource`, so adding a kind means adding a value, and custom kinds can be added at run time.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Container, Iterable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, Final, Protocol

from steersman._kinds import find_kind
from steersman.document import Document
from steersman.errors import ApiError, bad_request
from steersman_common import foreign
from steersman_control.registry import codec, formats, managedfields, schemas, structure
from steersman_control.registry.completion import Completion, completion_of, zero_of
from steersman_control.registry.context import STRICT, WARN
from steersman_control.registry.documents import value_at
from steersman_control.registry.fielderrors import ErrorList
from steersman_control.registry.lifetime import Lifetime
from steersman_control.registry.metadata import Format
from steersman_control.registry.serialization import Serializer

ALL_VERBS: Final = ("create", "delete", "deletecollection", "get", "list", "patch", "update", "watch")
WRITABLE_METADATA: Final = ("labels", "annotations", "finalizers", "ownerReferences")


@dataclass(frozen=True, slots=True)
class Column:
    """A table's column; priority 0 is always shown, 1 only in wide output."""

    name: str
    type: str = "string"  # an OpenAPI type: "string", "integer", "date", …
    description: str = ""
    priority: int = 0
    format: str = ""  # "name" marks the column that names the object


def _no_change(_: Document) -> None:
    """Leave the document unchanged."""


def _no_update(_new: Document, _old: Document) -> None:
    """Copy nothing from the old object."""


def _no_record(_new: Document, _old: Document, _timestamp: str) -> None:
    """Record no transition time."""


def _all_valid(_: Document, __: ErrorList) -> None:
    """Accept every object that matches its schema."""


def _no_warnings(_document: Document, _old: Document | None) -> list[str]:
    return []


def _all_updates_valid(_new: Document, _old: Document, _problems: ErrorList) -> None:
    """Allow every field to change."""


def default_spec(document: Document) -> None:
    """The `default` of a kind whose spec may be omitted, and has no other defaults."""
    document.setdefault("spec", {})


def immutable(*paths: str) -> Callable[[Document, Document, ErrorList], None]:
    """Return a `validate_update` that refuses changes to the fields at these dotted paths."""

    def validate_update(new: Document, old: Document, errors: ErrorList) -> None:
        for path in paths:
            errors.immutable(path, value_at(new, path.split(".")), value_at(old, path.split(".")))

    return validate_update


@dataclass(frozen=True, slots=True)
class ScalePaths:
    """The paths of a document's replica counts, and of its label selector in string form."""

    spec: tuple[str, ...] = ("spec", "replicas")
    status: tuple[str, ...] = ("status", "replicas")
    selector: tuple[str, ...] | None = None


class Conversion(Protocol):
    """Converts documents between their stored form and one served version.

    A stored document may have another version, or an older schema of this version. Conversion is asynchronous because
    it may call a webhook. It may modify its input.
    """

    def is_stored_as_served(self, value: bytes) -> bool:
        """Whether stored bytes can be served without conversion."""
        ...

    async def from_storage(self, documents: list[Document]) -> list[Document]:
        """Convert stored documents to this version. Raises ApiError."""
        ...

    async def to_storage(self, document: Document) -> Document:
        """Convert a document of this version to the storage version. Raises ApiError."""
        ...


@dataclass(frozen=True, slots=True)
class SubresourceUpdate:
    """A subresource that updates part of an object.

    Attributes:
        prepare: returns the object to store, given the request's document, the old object and the time (RFC 3339). It
            may modify the request's document.
        validate: validates the result against the old object.
    """

    prepare: Callable[[Document, Document, str], Document]
    validate: Callable[[Document, Document, ErrorList], None] = _all_updates_valid


@dataclass(frozen=True, eq=False)
class Resource:
    """One kind at one version.

    Attributes:
        default: sets defaults in place. Used for create, update and patch.
        prepare_for_create: resets the fields that clients may not set, other than metadata and status. It may
            return warnings about what it changed.
        prepare_for_update: copies fields that an update may omit, or may not change, from the old object.
        record_change: sets transition times in the new object, given the old object and the time (RFC 3339).
        validate: validates a whole object. Its structure and metadata have already been checked.
        validate_update: validates the change from the old object.
        validate_unchanged: replaces all other validation if an update changes nothing.
        prepare_status: completes the status of a status update, given the old object and the time (RFC 3339).
        validate_status: validates a status update. It must not modify the documents.
        warn: returns warnings for a valid object that is created or updated. Also receives the old object, or None.
        subresource_updates: subresources that update part of the object, other than a plain `status`.
        columns, row: the table that `get` prints. `row` returns one cell per column, given the document and the time.
        selectable: the dotted paths that field selectors support besides metadata.name and metadata.namespace. Each
            maps to the value that is used when the field is absent.
        graceful: whether deletion has a grace period (pods).
        before_delete: adds a finalizer or condition to a document that is being deleted, given the time.
        hub, conversion: a kind with several versions stores only one, the hub. A request for another version is handled
            in that version, and converted when it reads or writes the store (`steersman_control.api.conversion`).
    """

    group: str
    version: str
    kind: str
    plural: str
    singular: str = ""  # empty: the kind in lower case
    short_names: tuple[str, ...] = ()
    namespaced: bool = True
    categories: tuple[str, ...] = ()
    verbs: tuple[str, ...] = ALL_VERBS
    subresources: tuple[str, ...] = ()
    name_format: Format = formats.dns_subdomain
    default: Callable[[Document], None] = _no_change
    prepare_for_create: Callable[[Document], list[str] | None] = _no_change
    prepare_for_update: Callable[[Document, Document], None] = _no_update
    record_change: Callable[[Document, Document, str], None] = _no_record
    validate: Callable[[Document, ErrorList], None] = _all_valid
    validate_update: Callable[[Document, Document, ErrorList], None] = _all_updates_valid
    validate_unchanged: Callable[[Document, Document, ErrorList], None] = _all_updates_valid
    prepare_status: Callable[[Document, Document, str], None] = _no_record
    validate_status: Callable[[Document, Document, ErrorList], None] = _all_updates_valid
    warn: Callable[[Document, Document | None], list[str]] = _no_warnings
    subresource_updates: Mapping[str, SubresourceUpdate] = field(default_factory=dict)
    initial_status: Callable[[Document], Document | None] = field(default=lambda _: None)
    columns: tuple[Column, ...] = ()
    row: Callable[[Document, Any], list[Any]] | None = None
    selectable: Mapping[str, str] = field(default_factory=dict)
    has_generation: bool = False  # whether metadata.generation starts at 1, and counts changes of the spec
    generation_metadata: tuple[str, ...] = ()  # metadata whose changes count too
    graceful: bool = False
    unconditional_update: bool = True  # whether an update may leave resourceVersion out
    create_on_update: bool = False  # whether updating a missing object creates it
    status_metadata: tuple[str, ...] = WRITABLE_METADATA  # metadata that a status update may change
    propagation: str | None = ""  # the default propagationPolicy; None: the kind has no dependents and ignores it
    definition: str = ""  # the schema definition's name; empty: look it up by kind
    openapi: Mapping[str, Any] | None = None  # the OpenAPI v3 schema, if Kubernetes publishes none
    hub: Resource | None = None  # the storage version, which also determines the store keys; None: this version
    conversion: Conversion | None = None  # None: stored bytes need no conversion
    status_is_data: bool = False  # whether status is written like any field: custom kinds without the subresource
    ratchets: bool = False  # whether `validate_update` validates the whole object, except for unchanged fields
    strategic: bool = True  # whether strategic merge patches are supported
    scale_paths: ScalePaths = field(default_factory=ScalePaths)
    before_delete: Callable[[Document, str], None] = field(default=lambda _document, _timestamp: None)
    deprecation: str = ""  # the warning for clients that request this version over REST, or write it
    virtual: bool = False  # whether the kind is served by `steersman_control.api.virtual` instead of being stored
    lifetime: Lifetime | None = None  # of a served custom kind's definition; None: the kind never changes
    primary_version: str = ""  # the apiVersion that stands in for a storage version that is not served

    def __post_init__(self) -> None:
        object.__setattr__(self, "singular", self.singular or self.kind.lower())

    # Derived values are cached, because every request reads them many times.

    @cached_property
    def api_version(self) -> str:
        """The apiVersion, such as "v1" or "apps/v1"."""
        return f"{self.group}/{self.version}" if self.group else self.version

    @cached_property
    def qualified(self) -> str:
        """The resource as messages name it: "pods", "deployments.apps"."""
        return f"{self.plural}.{self.group}" if self.group else self.plural

    @cached_property
    def has_status(self) -> bool:
        return "status" in self.subresources

    @cached_property
    def prefix(self) -> str:
        """The prefix of this kind's store keys."""
        stored = self.hub or self
        return f"/{stored.group or 'core'}/{stored.plural}/"

    @cached_property
    def duplicate_of(self) -> str:
        """The apiVersion through which these objects are counted, collected and backed up, or "" if it is this one."""
        primary = self.primary_version or (self.hub or self).api_version
        return "" if primary == self.api_version else primary

    @property
    def served_as_stored(self) -> bool:
        """Whether stored bytes never need conversion."""
        return self.conversion is None

    def key(self, namespace: str, name: str) -> str:
        """Return an object's store key."""
        return f"{self.prefix}{namespace}/{name}" if self.namespaced else f"{self.prefix}{name}"

    def namespace_prefix(self, namespace: str) -> str:
        """Return the prefix of this kind's store keys in a namespace, or in all namespaces if it is empty."""
        return f"{self.prefix}{namespace}/" if self.namespaced and namespace else self.prefix

    @cached_property
    def schema(self) -> schemas.Schema:
        published = schemas.published()
        return published.schema(self.definition or published.definition_of(self.group, self.version, self.kind))

    @cached_property
    def check(self) -> schemas.Check:
        """A check that accepts only documents that are already normalized."""
        return schemas.Check(self.schema)

    @cached_property
    def is_custom(self) -> bool:
        """Whether the kind is defined by an object (CustomResourceDefinition) and not built in."""
        return False

    @cached_property
    def shape(self) -> managedfields.Shape:
        """How the kind's documents divide into fields that can have different owners."""
        return managedfields.shape_of(self.schema, custom=self.is_custom)

    @cached_property
    def ownership(self) -> managedfields.Kind:
        """The kind's description for tracking managed fields, without conversion to other versions."""
        return managedfields.Kind(
            self.api_version,
            self.shape,
            resource=self.qualified,
            has_status=self.has_status,
            status_metadata=self.status_metadata,
            replicas_path=self.scale_paths.spec if "scale" in self.subresources else (),
        )

    def decode(self, data: bytes, mode: str = STRICT) -> tuple[Document, list[str]]:
        """Parse a body of this kind, normalize it, fill in defaults; return it with the warnings.

        Raises:
            ApiError: 400 or 413, as `codec.parse` and `normalize_and_default`; another kind's document is a 400.
        """
        document, messages = codec.parse(data, WARN if mode == STRICT else mode)
        body_type = codec.default_type(document, self.api_version, self.kind)
        if body_type != (self.api_version, self.kind):
            raise bad_request(
                f"the body is a {_format_kind(*body_type)}, but the request is for {_format_kind(self.api_version, self.kind)}"
            )
        return document, self.normalize_parsed(document, mode, messages)

    def normalize_parsed(self, document: Document, mode: str, messages: list[str]) -> list[str]:
        """Like `normalize_and_default`, but also report the parser's `messages`, so that one error lists every problem."""
        unknown = self.normalize_and_default(document, WARN if mode == STRICT else mode)
        messages = [*messages, *sorted(unknown)] if self.is_custom else [*unknown, *messages]
        if messages and mode == STRICT:
            raise bad_request(
                f'{self.kind} in version "{self.version}" cannot be handled as a {self.kind}: '
                f"strict decoding error: {', '.join(messages)}"
            )
        return messages

    def normalize_and_default(self, document: Document, mode: str = STRICT) -> list[str]:
        """Check the structure, prune, and fill in defaults, in place; return the warnings.

        Raises:
            ApiError: 400, naming the first field that has the wrong type, or (Strict) all unknown fields.
        """
        warnings = self.normalize(document, mode)
        metadata = document.setdefault("metadata", {})
        for name in ("labels", "annotations"):
            if name in metadata and not metadata[name]:
                del metadata[name]
        if metadata.get("resourceVersion") == "0":
            del metadata["resourceVersion"]  # "0" means unset
        self.default(document)
        if self.completion is not None:
            self.completion.complete(document, skip="status")  # a missing status must stay missing
        return warnings

    @cached_property
    def completion(self) -> Completion | None:
        """The fields to write into documents that omit them; None for custom kinds, which have none."""
        return None if self.is_custom else completion_of(self.schema)

    @cached_property
    def serializer(self) -> Serializer | None:
        """Converts stored objects to Kubernetes' JSON; None for custom kinds, which are sent as they are stored."""
        return None if self.is_custom else Serializer(self.api_version, self.kind, self.schema)

    def empty_status(self) -> Document:
        """Return the status of a new object: the zero value of its Go struct."""
        field = self.schema.fields.get("status")
        return {} if field is None or self.is_custom else zero_of(field.schema)

    def normalize(self, document: Document, mode: str = STRICT) -> list[str]:
        """Like `normalize_and_default`, but without setting defaults."""
        try:
            return structure.normalize(self.schema, self.check, document, mode)
        except structure.DecodingError as error:
            raise bad_request(
                f'{self.kind} in version "{self.version}" cannot be handled as a {self.kind}: {error}'
            ) from None

    def set_namespace(self, document: Document, namespace: str) -> None:
        """Default the document's namespace to the request's. Remove it for a cluster-scoped kind.

        Raises:
            ApiError: 400, the document and the request have different namespaces.
        """
        metadata = document["metadata"]
        if not self.namespaced:
            metadata.pop("namespace", None)
            return
        declared = metadata.setdefault("namespace", namespace) or namespace
        metadata["namespace"] = declared
        if namespace and declared != namespace:
            raise bad_request(
                f"the namespace of the provided object does not match the namespace sent on the request ({declared} is not "
                f"{namespace})"
            )


def _format_kind(api_version: Any, kind: Any) -> str:
    return f"{kind} ({api_version})"


def spec_of(document: Document) -> Document:
    """Return the desired state: everything except metadata and status."""
    return {key: value for key, value in document.items() if key not in ("metadata", "status", "apiVersion", "kind")}


class Registry:
    """The served kinds: the built-in kinds, and the custom kinds last passed to `set_custom`.

    Attributes:
        generation: increases whenever `resources` changes. Discovery and OpenAPI use it to invalidate their caches.
        by_prefix: the stored kinds, by the prefix of their store keys.
    """

    def __init__(self, resources: Iterable[Resource]) -> None:
        self._builtin: tuple[Resource, ...] = tuple(resources)
        self.generation = 0
        self._changed = asyncio.Event()
        self.resources: tuple[Resource, ...] = ()
        self._index(self._builtin)

    def copy(self, without: Container[str] = ()) -> Registry:
        """Return a registry of the same built-in kinds, for one member to add custom kinds to.

        `without` lists API versions to leave out.
        """
        return Registry(resource for resource in self._builtin if resource.api_version not in without)

    def set_custom(self, resources: Iterable[Resource]) -> None:
        """Replace the served custom kinds.

        If several kinds match a name, built-in kinds take precedence, then custom kinds in the given order. A custom
        kind cannot replace a built-in resource.
        """
        builtin_names = {(r.group, r.plural) for r in self._builtin}
        self._index((*self._builtin, *(r for r in resources if (r.group, r.plural) not in builtin_names)))
        self.generation += 1
        self._changed.set()
        self._changed = asyncio.Event()

    @property
    def changed(self) -> asyncio.Event:
        """An event that is set at the next change of `resources`. Each change uses a new event."""
        return self._changed

    def _index(self, resources: tuple[Resource, ...]) -> None:
        by_kind = {(r.api_version, r.kind): r for r in resources}
        by_name: dict[str, Resource] = {}
        for resource in resources:
            for name in (resource.plural, resource.singular, *resource.short_names, resource.kind.lower()):
                by_name.setdefault(name, resource)
        self.resources = resources
        self.by_prefix = {resource.prefix: resource for resource in reversed(resources) if not resource.virtual}
        self._by_kind, self._by_name = by_kind, by_name

    def resolve_key(self, key: str) -> tuple[Resource, str, str] | None:
        """Split a store key into resource, namespace and name. Return None if it is not an object's key."""
        prefix_end = key.find("/", key.find("/", 1) + 1)
        resource = self.by_prefix.get(key[: prefix_end + 1])
        if resource is None:
            return None
        namespace, _, name = key[prefix_end + 1 :].rpartition("/")
        return resource, namespace, name

    def find(self, *, api_version: str = "", kind: str = "", name: str = "") -> Resource:
        """Look up a resource by kind or by name ("pods", "pod", "po", "deployments.apps").

        Raises:
            ApiError: 404, the resource is not served; 400, neither a kind nor a name was given.
        """
        if not kind and not name:
            raise bad_request("specify a kind such as Pod, or a resource such as pods")
        if api_version and (exact_match := self._by_kind.get((api_version, kind))):
            return exact_match
        match = self._by_name.get((name or kind).lower())  # a fast path for a name without a group
        if match is None or api_version not in ("", match.api_version):
            # With an API version, as in a REST path, the name has no group.
            match = None if api_version and "." in name else find_kind(name, self.resources, api_version)
        if match is not None and (name or kind == match.kind):
            return match
        message = f'no matches for kind "{kind}"' if kind else f'the server doesn\'t have a resource type "{name}"'
        message += f' in version "{api_version}"' if api_version else ""
        for resource in self.resources:
            if kind and resource.api_version == api_version and resource.kind.lower() == kind.lower():
                message += f": did you mean {resource.kind}?"
        if kind and (finding := foreign.review_kind(api_version, kind)):
            message += f": {finding.message}"
        raise ApiError("NotFound", message, kind=kind or name)

    def current(self, resource: Resource) -> Resource:
        """Return a resource, or its successor if its definition has changed. Call this after waiting for the store.

        Raises:
            ApiError: 404, the resource is no longer served.
        """
        if resource.lifetime is None:
            return resource
        resource.lifetime.refresh()
        successor = self.find(api_version=resource.api_version, kind=resource.kind)
        if (successor.prefix, successor.namespaced) != (resource.prefix, resource.namespaced):
            raise ApiError("NotFound", f"the definition of {resource.qualified} was deleted", kind=resource.kind)
        return successor

    def decode(self, data: bytes, mode: str = STRICT) -> tuple[Resource, Document, list[str]]:
        """Like `Resource.decode`, but look up the resource from the body's apiVersion and kind."""
        document, messages = codec.parse(data, WARN if mode == STRICT else mode)
        api_version, kind = codec.type_of(document)
        resource = self.find(api_version=api_version, kind=kind)
        return resource, document, resource.normalize_parsed(document, mode, messages)
