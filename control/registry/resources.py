"""`Resource` describes a kind to the server, and `Registry` finds a resource by any of its names.

A kind is declared in its API group's module (core, apps, …) as one `Resource` value: its names, and the few functions
that are its
own: defaults, validation, what create and update reset, table columns. The machinery (strategy, merge, tables, fields)
reads only this value, so a further kind is a further value, and custom kinds can be made at run time.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from typing import Any, Final, Protocol

import jsonschema_rs

from control.registry import codec, formats, managedfields, schemas, structure
from control.registry.completion import Completion, completion_of, zero_of
from control.registry.context import STRICT, WARN
from control.registry.fielderrors import ErrorList
from control.registry.metadata import Format
from control.registry.serialization import Serializer
from steersman.errors import ApiError, bad_request

Document = dict[str, Any]

ALL_VERBS: Final = ("create", "delete", "deletecollection", "get", "list", "patch", "update", "watch")


@dataclass(frozen=True, slots=True)
class Column:
    """A table's column; priority 0 is always shown, 1 only in wide output."""

    name: str
    type: str = "string"  # "string", "integer", "date", …: OpenAPI's
    description: str = ""
    priority: int = 0
    format: str = ""  # "name" marks the column that names the object


def _no_change(_: Document) -> None:
    """Kinds without defaults, or nothing to reset."""


def _no_update(_new: Document, _old: Document) -> None:
    """Kinds that carry nothing over."""


def _no_record(_new: Document, _old: Document, _timestamp: str) -> None:
    """Kinds that record no time of a change."""


def _all_valid(_: Document, __: ErrorList) -> None:
    """Kinds whose schema says it all."""


def _no_warnings(_document: Document, _old: Document | None) -> list[str]:
    """Kinds without warnings."""
    return []


def _all_updates_valid(_new: Document, _old: Document, _problems: ErrorList) -> None:
    """Kinds in which every field may change."""


@dataclass(frozen=True, slots=True)
class ScalePaths:
    """Where the numbers of a Scale are in a document; `selector` holds a label selector as text."""

    spec: tuple[str, ...]
    status: tuple[str, ...]
    selector: tuple[str, ...] | None = None


class Conversion(Protocol):
    """How a kind's stored documents become documents of one of its versions, and back.

    Stored documents may be of another version, or of an older schema of this one. Both ways may ask a webhook, so they are
    asynchronous; what comes in is the callee's to change.
    """

    def is_stored_as_served(self, value: bytes) -> bool:
        """Whether stored bytes are already what is shown, so that they can be handed on."""
        ...

    async def from_storage(self, documents: list[Document]) -> list[Document]:
        """Stored documents in the representation of this version. Raises ApiError."""
        ...

    async def to_storage(self, document: Document) -> Document:
        """A document of this version in the stored representation. Raises ApiError."""
        ...


@dataclass(frozen=True, slots=True)
class SubresourceUpdate:
    """A subresource by which a part of an object is updated.

    Attributes:
        prepare: builds what is stored from the sent document, the old object and the time (RFC 3339); it may modify the
            sent document.
        validate: checks of the result against the old object.
    """

    prepare: Callable[[Document, Document, str], Document]
    validate: Callable[[Document, Document, ErrorList], None] = _all_updates_valid


