"""Label and field selectors over stored bytes: only what a selector asks about is decoded."""

from __future__ import annotations

from functools import lru_cache
from typing import Any, Final

import msgspec

from control.registry import Resource, fields
from control.store.index import IndexName
from steersman import selectors
from steersman.errors import bad_request

NAME: Final = "metadata.name"
NAMESPACE: Final = "metadata.namespace"
# The fields that the store has an index of, by resource; the narrowest first.
INDEXED: Final[dict[str, dict[str, IndexName]]] = {
    "pods": {"status.podIP": "ip", "spec.nodeName": "node", "status.phase": "phase"},
    "namespaces": {"status.phase": "phase"},
    "events": {"involvedObject.uid": "involved"},
}


class _Metadata(msgspec.Struct, gc=False):
    labels: dict[str, str] = {}


class _Labelled(msgspec.Struct, gc=False):
    metadata: _Metadata


_labelled = msgspec.json.Decoder(_Labelled)
# Watchers with selectors of their own, one for each node say, all look at the same few documents.
_document = lru_cache(maxsize=8)(msgspec.json.decode)


class Selection:
    """What a list or a watch asks for, of one resource.

    Attributes:
        name, namespace: the one name and namespace that the field selector requires; empty: any.
    """

    def __init__(self, resource: Resource, labels: str, field_selector: str) -> None:
        """Parse the selectors. Raises ApiError 400 for a selector that cannot be parsed or names an unknown field."""
        try:
            self.labels = selectors.parse(labels)
            parsed = selectors.parse_fields(field_selector)
        except ValueError as error:
            raise bad_request(str(error)) from None
        if parsed:
            fields.check(resource, parsed)
        self.fields = parsed
        self._resource = resource
        equal = parsed.equalities()
        self.name = equal.get(NAME, "")
        self.namespace = equal.get(NAMESPACE, "")
        # Requirements that the key answers need no document.
        self._by_key = tuple(r for r in parsed.requirements if r.key in (NAME, NAMESPACE))
        self._by_document = tuple(r for r in parsed.requirements if r.key not in (NAME, NAMESPACE))

    def __bool__(self) -> bool:
        return bool(self.labels) or bool(self.fields)

    def matches(self, key: str, value: bytes) -> bool:
        """Whether the object with these stored bytes is asked for."""
        if self._by_key:
            namespace, _, name = key[len(self._resource.prefix) :].rpartition("/")
            place = {NAME: name, NAMESPACE: namespace}
            if not all(requirement.matches(place) for requirement in self._by_key):
                return False
        if self._by_document:
            found: dict[str, Any] = fields.extract(self._resource, _document(value))
            if not all(requirement.matches(found) for requirement in self._by_document):
                return False
        return not self.labels or self.labels.matches(_labelled.decode(value).metadata.labels)

    @property
    def has_one_requirement(self) -> bool:
        return len(self.labels.requirements) + len(self.fields.requirements) == 1

    def index_term(self) -> tuple[IndexName, str] | None:
        """The index and value that answer one of the requirements, the narrowest known; None: no index does."""
        if not self._resource.served_as_stored:
            return None  # indexes know what is stored
        if self.name:
            return "name", self.name
        equal = self.fields.equalities()
        for path, index in INDEXED.get(self._resource.qualified, {}).items():
            if equal.get(path):
                return index, equal[path]
        for key, value in self.labels.equalities().items():
            return "label", f"{key}={value}"
        for requirement in self.labels.requirements:
            if requirement.operator == selectors.EXISTS:
                return "label", requirement.key
        return None
