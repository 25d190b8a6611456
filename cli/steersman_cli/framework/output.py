"""Prints tables, result lines and warnings.

Text from objects is written by other users, and a terminal would act on control characters in it. Output for people goes
through `printable`. Logs, exec streams and machine-readable formats do not.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Sequence
from typing import Any

import click

from steersman_common.terminal import CELL_ESCAPES, printable


def rows_of(table: dict[str, Any], *, wide: bool, headers: bool, namespaces: bool) -> list[list[str]]:
    """The cells of a meta.k8s.io/v1 Table; columns of priority above 0 only when `wide`."""
    columns = [i for i, column in enumerate(table["columnDefinitions"]) if wide or not column.get("priority")]
    rows: list[list[str]] = []
    if headers:
        titles = [str(table["columnDefinitions"][i]["name"]).upper() for i in columns]
        rows.append(["NAMESPACE", *titles] if namespaces else titles)
    for row in table.get("rows", ()):
        cells = [_cell(row["cells"][i]) for i in columns]
        if namespaces:
            cells.insert(0, row.get("object", {}).get("metadata", {}).get("namespace", ""))
        rows.append(cells)
    return rows


def _cell(value: Any) -> str:
    return "<none>" if value is None else str(value).lower() if isinstance(value, bool) else str(value)


def aligned(rows: Sequence[Sequence[str]], gap: int = 3, widths: list[int] | None = None) -> list[str]:
    """Lines with columns padded to their widest cell, `gap` spaces apart.

    `widths` holds minimum column widths, and is updated in place. Pass it when printing a table row by row.
    """
    if not rows:
        return []
    rows = [[cell.translate(CELL_ESCAPES) for cell in row] for row in rows]
    widths = [] if widths is None else widths
    widths += [0] * (len(rows[0]) - len(widths))
    widths[:] = [max(width, *(len(row[i]) for row in rows)) for i, width in enumerate(widths)]
    return [
        (" " * gap).join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)).rstrip() for row in rows
    ]


def print_rows(rows: Sequence[Sequence[str]], widths: list[int] | None = None) -> None:
    for line in aligned(rows, widths=widths):
        click.echo(line)


format_option = click.option(
    "-o", "--output", type=click.Choice(["text", "json"]), default="text", show_default=True, help="Output format."
)


def print_json(document: Any) -> None:
    click.echo(json.dumps(document, indent=2))


def print_line(text: str, *, err: bool = False) -> None:
    """Print a line with control characters escaped. With `err`, print it to standard error."""
    click.echo(printable(text), err=err)


def print_warnings(warnings: Iterable[str]) -> None:
    for warning in warnings:
        click.secho(f"Warning: {printable(warning)}", err=True, fg="yellow")
