"""Runs kubectl and Helm against one cluster."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path

from tests.differential.engine.client import Cluster, Response
from tests.differential.engine.documents import Json

CHART = Path(__file__).parents[1] / "inputs" / "chart"
TIMEOUT_S = 120
FAILED = 500  # stands for every exit code but 0


def run(cluster: Cluster, namespace: str, pipeline: list[list[str]], stdin: Json = None) -> tuple[Response, Json]:
    """Run commands, each with the previous one's output as its input. Helm's output contains times."""
    environment = {
        "PATH": os.environ["PATH"],
        "HOME": cluster.home.name,
        "KUBECONFIG": str(cluster.kubeconfig.resolve()),
        "GOGC": "400",  # trades memory for CPU time
    }
    output = json.dumps(stdin)
    for command in pipeline:
        result = subprocess.run(
            [*command, f"--namespace={namespace}"],
            input=output,
            env=environment,
            cwd=CHART,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
            check=False,
        )
        if result.returncode:
            return Response(FAILED), {"code": FAILED, "message": result.stderr}
        output = result.stdout
    lines = output.splitlines() if pipeline[-1][0] == "kubectl" else []
    return Response(200), {"code": 200, "output": lines, "message": result.stderr}
