"""Reads the markers `suite` and `needs` from the source, so that listing or leaving out a module does not import it."""

from __future__ import annotations

import ast
from functools import cache
from pathlib import Path
from typing import NamedTuple

from tests.check.parts import ROOT


class Markers(NamedTuple):
    suite: str
    needs: tuple[str, ...]


@cache
def on_demand(root: Path = ROOT) -> dict[str, Markers]:
    """Return the markers of the modules that plain `./check` leaves out, by path."""
    modules = {}
    for path in sorted(root.glob("tests/**/test_*.py")):
        source = path.read_text()
        if "mark.suite" in source and (suite := _arguments(source, "suite")):
            modules[str(path.relative_to(root))] = Markers(suite[0], _arguments(source, "needs"))
    return modules


def _arguments(source: str, marker: str) -> tuple[str, ...]:
    for statement in ast.parse(source).body:
        if isinstance(statement, ast.Assign) and ast.unparse(statement.targets[0]) == "pytestmark":
            for node in ast.walk(statement):
                if isinstance(node, ast.Call) and ast.unparse(node.func) == f"pytest.mark.{marker}":
                    return tuple(map(ast.literal_eval, node.args))
    return ()