@dataclass(frozen=True, eq=False)
class Resource:
    """One kind at one version.

    Attributes:
        default: fills in what the client left out, in place; the same for create, update and patch.
        prepare_for_create: resets on create what clients may not set, beyond metadata and status.
        prepare_for_update: takes over from the old object what an update may leave out or may not touch, in place.
        record_change: notes in the new object when something changed, given the old one and the time (RFC 3339).
        validate: semantic checks of a whole object (structure and metadata are checked before).
        validate_update: checks of what may change.
        validate_status: checks of a status update.
        warn: the warnings about a valid object; gets the old one when its spec changed, None when it is new.
        subresource_updates: subresources that update a part of the object, other than a plain `status`.
        columns, row: the table that `get` prints: cells in the order of the columns, given the document and the time.
        selectable: dotted paths that field selectors may name, beyond metadata.name and metadata.namespace, and the value
            that stands for an absent field.
        graceful: whether deletion waits for someone to stop what runs (pods).
        before_delete: marks a document that is to be deleted, given the time: with a finalizer, a condition.
        hub, conversion: of a kind with several versions one is stored (the hub); requests of another version are carried
            out in that version and converted where bytes enter and leave the store (`control.api.conversion`).
    """

    group: str
    version: str
    kind: str
    plural: str
    singular: str
    short_names: tuple[str, ...] = ()
    namespaced: bool = True
    categories: tuple[str, ...] = ()
    verbs: tuple[str, ...] = ALL_VERBS
    subresources: tuple[str, ...] = ()
    name_format: Format = formats.dns_subdomain
    default: Callable[[Document], None] = _no_change
    prepare_for_create: Callable[[Document], None] = _no_change
    prepare_for_update: Callable[[Document, Document], None] = _no_update
    record_change: Callable[[Document, Document, str], None] = _no_record
    validate: Callable[[Document, ErrorList], None] = _all_valid
    validate_update: Callable[[Document, Document, ErrorList], None] = _all_updates_valid
    validate_status: Callable[[Document, Document, ErrorList], None] = _all_updates_valid
    warn: Callable[[Document, Document | None], list[str]] = _no_warnings
    subresource_updates: Mapping[str, SubresourceUpdate] = field(default_factory=dict)
    initial_status: Callable[[Document], Document | None] = field(default=lambda _: None)
    columns: tuple[Column, ...] = ()
    row: Callable[[Document, Any], list[Any]] | None = None
    selectable: Mapping[str, str] = field(default_factory=dict)
    has_generation: bool = False
    generation_counts_annotations: bool = False  # of what hands its annotations on
    graceful: bool = False
    unconditional_update: bool = True  # whether an update may leave resourceVersion out
    create_on_update: bool = False  # whether an update of what does not exist creates it
    status_metadata: tuple[str, ...] = ("labels", "annotations")  # what a status update may change beside the status
    propagation: str | None = ""  # of a deletion that names none; None: it owns nothing, whatever is named
    definition: str = ""  # definition's name; empty: the published one of this kind
    openapi: Mapping[str, Any] | None = None  # of a kind that is not published: its schema, OpenAPI v3
    hub: Resource | None = None  # the version that is stored, and gives the keys; None: this one
    conversion: Conversion | None = None  # None: stored bytes are shown as they are
    status_is_data: bool = False  # whether status is written like any field: custom kinds without the subresource
    ratchets: bool = False  # whether `validate_update` checks the whole object, sparing what stays as it was
    strategic: bool = True  # whether strategic merge patches are understood
    scale_paths: ScalePaths | None = None  # where a Scale's numbers are, if not at the usual paths
    before_delete: Callable[[Document, str], None] = field(default=lambda _document, _timestamp: None)
    deprecation: str = ""  # the warning for clients that request this version over REST, or write it
    virtual: bool = False  # whether nothing is stored: `control.api.virtual` answers

    # What follows from the fields is worked out once: every request asks for it, many times.

    @cached_property
    def api_version(self) -> str:
        """ "v1" or "apps/v1"."""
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
        """The store's keys of this kind begin with it."""
        stored = self.hub or self
        return f"/{stored.group or 'core'}/{stored.plural}/"

    @property
    def served_as_stored(self) -> bool:
        """Whether stored bytes are always what is shown."""
        return self.conversion is None

    def key(self, namespace: str, name: str) -> str:
        """The store's key of an object."""
        return f"{self.prefix}{namespace}/{name}" if self.namespaced else f"{self.prefix}{name}"

    def namespace_prefix(self, namespace: str) -> str:
        """The store's keys of this kind in one namespace (empty: in all) begin with it."""
        return f"{self.prefix}{namespace}/" if self.namespaced and namespace else self.prefix

    @cached_property
    def schema(self) -> schemas.Schema:
        """The kind's tree."""
        published = schemas.published()
        return published.schema(self.definition or published.definition_of(self.group, self.version, self.kind))

    @cached_property
    def check(self) -> jsonschema_rs.Draft4Validator:
        """The compiled check of the kind's final form."""
        return schemas.compile_check(self.schema)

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
        """The kind as the rules of ownership see it, at this version alone."""
        return managedfields.Kind(self.api_version, self.shape, self.has_status, self.status_metadata)

    def decode(self, data: bytes, mode: str = STRICT) -> tuple[Document, list[str]]:
        """Parse a body of this kind, normalize it, fill in defaults; return it with the warnings.

        Raises:
            ApiError: 400 or 413, as `codec.parse` and `normalize_and_default`; another kind's document is a 400.
        """
        document, messages = codec.parse(data, WARN if mode == STRICT else mode)
        found = document.setdefault("apiVersion", self.api_version), document.setdefault("kind", self.kind)
        if found != (self.api_version, self.kind):
            raise bad_request(
                f"the body is a {shown_kind(*found)}, but the request is for {shown_kind(self.api_version, self.kind)}"
            )
        return document, self.normalize_parsed(document, mode, messages)

    def normalize_parsed(self, document: Document, mode: str, messages: list[str]) -> list[str]:
        """As `normalize_and_default`, with what parsing found (repeated fields), so that one refusal lists every problem."""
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
            del metadata["resourceVersion"]  # Go's zero: it names no revision
        self.default(document)
        if self.completion is not None:
            self.completion.complete(document, but="status")  # a missing status is not for this writer to create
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
        """The status of an object that nobody has looked at yet: Go's structs are always there, with their zeros."""
        field = self.schema.fields.get("status")
        return {} if field is None or self.is_custom else zero_of(field.schema)

    def normalize(self, document: Document, mode: str = STRICT, *, partial: bool = False) -> list[str]:
        """As `normalize_and_default`, without defaults: what a client wrote, in its canonical form."""
        try:
            return structure.normalize(self.schema, self.check, document, mode, partial=partial)
        except structure.DecodingError as error:
            raise bad_request(
                f'{self.kind} in version "{self.version}" cannot be handled as a {self.kind}: {error}'
            ) from None

    def set_namespace(self, document: Document, namespace: str) -> None:
        """Set the namespace: the request's where the document names none.

        Raises:
            ApiError: 400, the document names a different one from the request.
        """
        metadata = document["metadata"]
        if not self.namespaced:
            metadata.pop("namespace", None)
            return
        named = metadata.setdefault("namespace", namespace) or namespace
        metadata["namespace"] = named
        if namespace and named != namespace:
            raise bad_request(
                f"the namespace of the provided object does not match the namespace sent on the request ({named} is not "
                f"{namespace})"
            )


