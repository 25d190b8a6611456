"""Generate the SDK's files and the control plane's during a build of the light installation."""

from __future__ import annotations

import runpy
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


def is_needed(file: Path) -> bool:
    """Whether a test cluster can use this file of the control plane."""
    if file.parent.name == "etcd":  # of that store, only the parser of its address is loaded
        return file.name in ("__init__.py", "address.py")
    if file.name == "xterm.js":  # the dashboard's terminal: simulated pods have no shell
        return False
    return file.is_file() and file.suffix not in (".pyc", ".pyi")


class LightBuildHook(BuildHookInterface[Any]):
    """Runs before every build of this distribution."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        if (self.target_name, version) != ("wheel", "standard"):
            raise RuntimeError(
                "the light installation can only be a wheel: run `pip install` or `pip wheel`, without -e"
            )
        root = Path(self.root).parent
        sdk = runpy.run_path(str(root / "sdk" / "generate.py"))
        sdk["generate_sdk"](root, root / "sdk")
        sdk["generate_control"](root)
        for file in filter(is_needed, sorted((root / "control/steersman_control").rglob("*"))):
            build_data["force_include"][str(file)] = file.relative_to(root / "control").as_posix()
