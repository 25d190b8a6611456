"""Lets Helm upgrade the releases of Steersman 0.2, whose fields belong to a field manager named after Python."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from typing import Any

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman_storage.updates import update_object

FIELD_MANAGER = "helm"
_EARLIER_MANAGER = re.compile(r"[Pp]ython[\d.]*(\.exe)?")  # Steersman 0.2 ran the library in its own process


async def rename_earlier_manager(client: AsyncClient, objects: Iterable[Mapping[str, Any]]) -> None:
    """Transfer to Helm's field manager the fields that an earlier version of `steer package` applied."""
    for document in objects:
        kind, metadata = f"{document['apiVersion']}/{document['kind']}", document["metadata"]
        try:
            stored = await client.get(kind, metadata["name"], metadata.get("namespace"))
        except ApiError:
            continue  # the object or its kind is gone, or Helm is about to report the same error
        if _earlier_entries(stored):
            await update_object(client, kind, metadata["name"], stored["metadata"].get("namespace", ""), _rename)


def _earlier_entries(document: Document) -> list[Document]:
    entries = document["metadata"].get("managedFields") or []
    return [
        each for each in entries if each.get("operation") == "Apply" and _EARLIER_MANAGER.fullmatch(each["manager"])
    ]


def _rename(document: Document) -> None:
    if earlier := _earlier_entries(document):
        entries = [entry for entry in document["metadata"]["managedFields"] if entry not in earlier]
        if not any(entry["manager"] == FIELD_MANAGER and entry.get("operation") == "Apply" for entry in entries):
            entries.append({**earlier[-1], "manager": FIELD_MANAGER})
        document["metadata"]["managedFields"] = entries
