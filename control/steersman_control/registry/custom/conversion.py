"""Converts a custom resource between its stored form and one served version.

A write is pruned by the schema of the storage version. A read gets the defaults of the version in which the object is
stored, and is pruned by the schema of the requested version. If that changes nothing, the stored bytes are served
directly. Such bytes are cached, so that they are checked only once.

Version 0.5.0 stored fields that the storage version lacks. They are served, and a write that still has them keeps them.
"""

from __future__ import annotations

import re
from collections.abc import Awaitable, Callable, Iterable
from typing import Final

from steersman.document import Document
from steersman.errors import ApiError
from steersman_control.registry import codec
from steersman_control.registry.custom.schema import StructuralSchema
from steersman_control.registry.tables import list_text

NORMALIZED_CACHE_SIZE: Final = 20_000  # stored values known to be normalized; sized for frequently listed objects
KEPT_WARNING: Final = (
    "{fields}: kept, although the storage version {version} has no such field and Kubernetes would remove it: add it "
    "to that version's schema"
)
REMOVED_WARNING: Final = (
    "{fields}: removed from the stored object, because the storage version {version} has no such field"
)

Converter = Callable[[list[Document], str], Awaitable[list[Document]]]
SchemaOf = Callable[[str], StructuralSchema]  # by apiVersion; an unknown version has a schema without defaults


class CustomConversion:
    """The `Conversion` of one served version of a custom kind."""

    def __init__(self, api_version: str, storage_version: str, schema_of: SchemaOf, convert: Converter | None) -> None:
        """`convert` calls the conversion webhook. If it is None, conversion changes only the apiVersion."""
        self._api_version = api_version
        self._storage_version = storage_version
        self._schema_of = schema_of
        self._convert = convert
        self._normalized_values: set[bytes] = set()

    @property
    def is_storage_version(self) -> bool:
        return self._api_version == self._storage_version

    def is_stored_as_served(self, value: bytes) -> bool:
        """Whether stored bytes have this version, and need no pruning or defaulting."""
        if value in self._normalized_values:
            return True
        schema, document = self._schema_of(self._api_version), codec.decode_stored(value)
        if document.get("apiVersion") != self._api_version:
            return False
        if schema.prune(document, "", [], root=True) or fill_stored(schema, document):
            return False
        if len(self._normalized_values) >= NORMALIZED_CACHE_SIZE:
            self._normalized_values.clear()
        self._normalized_values.add(value)
        return True

    async def from_storage(self, documents: list[Document]) -> list[Document]:
        """Default stored documents, convert them to this version, and prune them. Raises ApiError."""
        for document in documents:
            fill_stored(self._schema_of(document.get("apiVersion", "")), document)
        return await self.to_served(documents)

    async def to_served(self, documents: list[Document]) -> list[Document]:
        """Convert documents to this version and prune them, without setting defaults. Raises ApiError."""
        served = await self.to_served_unpruned(documents)
        for document in served:
            self._schema_of(self._api_version).prune(document, "", [], root=True)
        return served

    async def to_served_unpruned(self, documents: list[Document]) -> list[Document]:
        """Convert documents to this version, without pruning them or setting defaults. Raises ApiError."""
        return await self._to_version(documents, self._api_version)

    async def to_storage(self, document: Document) -> Document:
        """Convert a document of this version to the storage version, without pruning it. Raises ApiError."""
        (stored,) = await self._to_version([document], self._storage_version)
        return stored

    def pruned(self, document: Document, previous: bytes | None, *, restores: bool) -> tuple[Document, list[str]]:
        """Prune a result of `to_storage`, and return it with the warnings.

        `previous` is the stored object that it replaces. If the write `restores` an earlier object, nothing is pruned.
        """
        previous_version, previous_fields = self._stored_unknown_fields(previous)
        pruned, fields = document, set[str]()
        if not self.is_storage_version:  # a request in the storage version was pruned when it was decoded
            pruned = codec.copy(document)
            fields = self._prune(pruned)
        was_stored_unpruned = previous_version == self._storage_version and not fields.isdisjoint(previous_fields)
        if restores or was_stored_unpruned:
            return document, self._warning(KEPT_WARNING, fields) + self._warning(
                REMOVED_WARNING, previous_fields - fields
            )
        return pruned, self._warning(REMOVED_WARNING, previous_fields)

    def _stored_unknown_fields(self, value: bytes | None) -> tuple[str, set[str]]:
        """Return a stored object's version, and its fields that the storage version lacks."""
        if value is None or (self.is_storage_version and value in self._normalized_values):
            return self._storage_version, set()
        document = codec.decode_stored(value)
        version = document.get("apiVersion", "")
        if self._convert is not None and version != self._storage_version:
            return version, set()  # the webhook may move them to other fields
        return version, self._prune(document)

    def _prune(self, document: Document) -> set[str]:
        """Prune a document by the storage version's schema. Return the dropped paths, without list indexes."""
        paths: list[str] = []
        self._schema_of(self._storage_version).prune(document, "", paths, root=True)
        return {re.sub(r"\[[0-9]{1,9}\]", "[*]", path) for path in paths}

    def _warning(self, template: str, fields: Iterable[str]) -> list[str]:
        names = sorted(fields)
        if not names:
            return []
        return [template.format(fields=list_text(names, shown=10, separator=", "), version=self._storage_version)]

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


def fill_stored(schema: StructuralSchema, document: Document) -> bool:
    """Fill in defaults. An object that a later schema's defaults would make too large is served without them."""
    try:
        return schema.fill(document)
    except ApiError:
        return False
