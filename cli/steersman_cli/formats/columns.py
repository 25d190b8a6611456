"""`-o custom-columns=NAME:.metadata.name,IMAGE:.spec.containers[*].image`, and `--sort-by`: fields by JSONPath."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from functools import cmp_to_key
from typing import Any

import click

from steersman import quantity
from steersman_cli.formats.jsonpath import JsonPathError, Template, relaxed

Document = dict[str, Any]


def table_of(columns: str, documents: Iterable[Document], *, headers: bool = True) -> list[list[str]]:
    """A row for each document with a cell for each `HEADER:PATH`; several values of one cell have commas between.

    Raises:
        click.ClickException: the columns, or one of their paths, cannot be read.
    """
    heads, paths = [], []
    for column in re.split(r",(?![^\[]*\])", columns):  # a comma in brackets belongs to the path
        head, found, path = column.partition(":")
        if not found:
            raise click.ClickException(f"unexpected custom-columns spec: {column}, expected <header>:<json-path-expr>")
        heads.append(head)
        paths.append(_path(path))
    rows = [[",".join(map(_cell, _values(path, document))) or "<none>" for path in paths] for document in documents]
    return [heads, *rows] if headers else rows


def sorted_by(documents: Sequence[Document], path: str, *, somewhere: bool = True) -> list[Document]:
    """The documents sorted by a path: numbers and quantities by size, strings in natural order, missing values first.

    Raises:
        click.ClickException: the path cannot be read, or must lead `somewhere` and leads nowhere in any of them.
    """
    parsed = _path(path)
    keys = {id(document): next(iter(_values(parsed, document)), None) for document in documents}
    if somewhere and documents and all(key is None for key in keys.values()):
        shown = "{" + ("" if path.startswith(("{", ".")) else ".") + path.strip("{}") + "}"
        raise click.ClickException(f'couldn\'t find any field with path "{shown}" in the list of objects')
    return sorted(documents, key=cmp_to_key(lambda a, b: _order(keys[id(a)], keys[id(b)])))


def _path(text: str) -> Template:
    try:
        return relaxed(text)
    except JsonPathError as error:
        raise click.ClickException(str(error)) from None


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


def _order(one: Any, other: Any) -> int:
    if one is None or other is None:
        return (one is not None) - (other is not None)
    if isinstance(one, str) and isinstance(other, str):
        try:
            sizes: tuple[Any, Any] = quantity.parse(one), quantity.parse(other)
        except ValueError:
            sizes = _natural(one), _natural(other)
    else:
        sizes = (
            (one, other) if isinstance(one, int | float) and isinstance(other, int | float) else (str(one), str(other))
        )
    return int(sizes[0] > sizes[1]) - int(sizes[0] < sizes[1])


def _natural(text: str) -> list[tuple[bool, int, str]]:
    """Its parts: `web-10` comes after `web-9`."""
    return [(not part.isdecimal(), int(part) if part.isdecimal() else 0, part) for part in re.findall(r"\d+|\D+", text)]
