"""Generate the SDK's files and the control plane's during a build of the light installation."""

from __future__ import annotations

import runpy
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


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
        build_data["force_include"] |= sdk["moved_module_stubs"](root / "sdk")
