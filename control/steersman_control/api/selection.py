"""Label and field selectors over stored bytes: objects are decoded only as far as a selector needs."""

from __future__ import annotations

from functools import lru_cache
from typing import Any, Final

import msgspec

from steersman import selectors
from steersman.errors import bad_request
from steersman_control.registry import Resource, fields
from steersman_control.store.index import IndexName

NAME: Final = "metadata.name"
NAMESPACE: Final = "metadata.namespace"
# The fields that the store has an index of, by resource; the narrowest first.
INDEXED: Final[dict[str, dict[str, IndexName]]] = {
    "pods": {"status.podIP": "ip", "spec.nodeName": "node", "status.phase": "phase"},
    "namespaces": {"status.phase": "phase"},
    "events": {"involvedObject.uid": "involved"},
}


class _Labels(msgspec.Struct, gc=False):
    """Narrower than `ObjectMeta`, because a list decodes this for every stored object."""

    labels: dict[str, str] = {}


class _Labelled(msgspec.Struct, gc=False):
    metadata: _Labels


_labelled = msgspec.json.Decoder(_Labelled)
# Cached because many watches with different selectors, such as one for each node, decode the same few documents.
_document = lru_cache(maxsize=8)(msgspec.json.decode)


def selected_name(field_selector: str) -> str:
    """Return the one name that a field selector for an unknown kind requires, or "" if there is none."""
    if ";" in field_selector or "%" in field_selector:
        return ""  # a server written in Go may drop the whole parameter, and list every object
    try:
        return selectors.parse_fields(field_selector).equalities().get(NAME, "")
    except ValueError:
        return ""


class Selection:
    """The label and field selectors of a list or a watch.

    Attributes:
        name, namespace: the one name and namespace that the field selector requires; empty: any.
    """

    name = ""
    namespace = ""
    _by_key: tuple[selectors.Requirement, ...] = ()
    _by_document: tuple[selectors.Requirement, ...] = ()

    def __init__(self, resource: Resource, labels: str, field_selector: str) -> None:
        """Parse the selectors. Raises ApiError 400 for a selector that cannot be parsed or names an unknown field."""
        try:
            self.labels = selectors.parse(labels)
        except ValueError as error:
            raise bad_request(str(error)) from None
        self.fields = parsed = fields.parse(resource, field_selector)
        self.label_text, self.field_text = labels, field_selector
        self._resource = resource
        if not parsed.requirements:
            return
        equalities = parsed.equalities()
        # Two names match nothing. Kubernetes authorizes such a request by the lower one.
        names = (
            name for r in parsed.requirements if (r.key, r.operator) == (NAME, selectors.EQUALS) for name in r.values
        )
        self.name = min(names, default=equalities.get(NAME, ""))
        self.namespace = equalities.get(NAMESPACE, "")
        # The name and namespace are in the store key, so matching them needs no decoding.
        self._by_key = tuple(r for r in parsed.requirements if r.key in (NAME, NAMESPACE))
        self._by_document = tuple(r for r in parsed.requirements if r.key not in (NAME, NAMESPACE))

    def warnings(self) -> list[str]:
        """Return the warnings for a field selector that Kubernetes would refuse or read differently."""
        if not self.field_text:
            return []
        return fields.warnings(self._resource, self.fields, self.field_text)

    def __bool__(self) -> bool:
        return bool(self.labels.requirements or self.fields.requirements)

    def matches(self, key: str, value: bytes) -> bool:
        """Return whether a stored object matches the selectors."""
        if self._by_key:
            namespace, _, name = key[len(self._resource.prefix) :].rpartition("/")
            key_fields = {NAME: name, NAMESPACE: namespace}
            if not all(requirement.matches(key_fields) for requirement in self._by_key):
                return False
        if self._by_document:
            field_values: dict[str, Any] = fields.extract(self._resource, _document(value))
            if not all(requirement.matches(field_values) for requirement in self._by_document):
                return False
        return not self.labels or self.labels.matches(_labelled.decode(value).metadata.labels)

    @property
    def has_one_requirement(self) -> bool:
        return len(self.labels.requirements) + len(self.fields.requirements) == 1

    def index_term(self) -> tuple[IndexName, str] | None:
        """Return the most selective index and value that can serve one of the requirements, or None."""
        if not self._resource.served_as_stored:
            return None  # indexes cover only the stored version
        if self.name:
            return "name", self.name
        equalities = self.fields.equalities()
        for path, index in INDEXED.get(self._resource.qualified, {}).items():
            if equalities.get(path):
                return index, equalities[path]
        for key, value in self.labels.equalities().items():
            return "label", f"{key}={value}"
        for requirement in self.labels.requirements:
            if requirement.operator == selectors.EXISTS:
                return "label", requirement.key
        return None
