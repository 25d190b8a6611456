"""Computes the values of a release from `-f` and the `--set` flags, as `helm` does.

Helm's library parses every file, key and value. It cannot apply a `--set` to existing values, so this module splits an
expression into its assignments, and stores each parsed value at its parsed path.
"""

from __future__ import annotations

import json
import re
import sys
import urllib.request
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from steersman.texts import decoded
from steersman_cli.packages.charts import ChartError, Values, merged
from steersman_cli.packages.library import _library
from steersman_cli.packages.library._integers import Integer, ValuePath
from steersman_common.transport import networkerrors

DOWNLOAD_TIMEOUT_S = 120  # as in Helm
_DOCUMENT_SEPARATOR = re.compile(r"^---[ \t\r]*(?:#.*)?$", re.MULTILINE)
_KEY = re.compile(r"((?:\\.|[^\\=])*)=", re.DOTALL)
_LITERAL_KEY = re.compile(r"([^=]*)=")
_VALUE = re.compile(r"(\{(?:\\.|[^\\}])*\}|(?:\\.|[^\\,])*\\?),?", re.DOTALL)
_JSON_GAP = re.compile(r"\s*(,|\Z)?")


@dataclass(frozen=True, slots=True)
class ValueFlags:
    """The arguments of the flags that give values, in the order in which Helm applies them."""

    values: Sequence[str] = ()
    set_json: Sequence[str] = ()
    set: Sequence[str] = ()
    set_string: Sequence[str] = ()
    set_file: Sequence[str] = ()
    set_literal: Sequence[str] = ()


def requested_values(flags: ValueFlags) -> Values:
    """The values that the user supplies. Raises ChartError."""
    values: Values = {}
    for file in flags.values:
        values = merged(values, _values_file(file))
    expressions = {
        "--set-json": flags.set_json,
        "--set": flags.set,
        "--set-string": flags.set_string,
        "--set-file": flags.set_file,
        "--set-literal": flags.set_literal,
    }
    for flag, arguments in expressions.items():
        for expression in arguments:
            try:
                values = _apply_flag(values, flag, expression)
            except (ChartError, json.JSONDecodeError) as error:
                raise ChartError(f"failed parsing {flag} data: {error}") from None
    return values


def _read(source: str) -> bytes:
    """The contents of a file, of a URL, or of standard input for `-`."""
    try:
        if source.strip() == "-":
            return sys.stdin.buffer.read()
        if source.startswith(("http://", "https://")):
            with urllib.request.urlopen(source, timeout=DOWNLOAD_TIMEOUT_S) as response:  # noqa: S310
                return bytes(response.read())
        return Path(source).read_bytes()
    except OSError as error:
        raise ChartError(f"{source}: {networkerrors.describe(error)}") from None


def _values_file(source: str) -> Values:
    content = _read(source)
    values: Values = {}
    earlier_lines = 0
    try:
        text = decoded(content).removesuffix("\n") + "\n"  # Helm ends the last line, which matters in a block scalar
        for document in _DOCUMENT_SEPARATOR.split(text):
            with _library.errors() as library:  # the padding keeps the line numbers of errors
                values = merged(values, library.values_from_yaml("\n" * earlier_lines + document) or {})
            earlier_lines += document.count("\n")
    except (ChartError, ValueError) as error:
        raise ChartError(f"failed to parse {source}: {error}") from None
    return values


def _apply_flag(values: Values, flag: str, expression: str) -> Values:
    if flag == "--set-json" and expression.lstrip().startswith("{"):
        return merged(values, json.loads(expression))
    with _library.errors() as library:
        parse = library.parse_set_literal if flag == "--set-literal" else library.parse_set_string_values
        for key, value in _assignments(library, flag, expression):
            if path := _path_in(parse(f"{key}=x")):
                _assign(values, path, value, key)
    return values


def _assignments(library: Any, flag: str, expression: str) -> Iterator[tuple[str, Any]]:
    """The unparsed keys of an expression, each with its parsed value."""
    position = 0
    while position < len(expression):
        key = (_LITERAL_KEY if flag == "--set-literal" else _KEY).match(expression, position)
        if key is None:
            raise ChartError(f'key "{expression[position:]}" has no value')
        if flag == "--set-literal":
            value, position = expression[key.end() :], len(expression)
        elif flag == "--set-json":
            value, position = _json_value(expression, key.end())
        else:
            text = _VALUE.match(expression, key.end())
            assert text is not None  # the pattern matches the empty string
            value, position = _typed(library, flag, text[1]), text.end()
        yield key[1], value


def _json_value(expression: str, start: int) -> tuple[Any, int]:
    """The JSON value at `start`, and the position of the next key. An empty value is null."""
    before = _JSON_GAP.match(expression, start)
    assert before is not None
    if before[1] is not None:
        return None, before.end()
    value, end = json.JSONDecoder().raw_decode(expression, before.end())
    after = _JSON_GAP.match(expression, end)
    assert after is not None
    return value, after.end()


def _typed(library: Any, flag: str, text: str) -> Any:
    def convert(item: Any) -> Any:
        if flag == "--set-file" and text:
            return _read(item).decode(errors="replace")
        return Integer(item) if type(item) is int else item

    parse = library.parse_set_string if flag == "--set" else library.parse_set_string_values
    value = parse(f"value={text}")["value"]
    return [convert(item) for item in value] if isinstance(value, list) else convert(value)


def _path_in(node: Any) -> ValuePath:
    """The path of the only value in the result of one assignment."""
    path: list[str | int] = []
    while isinstance(node, dict | list):
        if not node:
            return ()
        path.append(next(iter(node)) if isinstance(node, dict) else len(node) - 1)
        node = node[path[-1]]  # type: ignore[index]
    return tuple(path)


def _assign(node: Any, path: ValuePath, value: Any, key: str) -> None:
    """Store a value, and create the maps and lists that lead to it. Other list items and keys are kept."""
    step, rest = path[0], path[1:]
    if isinstance(step, int):
        node.extend([None] * (step + 1 - len(node)))
    if not rest:
        node[step] = value
        return
    container = list if isinstance(rest[0], int) else dict
    if isinstance(step, str):
        node.setdefault(step, container())
    elif node[step] is None or (container is dict and not isinstance(node[step], dict)):
        node[step] = container()
    if not isinstance(node[step], container):
        expected = "a list" if container is list else "a map"
        raise ChartError(
            f"cannot set {key}: an earlier flag or values file sets {step} to a value that is not {expected}"
        )
    _assign(node[step], rest, value, key)
