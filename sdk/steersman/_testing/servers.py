"""Loads the control plane into a test's process, without taking the name `control` from the test's project.

The project may have a package `control` of its own, so ours is loaded a second time as `_steersman_control`:

1. `_PrivateFinder` answers for that name with the files of our `control`.
2. Those files say `from control.store import …`. `_PrivateLoader` gives each module its own `__import__`, which
   translates the name. An `import` statement looks that function up in its module's `__builtins__`, so no other module
   is affected.

An alias in `sys.modules` would not do, because the project's modules would see it too. `sys.path` is not changed
either, so the servers' other packages, such as `node` and `net`, hide nothing.
"""

from __future__ import annotations

import builtins
import sys
from collections.abc import Sequence
from importlib import import_module
from importlib.machinery import ModuleSpec, PathFinder, SourceFileLoader
from importlib.util import spec_from_file_location
from pathlib import Path
from types import ModuleType
from typing import Any, Final

PACKAGE: Final = "control"
PRIVATE_NAME: Final = "_steersman_control"
EMBEDDED: Final = "control.simulation.embedded"


def embedded_simulation(servers_file: str) -> Any:
    """Return the class `EmbeddedSimulation`. `servers_file` is that of the module `steersman_servers`."""
    package_file = Path(servers_file).resolve().parent / PACKAGE / "__init__.py"
    if _is_imported(package_file):
        return import_module(EMBEDDED).EmbeddedSimulation
    if not any(isinstance(finder, _PrivateFinder) for finder in sys.meta_path):
        sys.meta_path.insert(0, _PrivateFinder(package_file))
    return import_module(_private_name(EMBEDDED)).EmbeddedSimulation


def _is_imported(package_file: Path) -> bool:
    """Whether the name `control` already stands for our package, as it does in our own tests."""
    imported_file = getattr(sys.modules.get(PACKAGE), "__file__", None)
    return imported_file is not None and Path(imported_file).resolve() == package_file


def _private_name(module: str) -> str:
    """Translate `control.store` to `_steersman_control.store`. Other names stay as they are."""
    package, dot, rest = module.partition(".")
    return f"{PRIVATE_NAME}{dot}{rest}" if package == PACKAGE else module


def _import(name: str, globals: Any = None, locals: Any = None, fromlist: Any = (), level: int = 0) -> ModuleType:  # noqa: A002
    """The `__import__` of the private modules. A relative import already starts from a private name."""
    is_relative = level > 0
    return builtins.__import__(name if is_relative else _private_name(name), globals, locals, fromlist, level)


_PRIVATE_BUILTINS: Final = vars(builtins) | {"__import__": _import}


class _PrivateLoader(SourceFileLoader):
    """Runs a module with `_import` as its `__import__`."""

    def exec_module(self, module: ModuleType) -> None:
        vars(module)["__builtins__"] = _PRIVATE_BUILTINS
        super().exec_module(module)


class _PrivateFinder:
    """Finds the modules below `PRIVATE_NAME` in the directory of our package `control`."""

    def __init__(self, package_file: Path) -> None:
        self._package_file = package_file

    def find_spec(self, name: str, path: Sequence[str] | None, _target: object = None, /) -> ModuleSpec | None:
        if name.partition(".")[0] != PRIVATE_NAME:
            return None
        if name == PRIVATE_NAME:
            spec = spec_from_file_location(name, self._package_file)
        else:
            spec = PathFinder.find_spec(name, path)
        if spec is not None and isinstance(spec.loader, SourceFileLoader):
            spec.loader = _PrivateLoader(name, spec.loader.path)
        return spec
