"""Several versions of one built-in kind: one is stored, the others are views of it.

`version_of` makes a `Resource` of another version out of the stored one's and two pure functions between their
documents. What the stored version's functions do (defaults, validation, what an update carries over, table cells) is
done for the other by converting there and back, so that a rule is written once. The functions must lose nothing:
`from_hub(to_hub(d)) == d` for documents with their defaults, and the other way round, if need be by keeping in
annotations what one version cannot say (as autoscaling/v1 does).

Errors name the stored version's fields, as Kubernetes' do (it validates its internal version).
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Callable
from dataclasses import replace
from typing import Any

from control.registry.codec import copy
from control.registry.fielderrors import ErrorList
from control.registry.resources import Document, Resource

Convert = Callable[[Document], Document]


class PureConversion:
    """Conversion by two functions that need nobody else."""

    def __init__(self, to_hub: Convert, from_hub: Convert) -> None:
        self._to_hub = to_hub
        self._from_hub = from_hub

    def is_stored_as_served(self, value: bytes) -> bool:  # noqa: ARG002 - of no document of a second version
        """Never: every document contains the stored version's name."""
        return False

    async def from_storage(self, documents: list[Document]) -> list[Document]:
        """Stored documents in this version's representation."""
        return [self._from_hub(document) for document in documents]

    async def to_storage(self, document: Document) -> Document:
        """A document of this version in the stored one's representation."""
        return self._to_hub(document)


def version_of(hub: Resource, version: str, to_hub: Convert, from_hub: Convert, **own: Any) -> Resource:
    """The kind of `hub` at another version (or, by `group=…`, in another group).

    `to_hub` and `from_hub` convert the content of a document they may change and return it; apiVersion and kind are set
    here. `own` replaces further attributes of the Resource (columns and row, selectable, …); `row` of this version gets
    documents of this version, while an inherited one gets the hub's.
    """
    group = own.pop("group", hub.group)
    api_version = f"{group}/{version}" if group else version

    def up(document: Document) -> Document:
        converted = to_hub(document)
        converted["apiVersion"], converted["kind"] = hub.api_version, hub.kind
        return converted

    def down(document: Document) -> Document:
        converted = from_hub(document)
        converted["apiVersion"], converted["kind"] = api_version, own.get("kind", hub.kind)
        return converted

    def there_and_back(change: Callable[[Document], None]) -> Callable[[Document], None]:
        def changed(document: Document) -> None:
            stored = up(copy(document))
            change(stored)
            _become(document, down(stored))

        return changed

    def prepare_for_update(new: Document, old: Document) -> None:
        stored = up(copy(new))
        hub.prepare_for_update(stored, up(copy(old)))
        _become(new, down(stored))

    def validate(document: Document, errors: ErrorList) -> None:
        hub.validate(up(copy(document)), errors)

    def validate_update(new: Document, old: Document, errors: ErrorList) -> None:
        hub.validate_update(up(copy(new)), up(copy(old)), errors)

    def validate_status(new: Document, old: Document, errors: ErrorList) -> None:
        hub.validate_status(up(copy(new)), up(copy(old)), errors)

    def initial_status(document: Document) -> Document | None:
        status = hub.initial_status(up(copy(document)))
        if status is None:
            return None
        shown: Document | None = down({**up(copy(document)), "status": status}).get("status")
        return shown

    def row(document: Document, now: dt.datetime) -> list[Any]:
        assert hub.row is not None
        return hub.row(up(copy(document)), now)

    made: dict[str, Any] = {
        "group": group,
        "version": version,
        "default": there_and_back(hub.default),
        "prepare_for_create": there_and_back(hub.prepare_for_create),
        "prepare_for_update": prepare_for_update,
        "validate": validate,
        "validate_update": validate_update,
        "validate_status": validate_status,
        "initial_status": initial_status,
        "row": row,
        "definition": "",
        "hub": hub,
        "conversion": PureConversion(up, down),
    }
    return replace(hub, **(made | own))


def _become(document: Document, by: Document) -> None:
    document.clear()
    document.update(by)
