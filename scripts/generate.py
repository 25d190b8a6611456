"""Generate the SDK's files, the servers' gRPC stubs and schemas, and the Grafana dashboards during a build."""

from __future__ import annotations

import runpy
import sys
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface


class GeneratedBuildHook(BuildHookInterface[Any]):
    """Runs before every build of this distribution, editable ones included."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        root = Path(self.root)
        sdk = runpy.run_path(str(root / "sdk" / "generate.py"))
        sdk["generate_sdk"](root, root / "sdk")
        sdk["generate_control"](root)
        sdk["generate"](root / "proto", "node/**/*.proto", root)
        sys.path.insert(0, str(root))  # the dashboards' modules import each other
        dashboards = runpy.run_path(str(root / "monitoring" / "grafana" / "dashboards.py"))
        for name, text in dashboards["files"]().items():
            sdk["write_if_changed"](dashboards["DIRECTORY"] / name, text.encode())
        if self.target_name == "wheel":
            build_data["force_include"]["lab/steersman_root.pth"] = "steersman_root.pth"
        if self.target_name == "wheel" and version == "standard":  # an editable installation imports it in place
            build_data["force_include"]["steersman_servers.py"] = "steersman_servers/__init__.py"
