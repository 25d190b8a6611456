"""Which tests a change can break, found by imports."""

from __future__ import annotations

import ast
import subprocess
from collections import defaultdict
from collections.abc import Iterable, Set
from functools import cache
from pathlib import Path, PurePosixPath

from tests.check.parts import ROOT

# Between quotes, these words usually mean something else.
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
    """There is nothing to compare with."""


def files(root: Path = ROOT) -> list[str]:
    """What has changed since the branch left main, and what is not committed."""

    def git(*words: str) -> list[str]:
        done = subprocess.run(["git", "-C", root, *words], capture_output=True, text=True, check=False)
        return done.stdout.splitlines() if done.returncode == 0 else []

    base = next((found[0] for name in ("main", "origin/main") if (found := git("merge-base", "HEAD", name))), "")
    if not base:
        raise NoBaseError("there is no branch main or origin/main to compare with")
    return sorted({*git("diff", "--name-only", base), *git("ls-files", "--others", "--exclude-standard")})


def affected(changed: Iterable[str], root: Path = ROOT) -> list[str]:
    """The test files that a change of these files can break."""
    changed = set(changed)
    sources = _sources(root)
    found = {path for path in sources if path.startswith("tests/") and PurePosixPath(path).match("test_*.py")}
    if changed & set(EVERYTHING):
        return sorted(found)
    users = defaultdict(set)
    python = sources.keys() | {file for file in changed if file.endswith(".py")}  # also what is no more
    for path, (modules, words) in sources.items():
        for used in _files(modules | {word for word in words if "." in word}, python):
            users[used].add(path)
        for folder in PurePosixPath(path).parents:
            users[str(folder / "conftest.py")].add(path)
        for file in changed - python:
            if _speaks_of(file, path, modules, words):
                users[file].add(path)
    reached, todo = set(changed), list(changed)
    while todo:
        new = users[todo.pop()] - reached
        reached |= new
        todo += new
    return sorted(found & reached)


def _speaks_of(file: str, path: str, modules: set[str], words: set[str]) -> bool:
    """Whether a Python file uses another file: that one lies beside it or below, or it names that one or the top folder
    that it is in.
    """
    where = PurePosixPath(file)
    if where.suffix == ".proto":
        stubs = ".".join(where.with_suffix("").parts[1:])
        return any(module.startswith(f"{stubs}_pb2") for module in modules)
    return PurePosixPath(path).parent in where.parents[:-2] or bool(
        {where.name, f"*{where.suffix}", where.parts[0]} - PACKAGES & words
    )


def _files(names: set[str], python: Set[str]) -> set[str]:
    """Where modules lie, each with the packages that it is in."""
    found = set()
    for name in names:
        parts = name.split(".")
        for end in range(1, len(parts) + 1):
            stem = "/".join(parts[:end])
            found |= {
                f"{top}{stem}{tail}" for top in ("", "sdk/", "common/", "cli/") for tail in (".py", "/__init__.py")
            } & python
    return found


@cache
def _sources(root: Path) -> dict[str, tuple[set[str], set[str]]]:
    """Each Python file, with the modules that it imports and the words that it has between quotes: a module may be
    started by its name.
    """
    listed = subprocess.run(
        ["git", "-C", root, "ls-files", "--cached", "--others", "--exclude-standard", "*.py"],
        capture_output=True,
        text=True,
        check=True,
    )
    return {path: _read(root / path, path) for path in listed.stdout.splitlines() if (root / path).exists()}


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
