"""`-o custom-columns=NAME:.metadata.name,IMAGE:.spec.containers[*].image`, and `--sort-by`: fields by JSONPath."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from functools import cmp_to_key
from typing import Any

import click

from steersman import quantity
from steersman.document import Document
from steersman_common.text.jsonpath import JsonPathError, Template, relaxed


def table_of(columns: str, documents: Iterable[Document], *, headers: bool = True) -> list[list[str]]:
    """Build a row for each document, with a cell for each `HEADER:PATH`. Several values are joined with commas.

    Raises:
        click.ClickException: a column is invalid.
        JsonPathError: a path is invalid.
    """
    titles, paths = [], []
    for column in re.split(r",(?![^\[]*\])", columns):  # a comma in brackets belongs to the path
        title, colon, path = column.partition(":")
        if not colon:
            raise click.ClickException(f"unexpected custom-columns spec: {column}, expected <header>:<json-path-expr>")
        titles.append(title)
        paths.append(relaxed(path))
    rows = [[",".join(map(_cell, _values(path, document))) or "<none>" for path in paths] for document in documents]
    return [titles, *rows] if headers else rows


def sorted_by(documents: Sequence[Document], path: str, *, required: bool = True) -> list[Document]:
    """The documents sorted by a path: numbers and quantities by size, strings in natural order, missing values first.

    Raises:
        click.ClickException: the field is `required` and no document has it.
        JsonPathError: the path is invalid.
    """
    parsed = relaxed(path)
    keys = {id(document): next(iter(_values(parsed, document)), None) for document in documents}
    if required and documents and all(key is None for key in keys.values()):
        expression = "{" + ("" if path.startswith(("{", ".")) else ".") + path.strip("{}") + "}"
        raise click.ClickException(f'couldn\'t find any field with path "{expression}" in the list of objects')
    return sorted(documents, key=cmp_to_key(lambda a, b: _compare(keys[id(a)], keys[id(b)])))


def _values(path: Template, document: Document) -> list[Any]:
    try:
        return path.values(document)
    except JsonPathError:  # an index beyond a list's end: nothing to show here
        return []


def _cell(value: Any) -> str:
    """A value as Go prints it."""
    match value:
        case None:
            return "<none>"
        case bool():
            return str(value).lower()
        case dict():
            return f"map[{' '.join(f'{key}:{_cell(value[key])}' for key in sorted(value))}]"
        case list():
            return f"[{' '.join(map(_cell, value))}]"
    return str(value)


def _compare(left: Any, right: Any) -> int:
    if left is None or right is None:
        return (left is not None) - (right is not None)
    if isinstance(left, str) and isinstance(right, str):
        try:
            keys: tuple[Any, Any] = quantity.parse(left), quantity.parse(right)
        except ValueError:
            keys = _natural_key(left), _natural_key(right)
    else:
        keys = (
            (left, right)
            if isinstance(left, int | float) and isinstance(right, int | float)
            else (str(left), str(right))
        )
    return int(keys[0] > keys[1]) - int(keys[0] < keys[1])


def _natural_key(text: str) -> list[tuple[bool, int, str]]:
    """Return a sort key that puts `web-10` after `web-9`."""
    return [(not part.isdecimal(), int(part) if part.isdecimal() else 0, part) for part in re.findall(r"\d+|\D+", text)]
