"""Imports and collects tests once, so that each forked process starts its first test within milliseconds."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import redirect_stdout
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from io import StringIO
from types import CodeType
from typing import Any

import pytest

from tests.check.machine import ROOT

# pytest-rerunfailures starts a thread, and a process with threads must not fork.
OPTIONS = ("--capture=no", "--tb=line", "--timeout=0", "-p", "no:cacheprovider", "-p", "no:rerunfailures")


class CollectionError(Exception):
    """pytest could not import the tests. The message is its output."""


class _Replacements:
    """An import hook that loads other code for some source files."""

    def __init__(self, code: Mapping[str, CodeType]) -> None:
        self._code = {str(ROOT / file): replacement for file, replacement in code.items()}
        loaded = self._code.keys() & {vars(module).get("__file__") for module in list(sys.modules.values())}
        assert not loaded, f"imported too early to be replaced: {loaded}"

    def find_spec(self, name: str, path: Sequence[str] | None, _target: object = None) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path)
        if spec is None or spec.origin not in self._code:
            return None
        code = self._code[spec.origin]

        class Loader(SourceFileLoader):
            def get_code(self, fullname: str) -> CodeType:
                return code

        spec.loader = Loader(name, spec.origin)
        return spec


class Session:
    """A pytest plug-in that hands the collected tests to `work`, instead of running them all."""

    def __init__(self, work: Callable[[Session], None]) -> None:
        self.items: dict[str, pytest.Item] = {}
        self.has_started = False
        self.error: BaseException | None = None
        self._work = work
        self._stdout = sys.stdout
        self._has_failed = False

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtestloop(self, session: pytest.Session) -> bool:
        if not session.testsfailed:
            self.has_started = True
            self.items = {item.nodeid: item for item in session.items}
            try:
                with redirect_stdout(self._stdout):
                    self._work(self)
            except BaseException as error:  # pytest would only print it
                self.error = error
        return True

    def pytest_runtest_logreport(self, report: pytest.TestReport) -> None:
        self._has_failed |= report.failed

    def passes(self, test: str, following: str | None) -> bool:
        """Run a test. The fixtures that it shares with the following test stay."""
        item = self.items[test]
        self._has_failed = False
        item.ihook.pytest_runtest_protocol(item=item, nextitem=self.items[following] if following else None)
        return not self._has_failed


def silence() -> None:
    """Discard all further output of this process."""
    nowhere = os.open(os.devnull, os.O_WRONLY)
    os.dup2(nowhere, sys.__stdout__.fileno())
    os.dup2(nowhere, sys.__stderr__.fileno())


def collect(modules: Sequence[str], code: Mapping[str, CodeType], work: Callable[[Session], Any]) -> None:
    """Collect test modules with other code for some source files, and call `work`. A process can do this only once."""
    sys.meta_path.insert(0, _Replacements(code))
    session = Session(work)
    with redirect_stdout(StringIO()) as output:
        pytest.main([*modules, *OPTIONS], plugins=[session])
    if session.error:
        raise session.error
    if not session.has_started:
        raise CollectionError(output.getvalue())
