"""Generate the SDK's files, the servers' gRPC stubs and schemas, and the Grafana dashboards during a build."""

from __future__ import annotations

import runpy
import subprocess
import sys
from pathlib import Path
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

DASHBOARDS = "steersman_monitoring.grafana.dashboards"


class GeneratedBuildHook(BuildHookInterface[Any]):
    """Runs before every build of this distribution, editable ones included."""

    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        root = Path(self.root)
        sdk = runpy.run_path(str(root / "sdk" / "generate.py"))
        sdk["generate_sdk"](root, root / "sdk")
        sdk["generate_control"](root)
        sdk["generate"](root / "proto", "steersman_node/**/*.proto", root / "node")
        subprocess.run([sys.executable, "-B", "-m", DASHBOARDS], cwd=root / "monitoring", check=True)
        if self.target_name == "wheel":
            build_data["force_include"]["lab/steersman_root.pth"] = "steersman_root.pth"
