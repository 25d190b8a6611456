"""The printer columns of a CustomResourceDefinition: their validation, and the table rows that they produce.

Kubernetes does not parse a column's JSONPath when the definition is written, and public charts contain paths that do not
parse. Such a definition is accepted with a warning. As in Kubernetes, the table then ends before that column.

A cell's text is truncated at 32,768 characters.
"""

from __future__ import annotations

import datetime as dt
import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final

from steersman.document import Document
from steersman_common.text.gojson import go_json
from steersman_common.text.jsonpath import Budget
from steersman_control.registry import codec
from steersman_control.registry.custom import jsonpath
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.resources import Column
from steersman_control.registry.tables import age, created

Columns = Sequence[Mapping[str, Any]]

NAME: Final = Column("Name", "string", "Name must be unique within a namespace.", format="name")
AGE_COLUMN: Final = {
    "name": "Age",
    "type": "date",
    "jsonPath": ".metadata.creationTimestamp",
    "description": "CreationTimestamp is a timestamp representing the server time when this object was created.",
}
COLUMN_TYPES: Final = ("boolean", "date", "integer", "number", "string")
COLUMN_FORMATS: Final = ("int32", "int64", "float", "double", "byte", "date", "date-time", "password")
COLUMN_LIMIT: Final = 100  # columns that a table shows; public CRDs have up to 15
EXPONENT_FROM: Final = 1e21  # Go writes larger numbers with an exponent
CELL_LIMIT: Final = 32 << 10  # characters in one cell of a table


def validate(columns: Columns, path: str, errors: ErrorList) -> None:
    """Check the columns of one version by Kubernetes' rules."""
    for index, column in enumerate(columns):
        column_path = at(path, index)
        if not column.get("name"):
            errors.required(f"{column_path}.name")
        if not column.get("type"):
            errors.required(f"{column_path}.type", "must be one of " + ",".join(COLUMN_TYPES))
        for field, known in (("type", COLUMN_TYPES), ("format", COLUMN_FORMATS)):
            if column.get(field) and column[field] not in known:
                errors.invalid(f"{column_path}.{field}", column[field], "must be one of " + ",".join(sorted(known)))
        if not column.get("jsonPath"):
            errors.required(f"{column_path}.JSONPath")  # Kubernetes' spelling
        elif not column["jsonPath"].startswith("."):
            errors.invalid(f"{column_path}.JSONPath", column["jsonPath"], "must be a simple json path starting with .")


def warnings(definition: Document) -> list[str]:
    """Return a warning for each version whose table cannot show all its columns."""
    messages = []
    for index, version in enumerate(definition["spec"]["versions"]):
        count, problem = _printable(version.get("additionalPrinterColumns") or ())
        if problem:
            column_path = f"spec.versions[{index}].additionalPrinterColumns[{count}]"
            messages.append(f"{column_path}: this column and the following columns are not shown: {problem}")
    return messages


def table_of(version: Mapping[str, Any]) -> tuple[tuple[Column, ...], Callable[[Document, dt.datetime], list[Any]]]:
    """Return the columns of a version's table, and the function that builds a row."""
    declared = version.get("additionalPrinterColumns") or [AGE_COLUMN]
    columns = declared[: _printable(declared)[0]]

    def row(document: Document, now: dt.datetime) -> list[Any]:
        cells: list[Any] = [document["metadata"]["name"]]
        budget = Budget(jsonpath.STEP_LIMIT)
        for column in columns:
            if column["jsonPath"] == ".metadata.creationTimestamp" and column["type"] == "date":
                cells.append(created(document, now))
            else:
                try:
                    cells.append(_cell(column["type"], jsonpath.find(document, column["jsonPath"], budget), now))
                except ValueError as error:
                    cells.append(f"<{error}>"[:CELL_LIMIT] if column["type"] == "string" else None)
        return cells

    return (NAME, *map(_column, columns)), row


def _printable(columns: Columns) -> tuple[int, str]:
    """Return how many columns can be shown, and what is wrong with the next column."""
    for index, column in enumerate(columns):
        if index == COLUMN_LIMIT:
            return index, f"a table has at most {COLUMN_LIMIT} additional columns"
        try:
            jsonpath.parse(column["jsonPath"])
        except ValueError as error:
            return index, f"jsonPath is invalid: {error}"
    return len(columns), ""


def _column(column: Mapping[str, Any]) -> Column:
    return Column(
        column["name"],
        column["type"],
        column.get("description", "")
        or f"Custom resource definition column (in JSONPath format): {column['jsonPath']}",
        column.get("priority", 0),
        column.get("format", ""),
    )


def _cell(column_type: str, values: list[Any], now: dt.datetime) -> Any:
    """Build a cell from the first value that the path selects, as Kubernetes does."""
    if not values:
        return None
    value = values[0]
    is_number = isinstance(value, int | float) and not isinstance(value, bool)
    match column_type:
        case "integer":
            return int(value) if is_number else None
        case "number":
            return value if is_number else None
        case "boolean":
            return value if isinstance(value, bool) else None
        case "date":
            try:
                return age(value, now) if isinstance(value, str) else None
            except ValueError:
                return "<invalid>"
    if value is None:
        return "<no value>"
    text = value if isinstance(value, str) else go_json(json.loads(codec.text(value), parse_float=_shortest_number))
    return text if len(text) <= CELL_LIMIT else text[:CELL_LIMIT] + "…"


def _shortest_number(text: str) -> float:
    """Parse a number so that it is written as Go writes it: 2.0 as 2."""
    number = float(text)
    return int(number) if number.is_integer() and abs(number) < EXPONENT_FROM else number
