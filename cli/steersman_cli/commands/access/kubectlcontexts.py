"""The contexts in kubeconfigs, for `config` under the name kubectl. `files` has the format of $KUBECONFIG."""

from __future__ import annotations

import os
from pathlib import Path

import click

from steersman import kubeconfig
from steersman._contexts import current_context
from steersman.document import Document


def unknown(name: str) -> click.ClickException:
    return click.ClickException(f'no context exists with the name: "{name}"')


def current(files: Path) -> str:
    if not (name := current_context(_existing(files).values())):
        raise click.ClickException("current-context is not set")
    return name


def table(files: Path) -> list[list[str]]:
    """A header, and a row for each context."""
    documents = _existing(files)
    selected = current_context(documents.values())
    rows = [["CURRENT", "NAME", "CLUSTER", "AUTHINFO", "NAMESPACE"]]
    entries = (entry for document in documents.values() for entry in document.get("contexts") or ())
    for name in sorted({entry.get("name") for entry in entries} - {None}, key=str):
        context = _definition(documents, name)[1].get("context") or {}
        cells = (name, *(context.get(key) or "" for key in ("cluster", "user", "namespace")))
        rows.append(["*" if name == selected else "", *map(str, cells)])
    return rows


def use(files: Path, name: str) -> None:
    """Select a context in the first file, whose choice wins."""
    documents = _existing(files)
    _definition(documents, name)
    path, document = next(iter(documents.items()))
    kubeconfig.write(path, document | {"current-context": name})


def set_namespace(files: Path, name: str | None, namespace: str) -> str:
    """Change the named or the current context where it is defined, and return its name."""
    documents = _existing(files)
    name = name or current(files)
    path, entry = _definition(documents, name)
    entry["context"] = (entry.get("context") or {}) | {"namespace": namespace}
    kubeconfig.write(path, documents[path])
    return name


def _existing(files: Path) -> dict[Path, Document]:
    return {path.resolve(): kubeconfig.read(path) for path in map(Path, str(files).split(os.pathsep)) if path.is_file()}


def _definition(documents: dict[Path, Document], name: str) -> tuple[Path, Document]:
    for path, document in documents.items():
        for entry in document.get("contexts") or ():
            if entry.get("name") == name:
                return path, entry
    raise unknown(name)
