"""Finds the tests for the files that have changed.

A change to the product runs all unit tests, and the rows of `tests.check.testmap` for the file. A change below `tests/`
runs the tests that import or name the file.
"""

from __future__ import annotations

import re
import subprocess
from collections import defaultdict
from collections.abc import Iterable, Mapping
from functools import cache
from pathlib import Path, PurePosixPath
from typing import Final

from tests.check.parts import PARTS, ROOT, source_files
from tests.check.results import is_test_module
from tests.check.steps import DOCUMENT_TESTS
from tests.check.testmap import TESTS
from tests.support.manual import DEPLOY_GUIDE, FIRST_HOUR

EVERYTHING: Final = (
    "pyproject.toml",
    "installer/steersman_installer/requirements.lock",
    "tests/conftest.py",
    "tests/groups.py",
)
MANUAL: Final = "tests/e2e/clients/test_manual.py::test_the_commands_of_a_page_work"
DEPLOY_GUIDE_TEST: Final = "tests/provisioning/test_deploy_guide.py"
FIRST_HOUR_TEST: Final = "tests/e2e/clients/test_readme.py"
RUNS_COMMANDS: Final = re.compile(r"^(?<!-->\n)```sh$|^<!-- (?!not run|file).*-->\n```sh$", re.MULTILINE)
MANUAL_PAGE: Final = re.compile(r"examples/[^/]+/README\.md|docs/(guides|start)/[^/]+\.md")
IMPORT: Final = re.compile(r"^ *from (tests[\w.]*) import (\([^)]*|.*)", re.MULTILINE)
MODULE: Final = re.compile(r"\btests(?:\.\w+)+")  # in an import, or in a string that runs the module


class NoBaseError(Exception):
    """The repository has no main branch to compare with."""


def files(root: Path = ROOT) -> list[str]:
    """Return the files that have changed since the branch left main. Untracked files and former names count too."""

    def git(*words: str) -> str:
        return subprocess.run(["git", "-C", root, *words], capture_output=True, text=True, check=False).stdout

    base = git("merge-base", "HEAD", "main") or git("merge-base", "HEAD", "origin/main")
    if not base:
        raise NoBaseError("there is no branch main or origin/main to compare with")
    names = git("diff", "-z", "--name-only", "--no-renames", base.strip())
    names += git("ls-files", "-z", "--others", "--exclude-standard")
    return sorted(set(names.split("\0")) - {""})


def affected(changed: Iterable[str], root: Path = ROOT) -> list[str]:
    """Return the directories, modules and single tests to run for these files."""
    targets: set[str] = set()
    for file in changed:
        if file in EVERYTHING:
            targets |= {part.directory for part in PARTS.values()}
        elif file.startswith("tests/"):
            targets |= {*_users(file, root), *mapped(file)}
        elif file.endswith(".md"):
            targets |= {*DOCUMENT_TESTS, "tests/unit/test_manual_pages.py", *mapped(file)}
        else:
            targets |= {"tests/unit", *mapped(file)}
        if file in FIRST_HOUR:
            targets.add(FIRST_HOUR_TEST)
        elif file == DEPLOY_GUIDE:
            targets.add(DEPLOY_GUIDE_TEST)
        elif MANUAL_PAGE.fullmatch(file) and (root / file).exists() and RUNS_COMMANDS.search((root / file).read_text()):
            targets.add(f"{MANUAL}[{file}]")
    return sorted(target for target in targets if (root / target.split("::")[0]).exists())


def mapped(file: str) -> list[str]:
    """Return the tests of all rows that match a file."""
    return [f"tests/{test}" for prefix, tests in TESTS.items() if file.startswith(prefix) for test in tests]


def _users(file: str, root: Path) -> set[str]:
    """Return the test modules that use a file below tests/, directly or through other helpers."""
    sources = _sources(root)
    reached = {file} if file.endswith(".py") else _readers(PurePosixPath(file), sources)
    todo = list(reached)
    while todo:
        module = todo.pop().removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        new = _importers(root)[module] - reached - set(EVERYTHING)
        reached |= new
        todo += new
    directories = {str(PurePosixPath(path).parent) for path in reached if path.endswith("/conftest.py")}
    return directories | set(filter(is_test_module, reached))


def _readers(file: PurePosixPath, sources: Mapping[str, str]) -> set[str]:
    """Return the sources that name a data file, or else the nearest of its directories."""
    for path in (file, *file.parents[:-2]):
        start = '["/]' if path == file else r'(/|/ "|with_name\(")'  # a directory's name is often an ordinary word
        name = re.compile(start + re.escape(path.name) + '["/]')
        if readers := {source for source, text in sources.items() if name.search(text)}:
            return readers
    return set()


@cache
def _sources(root: Path) -> dict[str, str]:
    return {path: (root / path).read_text() for path in source_files("tests/*.py", root=root)}


@cache
def _importers(root: Path) -> dict[str, set[str]]:
    importers = defaultdict(set)
    for path, text in _sources(root).items():
        modules = MODULE.findall(text)
        for package, names in IMPORT.findall(text):
            modules += [f"{package}.{name}" for name in re.findall(r"\w+", names)]
        for module in modules:
            importers[module].add(path)
    return importers
