"""Serves additional versions of a built-in kind by converting to and from its storage version, the hub.

`version_of` derives a `Resource` from the hub and two pure conversion functions. Defaulting, validation, update rules
and table rows convert the document and call the hub's functions, so each rule is written once. Conversion must be
lossless in both directions: `from_hub(to_hub(d)) == d` for defaulted documents. Fields that a version cannot represent
are kept in annotations, as in autoscaling/v1.

Errors name the hub's fields. Likewise, Kubernetes' errors name the fields of its internal version.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from steersman.document import Document
from steersman_control.registry.codec import copy
from steersman_control.registry.documents import copy_fields, overwrite
from steersman_control.registry.fielderrors import ErrorList
from steersman_control.registry.resources import Resource

Convert = Callable[[Document], Document]


class PureConversion:
    """A `Conversion` that calls two pure functions, and no webhook."""

    def __init__(self, to_hub: Convert, from_hub: Convert) -> None:
        self._to_hub = to_hub
        self._from_hub = from_hub

    def is_stored_as_served(self, value: bytes) -> bool:  # noqa: ARG002 - required by the protocol
        """Return False, because every stored document has the hub's apiVersion."""
        return False

    async def from_storage(self, documents: list[Document]) -> list[Document]:
        return [self._from_hub(document) for document in documents]

    async def to_storage(self, document: Document) -> Document:
        return self._to_hub(document)


def version_of(hub: Resource, version: str, to_hub: Convert, from_hub: Convert, **overrides: Any) -> Resource:
    """Return a `Resource` that serves the hub's kind at another version, or in another group (`group=…`).

    `to_hub` and `from_hub` may modify their argument, and need not set apiVersion and kind. `overrides` replaces other
    attributes of the Resource, such as `columns`. An overriding `row` receives documents of this version.
    """
    group = overrides.pop("group", hub.group)
    api_version = f"{group}/{version}" if group else version

    def as_hub(document: Document) -> Document:
        converted = to_hub(document)
        converted["apiVersion"], converted["kind"] = hub.api_version, hub.kind
        return converted

    def as_served(document: Document) -> Document:
        converted = from_hub(document)
        converted["apiVersion"], converted["kind"] = api_version, overrides.get("kind", hub.kind)
        return converted

    def via_hub(change: Callable[[Document], object]) -> Callable[[Document], None]:
        def apply_change(document: Document) -> None:
            stored = as_hub(copy(document))
            change(stored)
            overwrite(document, as_served(stored))

        return apply_change

    def prepare_for_update(new: Document, old: Document) -> None:
        stored, old_stored = as_hub(copy(new)), as_hub(copy(old))
        if hub.has_status:  # annotations of this version may stand for status fields
            copy_fields(stored, old_stored, "status")
        hub.prepare_for_update(stored, old_stored)
        overwrite(new, as_served(stored))

    def validate(document: Document, errors: ErrorList) -> None:
        hub.validate(as_hub(copy(document)), errors)

    def validate_update(new: Document, old: Document, errors: ErrorList) -> None:
        hub.validate_update(as_hub(copy(new)), as_hub(copy(old)), errors)

    def validate_status(new: Document, old: Document, errors: ErrorList) -> None:
        hub.validate_status(as_hub(copy(new)), as_hub(copy(old)), errors)

    def initial_status(document: Document) -> Document | None:
        status = hub.initial_status(as_hub(copy(document)))
        if status is None:
            return None
        served_status: Document | None = as_served({**as_hub(copy(document)), "status": status}).get("status")
        return served_status

    def row(document: Document, now: dt.datetime) -> list[Any]:
        assert hub.row is not None
        return hub.row(as_hub(copy(document)), now)

    attributes: dict[str, Any] = {
        "group": group,
        "version": version,
        "default": via_hub(hub.default),
        "prepare_for_create": via_hub(hub.prepare_for_create),
        "prepare_for_update": prepare_for_update,
        "validate": validate,
        "validate_update": validate_update,
        "validate_status": validate_status,
        "initial_status": initial_status,
        "row": row,
        "definition": "",
        "hub": hub,
        "conversion": PureConversion(as_hub, as_served),
    }
    return replace(hub, **(attributes | overrides))
