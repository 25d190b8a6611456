"""Parses YAML and JSON manifests as Kubernetes does."""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable
from typing import Any, Final

from steersman.document import Document
from steersman.goyaml import documents, number
from steersman.models import Resource
from steersman.texts import decoded
from steersman.types.meta import KubeObject
from steersman.yamlfaults import YamlTextError, place

_SPACE: Final = re.compile(r"[ \t\r\n]*")
_SURROGATE: Final = re.compile(r"\\u[dD][89a-fA-F]")


def manifests(source: str | bytes | Document | KubeObject | Resource | Iterable[Any]) -> list[Document]:
    """Split a manifest into its objects. It may be YAML or JSON text, one document, a List or a sequence of
    documents.

    Raises:
        ValueError: the text is not YAML, or a document is not an object.
    """
    if isinstance(source, str | bytes):
        return flattened(parsed_text(decoded(source) if isinstance(source, bytes) else source))
    items = [source] if isinstance(source, dict | KubeObject | Resource) else source
    return flattened(_manifest_of(item) if isinstance(item, KubeObject | Resource) else item for item in items)


def _manifest_of(obj: KubeObject | Resource) -> Document:
    document = obj.to_dict()
    document.get("metadata", {}).pop("managedFields", None)  # server-side apply rejects them
    return document


def parsed_text(text: str, repeated: list[str] | None = None) -> list[Any]:
    """Parse YAML or JSON text into its documents. `repeated` is as in `goyaml.documents`. Raises ValueError."""
    text = text.removeprefix("\ufeff")
    try:
        if text.lstrip().startswith("{"):
            parsed = _json_documents(text, repeated)
            if parsed is not None:
                return parsed
        return list(documents(text, repeated))
    except YamlTextError as error:
        raise ValueError(f"not YAML or JSON: {error}") from None


def flattened(loaded: Iterable[Any]) -> list[Document]:
    """Replace each List by its items. Raises ValueError if a document is not an object."""
    objects: list[Document] = []
    for document in loaded:
        if not isinstance(document, dict):
            raise ValueError(
                f"a manifest must be a mapping with apiVersion, kind and metadata; found {type(document).__name__}"
            )
        kind, items = str(document.get("kind", "")), document.get("items", ())
        if kind.endswith("List") and (items is None or isinstance(items, list)):
            objects.extend(flattened(_typed(item, kind, document.get("apiVersion")) for item in items or ()))
        else:
            objects.append(document)
    return objects


def _typed(item: Any, kind: str, version: Any) -> Any:
    """Give a list item the kind that its list implies: a ConfigMapList holds ConfigMaps."""
    if kind == "List" or not isinstance(item, dict) or item.get("kind") or item.get("apiVersion"):
        return item
    return {**item, "apiVersion": version, "kind": kind.removesuffix("List")}


def _json_documents(text: str, repeated: list[str] | None) -> list[Any] | None:
    """Parse consecutive JSON objects. Return None if the text is not JSON and may be YAML. Raises YamlTextError."""
    duplicates: list[str] = []

    def unique(pairs: list[tuple[str, Any]]) -> Document:
        mapping = dict(pairs)
        if len(mapping) < len(pairs):
            duplicates.extend(name for name, count in Counter(name for name, _ in pairs).items() if count > 1)
        return mapping

    decoder = json.JSONDecoder(
        object_pairs_hook=unique, parse_int=number, parse_float=number, parse_constant=_no_number
    )
    values, offset = [], _after_space(text, 0)
    try:
        while offset < len(text):
            value, end = decoder.raw_decode(text, offset)
            values.append(value)
            offset = _after_space(text, end)
    except json.JSONDecodeError as error:
        error_offset = _after_space(text, error.pos)
        if text.startswith(("//", "/*"), error_offset):
            raise YamlTextError(f"{place(text, error_offset)}: JSON does not allow comments: remove it") from None
        return None
    except RecursionError:
        return None
    if duplicates and repeated is None:
        raise YamlTextError(f"duplicate key {duplicates[0]!r}")
    if repeated is not None:
        repeated.extend(f"duplicate key {name!r}; the last value is used" for name in duplicates)
    if _SURROGATE.search(text):  # a lone surrogate becomes the replacement character, as in Go
        repaired = json.dumps(values, ensure_ascii=False).encode("utf-16", "surrogatepass").decode("utf-16", "replace")
        return list(json.loads(repaired))
    return values


def _no_number(word: str) -> Any:
    raise YamlTextError(f"{word} cannot be represented in JSON")


def _after_space(text: str, at: int) -> int:
    match = _SPACE.match(text, at)
    return match.end() if match else at
