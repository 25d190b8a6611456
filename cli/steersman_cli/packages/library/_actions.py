"""Runs Helm's actions that change a release, each in a process that is called `helm`.

Helm's library uses the name of its process as the field manager of server-side apply. Under any other name, `helm
upgrade` would conflict with the fields that `steer package` has set, and the reverse.
"""

from __future__ import annotations

import json
import subprocess
import sys
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from steersman_cli.packages.charts import ChartError, Values
from steersman_cli.packages.fieldmanager import FIELD_MANAGER
from steersman_cli.packages.library import _library
from steersman_cli.packages.process import forward_signals
from steersman_common.text.shell import shell_command


def run(
    action: str,
    config: Mapping[str, Any],
    name: str,
    options: Mapping[str, Any],
    chart: Path | None = None,
    values: Values | None = None,
) -> Any:
    """Run install, upgrade, rollback, uninstall or test_run on the release `name`. Raises ChartError."""
    request = {
        "action": action,
        "config": config,
        "name": name,
        "options": options,
        "chart": str(chart),
        "values": values,
        "library_directory": str(Path(_library.load().__file__).parents[1]),
    }
    # Python finds its standard library relative to argv[0], so that path stays in the interpreter's directory.
    python = Path(getattr(sys, "_base_executable", sys.executable)).resolve()
    command = [str(python.with_name(FIELD_MANAGER)), "-I", "-S", str(Path(__file__).with_name("_worker.py"))]
    with (
        subprocess.Popen(command, executable=python, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as worker,
        forward_signals(worker),
    ):
        output, _ = worker.communicate(json.dumps(request).encode())
    if worker.returncode:
        raise ChartError(
            f"Helm was interrupted (exit code {worker.returncode}): check the release with "
            f"`{shell_command('steer package history {}', name)}`"
        )
    response = json.loads(output)
    if "error" in response:
        raise ChartError(response["error"])
    return response["result"]
