"""The option `--overrides`: a JSON merge patch for the object that a command generates."""

from __future__ import annotations

import json

import click

from steersman._mergepatch import merge_patch
from steersman.document import Document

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
    merged: Document = merge_patch(document, patch)
    return merged
