"""JSON merge patches (RFC 7386), for `--overrides` and for sending a command's changes."""

from __future__ import annotations

import json
from typing import Any

import click

from steersman.manifests import Document

overrides_option = click.option(
    "--overrides", default="", metavar="JSON", help="Inline JSON that is merged into the generated object."
)


def overridden(document: Document, overrides: str) -> Document:
    """The document with the overrides merged in. Raises click.ClickException when these are not a JSON object."""
    if not overrides:
        return document
    try:
        patch = json.loads(overrides)
    except ValueError:
        patch = None
    if not isinstance(patch, dict):
        raise click.ClickException("Invalid JSON Patch: --overrides takes an object")
    merged: Document = merged_with(document, patch)
    return merged


def merged_with(document: Any, patch: Any) -> Any:
    """The document with a patch: fields replace fields, null removes them, lists are replaced whole."""
    if not isinstance(patch, dict):
        return patch
    merged = dict(document) if isinstance(document, dict) else {}
    for key, value in patch.items():
        if value is None:
            merged.pop(key, None)
        else:
            merged[key] = merged_with(merged.get(key), value)
    return merged


def difference(before: Document, after: Document) -> Document:
    """The patch that turns `before` into `after`; empty where they are the same."""
    patch: Document = dict.fromkeys(before.keys() - after.keys())
    for key, value in after.items():
        old = before.get(key)
        if isinstance(value, dict) and isinstance(old, dict):
            if inner := difference(old, value):
                patch[key] = inner
        elif value != old:
            patch[key] = value
    return patch
