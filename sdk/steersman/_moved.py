"""Keeps released modules importable under their old names after their code has left the SDK.

`steersman.__path__` ends with an entry that is not a directory. Python asks `_Finder` about that entry, so `import`,
`python -m` and `pkgutil` all see the old names. Nothing is loaded until an old name is imported.
"""

from __future__ import annotations

import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from types import CodeType, ModuleType

# Importing these warns that they are internal to the servers.
DEPRECATED = (
    "annotations",
    "cancellation",
    "csivolumes",
    "eventloop",
    "intree",
    "labels",
    "limits",
    "localvolumes",
    "logs",
    "mesh",
    "networkpolicies",
)
_COMPOSE = ("builds", "containers", "convert", "networking", "notes", "project", "running", "scheduling", "storage")
_IN_COMMON = {
    "annotations": "annotations",
    "cancellation": "process.cancellation",
    "changes": "changes",
    "csivolumes": "volumes.csi",
    "eventloop": "process.eventloop",
    "gojson": "text.gojson",
    "images": "images",
    "images.packing": "images.packing",
    "images.reference": "images.reference",
    "intree": "pods.intree",
    "labels": "labels",
    "limits": "process.limits",
    "localvolumes": "volumes.local",
    "logs": "process.logs",
    "mesh": "network.mesh",
    "networkpolicies": "network.networkpolicies",
    "references": "pods.references",
    "snapshots": "backups.snapshots",
}
_IN_CLI = (
    "compose",
    *(f"compose.{name}" for name in _COMPOSE),
    "images.buildah",
    "otlp",
    "packages",
    "packages.charts",
    "packages.repositories",
)
_IN_STORAGE = ("images.archives", "images.cluster_registry", "images.transfer")
MOVED = {
    **{f"steersman.{name}": f"steersman_common.{target}" for name, target in _IN_COMMON.items()},
    **{f"steersman.{name}": f"steersman_cli.{name}" for name in _IN_CLI},
    **{f"steersman.{name}": f"steersman_storage.{name}" for name in _IN_STORAGE},
    "steersman.cli": "steersman_cli",
    "steersman.cli.__main__": "steersman_cli.__main__",
    "steersman.cli.main": "steersman_cli.main",
    "steersman.debian": "steersman_cli.machine.debian",
    "steersman.images.registry": "steersman_storage.images.cluster_registry",
}
RENAMED = {
    "steersman.images.registry": {"Registry": "ClusterRegistry", "Held": "StoredImage", "SILENT_S": "READ_TIMEOUT_S"},
    "steersman.networkpolicies": {"Policy": "ParsedNetworkPolicy"},
}
PACKAGES = {name.rpartition(".")[0] for name in MOVED}
_ENTRY_PREFIX = f"{__file__}#"  # followed by a package's name


class _OldModule(ModuleType):
    """A copy of a moved module's names. Assignments also reach the moved module, so that patches take effect."""

    def __setattr__(self, name: str, value: object) -> None:
        super().__setattr__(name, value)
        if not name.startswith("_") and self.__name__ not in PACKAGES:
            setattr(import_module(MOVED[self.__name__]), name, value)


class _Finder:
    """Finds and loads the moved modules of one package. The class itself is a hook for `sys.path_hooks`."""

    def __init__(self, entry: str) -> None:
        if not str(entry).startswith(_ENTRY_PREFIX):
            raise ImportError(entry)
        self._package = entry.removeprefix(_ENTRY_PREFIX)

    def iter_modules(self, prefix: str) -> list[tuple[str, bool]]:
        children = [name for name in MOVED if name.rpartition(".")[0] == self._package]
        return [(prefix + name.rpartition(".")[2], name in PACKAGES) for name in children]

    def find_spec(self, name: str, _target: ModuleType | None = None) -> ModuleSpec | None:
        if name not in MOVED:
            return None
        spec = ModuleSpec(name, self, origin=__file__)  # type: ignore[arg-type]  # importlib.abc is slow to import
        spec.submodule_search_locations = [_ENTRY_PREFIX + name] if name in PACKAGES else None
        return spec

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        return _OldModule(spec.name)

    def exec_module(self, module: ModuleType) -> None:
        name, names = module.__name__, vars(module)
        if name in PACKAGES:
            return
        target, deprecation = import_module(MOVED[name]), import_module("steersman.deprecation")
        names.update({key: value for key, value in vars(target).items() if key not in names or key == "__doc__"})
        names.update({old: getattr(target, new) for old, new in RENAMED.get(name, {}).items()})
        if name.removeprefix("steersman.") in DEPRECATED:
            names["warn_internal_module"] = deprecation.warn_internal_module  # the released modules had this name
            deprecation.warn_internal_module(name)
        elif name == "steersman.images.registry":
            deprecation.warn_moved_module(name, "steersman.images.cluster_registry")

    def get_code(self, name: str) -> CodeType:
        """Return the code that `python -m` runs."""
        return compile(f"import runpy; runpy.run_module({MOVED[name]!r}, run_name='__main__')", __file__, "exec")


def install() -> str:
    """Register the finder, and return its entry for `steersman.__path__`."""
    sys.path_hooks.insert(0, _Finder)
    return f"{_ENTRY_PREFIX}steersman"
