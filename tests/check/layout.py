"""A linter: pytest collects every file that has tests, and nothing imports such a file."""

from __future__ import annotations

import ast
import re
import sys
from collections.abc import Iterator
from pathlib import Path

from tests.check.machine import ROOT, source_files

# pytest does not look into directories with these names.
HIDDEN = re.compile(r"/(\.[^/]*|build|dist|venv|node_modules)/")
HAS_TESTS = re.compile(r"^((async )?def test_|class Test[A-Z])", re.MULTILINE)
IMPORTS_TESTS = re.compile(r"^ *(from|import) (tests|\.)[\w.]*( import (\([\w\s,]*|[\w ,]*))?\btest_", re.MULTILINE)


def problem(file: str, source: str) -> str | None:
    if "test_" in source and IMPORTS_TESTS.search(source):
        return "it imports a test module. Move what they share to a module of its own"
    if not Path(file).match("test_*.py"):
        if HAS_TESTS.search(source) and _defines_tests(source):
            return "pytest does not collect it. Name it test_*.py"
    elif HIDDEN.search(file) or not file.startswith(("tests/", "examples/")):  # a test runs those of the examples
        return "no tier runs it. Move it to a directory under tests/ that pytest looks into"
    return None


def _defines_tests(source: str) -> bool:
    """Return whether the tests are code, and not text in a string."""
    return any(re.match("test_|Test[A-Z]", getattr(node, "name", "")) for node in ast.parse(source).body)


def problems() -> Iterator[str]:
    for file in source_files("*.py"):
        if message := problem(file, (ROOT / file).read_text()):
            yield f"{file}: {message}"


if __name__ == "__main__":
    sys.exit("\n".join(problems()) or 0)
