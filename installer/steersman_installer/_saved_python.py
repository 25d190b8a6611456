"""Keeps a process working when the host's Python is removed while it runs.

`steersman_installer.interpreter` copies this file into a release, whose Python imports it at each start. It therefore imports
nothing that takes time.
"""

import os
import sys
from importlib.machinery import ModuleSpec, PathFinder

SAVED = f"{sys.prefix}/saved-python"
LIBRARY = f"{sys.platlibdir}/python{sys.version_info.major}.{sys.version_info.minor}"
HOST_LIBRARY, SAVED_LIBRARY = f"{sys.base_prefix}/{LIBRARY}", f"{SAVED}/{LIBRARY}"


class SavedLibraryFinder:
    """Imports the standard library from the saved copy once the host's is gone."""

    @staticmethod
    def find_spec(name: str, path: list[str] | None, _target: object = None) -> ModuleSpec | None:
        if os.access(f"{sys.prefix}/host-python/stdlib", os.F_OK):
            return None
        return PathFinder.find_spec(
            name, [entry.replace(HOST_LIBRARY, SAVED_LIBRARY) for entry in (sys.path if path is None else path)]
        )


def install() -> None:
    sys.executable = f"{sys.prefix}/bin/python3"  # each child process chooses its Python again
    if sys.base_prefix == SAVED:  # the loader has read this variable, and other programs must not inherit our part
        ours = f"{sys.prefix}/host-python:{SAVED}/lib"
        if original := os.environ.pop("LD_LIBRARY_PATH", "").removeprefix(ours).removeprefix(":"):
            os.environ["LD_LIBRARY_PATH"] = original
    elif SAVED_LIBRARY not in sys.path:
        sys.path.append(SAVED_LIBRARY)  # a PythonPolicy may read only this path's directories
        sys.meta_path.insert(sys.meta_path.index(PathFinder), SavedLibraryFinder)  # type: ignore[arg-type]