def shown_kind(api_version: Any, kind: Any) -> str:
    return f"{kind} ({api_version})"


def spec_of(document: Document) -> Document:
    """The desired state: everything except metadata and status."""
    return {key: value for key, value in document.items() if key not in ("metadata", "status", "apiVersion", "kind")}


class Registry:
    """The kinds that are served: the built-in ones, and custom ones that come and go (`set_custom`).

    Attributes:
        generation: grows with each change of `resources`; code that derives something from them (discovery, OpenAPI)
            stores it with the result.
    """

    def __init__(self, resources: Iterable[Resource]) -> None:
        self._builtin: tuple[Resource, ...] = tuple(resources)
        self.generation = 0
        self._changed = asyncio.Event()
        self.resources: tuple[Resource, ...] = ()
        self._index(self._builtin)

    def copy(self) -> Registry:
        """A registry of the same built-in kinds, for one member to add custom kinds to."""
        return Registry(self._builtin)

    def set_custom(self, resources: Iterable[Resource]) -> None:
        """Serve these custom kinds beside the built-in ones, instead of the custom kinds served so far.

        Of several kinds that match a name, built-in ones go first, then custom ones in the order given. A group and
        kind that is built in can't be replaced.
        """
        taken = {(r.group, r.plural) for r in self._builtin}
        self._index((*self._builtin, *(r for r in resources if (r.group, r.plural) not in taken)))
        self.generation += 1
        self._changed.set()
        self._changed = asyncio.Event()

    @property
    def changed(self) -> asyncio.Event:
        """Set at the next change of `resources`; each change has an event of its own."""
        return self._changed

    def _index(self, resources: tuple[Resource, ...]) -> None:
        by_kind = {(r.api_version, r.kind): r for r in resources}
        by_name: dict[str, Resource] = {}
        for resource in resources:
            for name in (resource.plural, resource.singular, *resource.short_names, resource.kind.lower()):
                by_name.setdefault(name, resource)
                if resource.group:
                    by_name.setdefault(f"{name}.{resource.group}", resource)
                    by_name.setdefault(f"{name}.{resource.version}.{resource.group}", resource)
        self.resources = resources
        self.has_virtual = any(resource.virtual for resource in resources)
        self._by_kind, self._by_name = by_kind, by_name

    def find(self, *, api_version: str = "", kind: str = "", name: str = "") -> Resource:
        """The resource of a kind, or of a resource's name ("pods", "pod", "po", "deployments.apps").

        Raises:
            ApiError: 404, it is not served; 400, nothing was named.
        """
        if not kind and not name:
            raise bad_request("specify a kind such as Pod, or a resource such as pods")
        if api_version:
            if kind and (found := self._by_kind.get((api_version, kind))):
                return found
            for resource in self.resources:
                if resource.api_version == api_version and (
                    kind == resource.kind
                    or name.lower()
                    in (resource.plural, resource.singular, *resource.short_names, resource.kind.lower())
                ):
                    return resource
        else:
            resource_by_name = self._by_name.get((name or kind).lower())
            if resource_by_name is not None and (not kind or kind == resource_by_name.kind):
                return resource_by_name
        what = f'no matches for kind "{kind}"' if kind else f'the server doesn\'t have a resource type "{name}"'
        what += f' in version "{api_version}"' if api_version else ""
        for resource in self.resources:
            if kind and resource.api_version == api_version and resource.kind.lower() == kind.lower():
                what += f": did you mean {resource.kind}?"
        raise ApiError("NotFound", what, kind=kind or name)

    def decode(self, data: bytes, mode: str = STRICT) -> tuple[Resource, Document, list[str]]:
        """Parse a body that names its own kind; otherwise as `Resource.decode`."""
        document, messages = codec.parse(data, WARN if mode == STRICT else mode)
        api_version, kind = document.get("apiVersion"), document.get("kind")
        for name, value in (("apiVersion", api_version), ("kind", kind)):
            if not isinstance(value, str) or not value:
                raise bad_request(f"Object '{name}' is missing: every manifest must set apiVersion and kind")
        assert isinstance(api_version, str)
        assert isinstance(kind, str)
        resource = self.find(api_version=api_version, kind=kind)
        return resource, document, resource.normalize_parsed(document, mode, messages)
