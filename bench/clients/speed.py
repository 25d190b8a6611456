"""Measures the SDK and its peers against one member. The libraries take turns, and each figure is a median.

There are three rounds, each in a new process. A client reads four fields of every pod, and the watch replays stored
events.
"""

from __future__ import annotations

import json
import subprocess
import sys
from statistics import median
from typing import Any

from bench.clients import worker
from bench.harness import Figure, at_most, client_environment, running_lab
from steersman import Client

ROUNDS, GETS, PODS, EVENTS = 3, 300, 5_000, 2_000
BATCH = 100
TASKS = {
    "import": "import the client and Pod",
    "start": "import, connect and get one pod",
    "get": f"{GETS} gets",
    "list": f"list {PODS:,} pods",
    "watch": f"watch {EVENTS:,} events",
}


def _pod(number: int) -> dict[str, Any]:
    container = {
        "name": "web",
        "image": "nginx",
        "ports": [{"containerPort": 80}],
        "env": [{"name": "MODE", "value": "production"}],
        "resources": {"requests": {"cpu": "100m", "memory": "64Mi"}},
        "readinessProbe": {"httpGet": {"port": 80}},
    }
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": f"web-{number}", "labels": {"app": "web"}},
        "spec": {"schedulerName": "none", "containers": [container]},  # no scheduler, so the member stays idle
    }


def run() -> list[Figure]:
    samples: dict[str, list[Any]] = {library: [] for library in worker.LIBRARIES}
    with running_lab(1, 0, images=False) as lab, Client.connect(path=str(lab.kubeconfig)) as client:
        revisions = sorted(
            int(result.document["metadata"]["resourceVersion"])
            for first in range(0, PODS, BATCH)
            for result in client.batch([client.create_request(_pod(first + offset)) for offset in range(BATCH)])
        )
        arguments = [str(number) for number in (GETS, PODS, EVENTS, revisions[-EVENTS - 1])]
        for _ in range(ROUNDS):
            for library, results in samples.items():
                argv = [sys.executable, "-Wignore", worker.__file__, library, *arguments]
                results.append(json.loads(subprocess.check_output(argv, env=client_environment(lab), timeout=300)))
    figures = []
    for task, label in TASKS.items():
        for clock in ("wall", "client CPU"):
            times = {name: median(result[task][clock] for result in results) * 1e3 for name, results in samples.items()}
            ours = times.pop("steersman")
            figures += [
                at_most(f"{label}: {clock}", ours, "ms", 1, beside=peer, beside_value=times[peer]) for peer in times
            ]
    return figures
