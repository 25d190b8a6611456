"""Installs the manifests that a suite needs, such as its CustomResourceDefinitions.

It uses server-side apply without force. So a field that someone else has set to another value is an error, and is never
overwritten. Several pytest-xdist workers can install the same manifests in one cluster.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import Final
from urllib.parse import quote

from steersman._manifestfiles import manifest_files
from steersman._testing.rest import RestClient
from steersman.clock import SystemClock
from steersman.document import Document
from steersman.errors import ApiError
from steersman.manifests import manifests
from steersman.texts import read_text

Source = str | Path | Document  # a file, a directory of files, or an object

DEFINITION: Final = "CustomResourceDefinition"
FIELD_MANAGER: Final = "steersman-testing"
POLL_S: Final = 0.01
TIMEOUT_S: Final = 60.0


def read(sources: Source | Iterable[Source]) -> list[Document]:
    """Return the objects of all sources, namespaces and definitions first. Raises OSError, ValueError."""
    documents = []
    for source in [sources] if isinstance(sources, str | Path | dict) else sources:
        if isinstance(source, dict):
            documents += _checked(manifests(source))
            continue
        for file in _files(Path(source)):
            try:
                documents += _checked(manifests(read_text(file)))
            except ValueError as error:
                raise ValueError(f"{file}: {error}") from None
    return sorted(documents, key=lambda document: document["kind"] not in ("Namespace", DEFINITION))


def _files(path: Path) -> list[Path]:
    files = manifest_files(path)
    if path.is_dir() and any(file.stem == "kustomization" for file in files):  # its patches are no complete objects
        raise ValueError(f"{path} is a kustomization: name its files, or a file with the output of `kubectl kustomize`")
    return files


def _checked(documents: list[Document]) -> list[Document]:
    for document in documents:
        metadata = document.get("metadata")
        if not (
            document.get("apiVersion") and document.get("kind") and isinstance(metadata, dict) and metadata.get("name")
        ):
            raise ValueError("every object must have an apiVersion, a kind and a metadata.name")
    return documents


def install(rest: RestClient, documents: Iterable[Document]) -> None:
    """Apply objects in order, and wait until the kinds that they define are served. Raises ApiError, TimeoutError."""
    for document in documents:
        try:
            query = f"fieldManager={FIELD_MANAGER}&fieldValidation=Strict"
            rest.request("PATCH", f"{_path(rest, document)}?{query}", document, "application/apply-patch+yaml")
        except ApiError as error:
            error.add_note(f"while installing the {document['kind']} {document['metadata']['name']}")
            raise
        if document["kind"] == DEFINITION:
            _wait_until_served(rest, document)


def wait_until(condition: Callable[[], object], problem: str) -> None:
    """Poll a condition. Raises TimeoutError."""
    clock = SystemClock()
    deadline = clock.monotonic() + TIMEOUT_S
    while not condition():
        if clock.monotonic() > deadline:
            raise TimeoutError(f"after {TIMEOUT_S:g} seconds, {problem}")
        time.sleep(POLL_S)


def _wait_until_served(rest: RestClient, definition: Document) -> None:
    spec = definition["spec"]
    versions = [f"{spec['group']}/{version['name']}" for version in spec["versions"] if version["served"]]
    wait_until(
        lambda: all(_resource(rest, version, spec["names"]["kind"]) for version in versions),
        f"{definition['metadata']['name']} is not served: check whether another definition has one of its names",
    )


def _path(rest: RestClient, document: Document) -> str:
    api_version, kind, metadata = document["apiVersion"], document["kind"], document["metadata"]
    resource = _resource(rest, api_version, kind)
    if resource is None:
        raise ApiError(
            "NotFound", f'no matches for kind "{kind}" in version "{api_version}": install its definition too'
        )
    namespace = (
        f"/namespaces/{quote(metadata.get('namespace') or 'default', safe='')}" if resource["namespaced"] else ""
    )
    return f"{_root(api_version)}{namespace}/{resource['name']}/{quote(metadata['name'], safe=':')}"


def _resource(rest: RestClient, api_version: str, kind: str) -> Document | None:
    """Return a kind's entry in discovery, or None if it is not served."""
    discovery = rest.find(_root(api_version)) or {}
    for resource in discovery.get("resources", ()):
        if resource["kind"] == kind and "/" not in resource["name"]:
            return resource
    return None


def _root(api_version: str) -> str:
    return f"/apis/{quote(api_version)}" if "/" in api_version else f"/api/{quote(api_version)}"
