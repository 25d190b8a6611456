"""Prints tables, result lines and warnings.

Text from objects is written by other users, and a terminal would act on control characters in it. Output for people goes
through `printable`. Logs, exec streams and machine-readable formats do not.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final

import click

from steersman_cli.framework.options import F
from steersman_cli.framework.yamltext import yaml_text
from steersman_common.text.terminal import CELL_ESCAPES, printable

WARNING_COUNT: Final = "warning_count"  # the key in the `meta` of click's context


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


def formats_option(*formats: str, default: str | None = "text") -> Callable[[F], F]:
    """Add `-o` with these formats. Most commands use `format_option`."""
    return click.option(
        "-o", "--output", type=click.Choice(formats), default=default, show_default=True, help="Output format."
    )


DATA_FORMATS: Final = ("json", "yaml")
format_option = formats_option("text", *DATA_FORMATS)
yaml_option = formats_option(*DATA_FORMATS, default="yaml")
json_option = formats_option("text", "json")  # for streams of JSON lines, and where Helm prints the YAML
headers_option = click.option("--no-headers", is_flag=True, help="Do not print column headers.")


def print_data(output: str, document: Any) -> None:
    """Print a document in one of the `DATA_FORMATS`."""
    text = json.dumps(document, indent=2) + "\n"
    click.echo(yaml_text(json.loads(text), sort_keys=False) if output == "yaml" else text, nl=False)


def print_outcome(output: str, document: Any, *lines: str) -> None:
    """Print a command's result: the document for programs, or the lines for people."""
    if output in DATA_FORMATS:
        print_data(output, document)
    else:
        for line in lines:
            print_line(line)


def print_line(text: str, *, err: bool = False) -> None:
    """Print a line with control characters escaped. With `err`, print it to standard error."""
    click.echo(printable(text), err=err)


def print_warnings(warnings: Iterable[str]) -> None:
    context = click.get_current_context(silent=True)
    for warning in warnings:
        if context is not None:
            context.meta[WARNING_COUNT] = context.meta.get(WARNING_COUNT, 0) + 1
        click.secho(f"Warning: {printable(warning)}", err=True, fg="yellow")
