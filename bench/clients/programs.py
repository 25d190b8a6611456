"""Runs six programs with each library, checks their effects, and compares their lengths in Python tokens."""

from __future__ import annotations

import io
import re
import subprocess
import sys
import tempfile
import time
import tokenize
import tomllib
from collections.abc import Callable
from pathlib import Path
from typing import Any

from bench.harness import CLOCK, Figure, at_most, client_environment, running_lab
from steersman import Client
from steersman.models import ConfigMap, Deployment, Namespace, ObjectMeta
from tests.support.sdkexamples import MANIFEST, example_under

TASKS = tomllib.loads(Path(__file__).with_suffix(".toml").read_text())
PEERS = "lightkube", "kr8s", "kubernetes", "kopf"
TIMEOUT_S = 60
EFFECTS: dict[str, Callable[[Client], object]] = {
    "Deploy and wait": lambda client: client.get(Deployment, "web").status.available_replicas,
    "Change one field": lambda client: client.get(Deployment, "web").spec.revision_history_limit == 3,
    "Controller": lambda client: client.get(ConfigMap, "settings", "teams").metadata.labels == {"team": "unassigned"},
}


def length(program: str) -> int:
    """Count names, literals and operators. Layout, comments and the length of names do not matter."""
    tokens = tokenize.generate_tokens(io.StringIO(program).readline)
    return sum(token.type in (tokenize.NAME, tokenize.NUMBER, tokenize.STRING, tokenize.OP) for token in tokens)


def _program(task: dict[str, Any], library: str) -> str:
    return example_under(*task["guide"]) if library == "steersman" else task.get(library, "")


def _check(title: str, library: str, client: Client, directory: Path, environment: dict[str, str]) -> None:
    """Run one program, and raise unless it has the task's output or effect."""
    task, log = TASKS[title], directory / "output"
    argv = [sys.executable, "-u", "-c", _program(task, library)]

    def succeeded() -> object:
        return re.search(task["output"], log.read_text()) if "output" in task else EFFECTS[title](client)

    with log.open("w") as output:
        process = subprocess.Popen(argv, cwd=directory, env=environment, stdout=output, stderr=output)
    try:
        endless, deadline = task.get("endless"), CLOCK.monotonic() + TIMEOUT_S
        while process.poll() is None and CLOCK.monotonic() < deadline and not (endless and succeeded()):
            time.sleep(0.05)
        if process.poll() != (None if endless else 0) or not succeeded():
            raise RuntimeError(f"{title!r} failed with {library}:\n{log.read_text()}")
    finally:
        process.kill()
        process.wait()


def run() -> list[Figure]:
    with (
        running_lab(1, 1) as lab,
        Client.connect(path=str(lab.kubeconfig)) as client,
        tempfile.TemporaryDirectory() as directory,
    ):
        Path(directory, "web.yaml").write_text(MANIFEST)
        client.create(Namespace(metadata=ObjectMeta(name="teams")))
        for library in ("steersman", *PEERS):
            client.create(ConfigMap(metadata=ObjectMeta(name="settings", namespace="teams")))
            for title, task in TASKS.items():
                if _program(task, library):
                    _check(title, library, client, Path(directory), client_environment(lab))
            client.delete(ConfigMap, "settings", "teams")
            for deployment in client.list(Deployment, "default"):
                client.delete(Deployment, deployment.name, propagation="Foreground", wait=True)
    return [
        at_most(title, length(_program(task, "steersman")), "tokens", 1, beside=peer, beside_value=length(task[peer]))
        for title, task in TASKS.items()
        for peer in PEERS
        if peer in task
    ]
