"""Runs Helm's actions that change a release, each in a process that is called `helm`.

Helm's library uses the name of its process as the field manager of server-side apply. Under any other name, `helm
upgrade` would conflict with the fields that `steer package` has set, and the reverse.
"""

from __future__ import annotations

import json
import re
import signal
import subprocess
import sys
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman_cli.packages import _library
from steersman_cli.packages.charts import ChartError, Values

FIELD_MANAGER = "helm"
_EARLIER_MANAGER = re.compile(r"[Pp]ython[\d.]*(\.exe)?")  # Steersman 0.2 ran the library in its own process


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
    with subprocess.Popen(command, executable=python, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as worker:
        handlers = {
            number: signal.signal(number, lambda *_: worker.terminate()) for number in (signal.SIGINT, signal.SIGTERM)
        }
        try:
            output, _ = worker.communicate(json.dumps(request).encode())
        finally:
            for number, handler in handlers.items():
                signal.signal(number, handler)
    if worker.returncode:
        raise ChartError(
            f"Helm was interrupted (exit code {worker.returncode}): check the release with `steer package history {name}`"
        )
    response = json.loads(output)
    if "error" in response:
        raise ChartError(response["error"])
    return response["result"]


async def rename_earlier_manager(client: AsyncClient, objects: Iterable[Mapping[str, Any]]) -> None:
    """Give the fields that an earlier version of `steer package` applied to Helm's field manager."""
    for document in objects:
        kind, metadata = f"{document['apiVersion']}/{document['kind']}", document["metadata"]
        try:
            stored = (await client.get(kind, metadata["name"], metadata.get("namespace")))["metadata"]
        except ApiError:
            continue  # the object or its kind is gone, or Helm is about to report the same error
        entries = stored.get("managedFields") or []
        applied = [entry for entry in entries if entry.get("operation") == "Apply"]
        earlier = [entry for entry in applied if _EARLIER_MANAGER.fullmatch(entry["manager"])]
        if earlier:
            entries = [entry for entry in entries if entry not in earlier]
            if all(entry["manager"] != FIELD_MANAGER for entry in applied):
                entries.append({**earlier[-1], "manager": FIELD_MANAGER})
            patch = {"metadata": {"managedFields": entries}}
            await client.patch(kind, metadata["name"], patch, metadata.get("namespace"))
