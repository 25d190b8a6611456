"""Loads the control plane into a test's process, without taking the name `control` from the test's project.

The package gets the name `PRIVATE_NAME`. Its modules have their own `__import__`, which leads their `import` statements
there. `sys.path` is not changed, so the servers' other packages, such as `node` and `net`, hide nothing either.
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


def embedded_simulation(servers_file: str) -> Any:
    """Return the class `EmbeddedSimulation`. `servers_file` is that of the module `steersman_servers`."""
    package_file = Path(servers_file).resolve().parent / PACKAGE / "__init__.py"
    imported_file = getattr(sys.modules.get(PACKAGE), "__file__", None)
    is_imported = imported_file is not None and Path(imported_file).resolve() == package_file  # by our own tests
    if not is_imported and not any(isinstance(finder, _Finder) for finder in sys.meta_path):
        sys.meta_path.insert(0, _Finder(package_file))
    return import_module(f"{PACKAGE if is_imported else PRIVATE_NAME}.simulation.embedded").EmbeddedSimulation


def _import(name: str, globals: Any = None, locals: Any = None, fromlist: Any = (), level: int = 0) -> ModuleType:  # noqa: A002
    if level == 0 and name.partition(".")[0] == PACKAGE:
        name = PRIVATE_NAME + name.removeprefix(PACKAGE)
    return builtins.__import__(name, globals, locals, fromlist, level)


_BUILTINS: Final = vars(builtins) | {"__import__": _import}


class _Loader(SourceFileLoader):
    def exec_module(self, module: ModuleType) -> None:
        vars(module)["__builtins__"] = _BUILTINS
        super().exec_module(module)


class _Finder:
    def __init__(self, package_file: Path) -> None:
        self._package_file = package_file

    def find_spec(self, name: str, path: Sequence[str] | None, _target: object = None, /) -> ModuleSpec | None:
        if name.partition(".")[0] != PRIVATE_NAME:
            return None
        spec = spec_from_file_location(name, self._package_file) if path is None else PathFinder.find_spec(name, path)
        if spec is not None and isinstance(spec.loader, SourceFileLoader):
            spec.loader = _Loader(name, spec.loader.path)
        return spec
