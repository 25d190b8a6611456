"""Finds the tests that a change can break, by following imports.

It misses code that a test runs in another process, such as a lab's servers or `steer`.
"""

from __future__ import annotations

import ast
import subprocess
from collections import defaultdict
from collections.abc import Iterable, Set
from functools import cache
from pathlib import Path, PurePosixPath

from tests.check.parts import ROOT, source_files

# In a string literal, these words usually do not refer to the directory.
PACKAGES = {"cli", "common", "control", "node", "net", "lab", "installer", "sdk", "tests"}
EVERYTHING = (
    "pyproject.toml",
    "sdk/pyproject.toml",
    "installer/requirements.lock",
    "generate.py",
    "sdk/generate.py",
    "sdk/generate_models.py",
    "scripts/setup",
    "scripts/setup_venv.py",
    "tests/conftest.py",
)


class NoBaseError(Exception):
    """The repository has no main branch to compare with."""


def files(root: Path = ROOT) -> list[str]:
    """Return the files that have changed since the branch left main, including uncommitted and untracked files."""

    def git(*words: str) -> list[str]:
        result = subprocess.run(["git", "-C", root, *words], capture_output=True, text=True, check=False)
        return result.stdout.splitlines() if result.returncode == 0 else []

    base = next((commits[0] for name in ("main", "origin/main") if (commits := git("merge-base", "HEAD", name))), "")
    if not base:
        raise NoBaseError("there is no branch main or origin/main to compare with")
    return sorted({*git("diff", "--name-only", base), *git("ls-files", "--others", "--exclude-standard")})


def affected(changed: Iterable[str], root: Path = ROOT) -> list[str]:
    """The test files that a change of these files can break."""
    changed = set(changed)
    sources = _sources(root)
    test_files = {path for path in sources if path.startswith("tests/") and PurePosixPath(path).match("test_*.py")}
    if changed & set(EVERYTHING):
        return sorted(test_files)
    users = defaultdict(set)
    python = sources.keys() | {file for file in changed if file.endswith(".py")}  # includes deleted files
    for path, (modules, words) in sources.items():
        for used in _files(modules | {word for word in words if "." in word}, python):
            users[used].add(path)
        for directory in PurePosixPath(path).parents:
            users[str(directory / "conftest.py")].add(path)
        for file in changed - python:
            if _uses_file(file, path, modules, words):
                users[file].add(path)
    reached, todo = set(changed), list(changed)
    while todo:
        new = users[todo.pop()] - reached
        reached |= new
        todo += new
    return sorted(test_files & reached)


def _uses_file(file: str, path: str, modules: set[str], words: set[str]) -> bool:
    """Return whether the Python file `path` appears to use `file`, which is not a Python file.

    A .proto file is used by importing its stubs. Any other file counts if it is in or below the Python file's directory
    (except for top-level directories), or if a string literal has its name, its suffix pattern or its top-level
    directory.
    """
    file_path = PurePosixPath(file)
    if file_path.suffix == ".proto":
        stubs = ".".join(file_path.with_suffix("").parts[1:])
        return any(module.startswith(f"{stubs}_pb2") for module in modules)
    return PurePosixPath(path).parent in file_path.parents[:-2] or bool(
        {file_path.name, f"*{file_path.suffix}", file_path.parts[0]} - PACKAGES & words
    )


def _files(names: set[str], python: Set[str]) -> set[str]:
    """Return the source files of these modules and of their parent packages."""
    paths = set()
    for name in names:
        parts = name.split(".")
        for end in range(1, len(parts) + 1):
            stem = "/".join(parts[:end])
            paths |= {
                f"{top}{stem}{tail}" for top in ("", "sdk/", "common/", "cli/") for tail in (".py", "/__init__.py")
            } & python
    return paths


@cache
def _sources(root: Path) -> dict[str, tuple[set[str], set[str]]]:
    """Return the imports and string literals of each Python file. A literal may name a module to run."""
    return {path: _read(root / path, path) for path in source_files("*.py", root=root)}


def _read(file: Path, path: str) -> tuple[set[str], set[str]]:
    modules, words = set(), set()
    for node in ast.walk(ast.parse(file.read_bytes(), path)):
        match node:
            case ast.Import(names):
                modules |= {name.name for name in names}
            case ast.ImportFrom(module, names, level):
                package = PurePosixPath(path).parts[:-level] if level else ()
                start = ".".join((*package, *([module] if module else [])))
                modules |= {f"{start}.{name.name}" for name in names}
            case ast.Constant(str(text)) if len(text) < 100:
                words |= {text, *text.split("/")}
    return modules, words
