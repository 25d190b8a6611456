"""The guided tour names only files and symbols that exist."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
TOUR = (ROOT / "docs/internals/tour.md").read_text()
STOPS = [section for section in TOUR.split("\n## ") if section[0].isdigit()]
READING = re.compile(r"^- \[(\S+)\]\(\.\./\.\./\1\): (.+)$", re.MULTILINE)
SOURCE_LINK = re.compile(r"\]\(\.\./\.\./(\S+?\.py)\)")
SYMBOL = re.compile(r"`([A-Za-z_][\w.]*)`")
NOT_SYMBOLS = {"steer", "created", "configured", "unchanged"}

each_stop = pytest.mark.parametrize("stop", STOPS, ids=lambda stop: stop.partition("\n")[0])


def definitions(path: str) -> set[str]:
    """The functions and classes of a file, and its methods as `Class.method`."""
    names = set()
    for node in ast.parse((ROOT / path).read_text()).body:
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
            names.add(node.name)
        if isinstance(node, ast.ClassDef):
            methods = (member for member in node.body if isinstance(member, ast.FunctionDef | ast.AsyncFunctionDef))
            names.update(f"{node.name}.{method.name}" for method in methods)
    return names


def test_the_stops_are_numbered_in_order() -> None:
    assert STOPS
    assert [int(stop.partition(".")[0]) for stop in STOPS] == list(range(1, len(STOPS) + 1))


@each_stop
def test_the_reading_list_names_symbols_of_the_linked_files(stop: str) -> None:
    reading = READING.findall(stop)
    assert len(reading) == stop.count("\n- ") > 0, "write each item as: - [PATH](../../PATH): `symbol`, `symbol`"
    for path, selection in reading:
        symbols = set(SYMBOL.findall(selection))
        assert symbols or selection.startswith("whole file"), path
        assert symbols - definitions(path) == set(), path


@each_stop
def test_the_text_names_symbols_of_the_files_of_its_stop(stop: str) -> None:
    defined = {name for path in SOURCE_LINK.findall(stop) for name in definitions(path)}
    methods = {name.rpartition(".")[2] for name in defined}
    assert set(SYMBOL.findall(stop)) - defined - methods - NOT_SYMBOLS == set()
