"""Measures a member's memory while a simulated node replaces its pods without end.

The memory levels off when the history is full and Events expire, which takes an hour. `STEERSMAN_MINUTES` changes the duration.
"""

from __future__ import annotations

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

import httpx

from bench.harness import CLOCK, Figure, at_most
from bench.peers import images
from bench.peers.host import ADDRESS, booted
from bench.peers.main import prepare_environment
from bench.peers.systems.kubernetes_api import PODS, deployment, service
from bench.peers.systems.ours import Steersman

MINUTES: Final = 75
APPLICATIONS, REPLICAS = 10, 5
ROLLOUT_PERIOD_S: Final = 10
MAX_GROWTH_MB: Final = 46  # from a proportional set size of 104 MB to 150 MB
SETTLE_S: Final = 20
LAST_SAMPLES: Final = 60  # ten minutes
DEPLOYMENTS: Final = "/apis/apps/v1/namespaces/default/deployments"


def _memory_mb(process: Path, field: str = "Anonymous") -> float:
    """Unlike the proportional set size, anonymous memory does not depend on which other processes map the libraries."""
    return int((process / "smaps_rollup").read_text().partition(f"\n{field}:")[2].split()[0]) * 1024 / 1e6


def _history_mb(client: httpx.Client) -> float:
    metrics = client.get("/metrics").raise_for_status().text
    return float(metrics.partition("\nsteersman_store_history_bytes ")[2].split()[0]) / 1e6


def _roll_out(system: Steersman, client: httpx.Client, number: int) -> None:
    """Update the next application, after its previous rollout has finished. Then list the pods, as client-go does."""
    name = f"app-{number % APPLICATIONS}"

    def is_complete() -> bool:
        status = system.get(f"{DEPLOYMENTS}/{name}")["status"]
        return {status.get(field) for field in ("replicas", "updatedReplicas", "availableReplicas")} == {REPLICAS}

    if number >= APPLICATIONS:
        system.host.wait_for(is_complete, f"{name} is rolled out")
    client.patch(
        f"{DEPLOYMENTS}/{name}?fieldManager=bench",
        json=deployment(name, REPLICAS, images.SMALL, str(number)),
        headers={"Content-Type": "application/apply-patch+yaml"},
    ).raise_for_status()
    client.get(PODS, headers={"Accept": "application/vnd.kubernetes.protobuf, application/json"}).raise_for_status()


def _measure(system: Steersman, client: httpx.Client, minutes: int) -> list[Figure]:
    member = next(
        path for path in system.host.processes() if b"steersman_control.main" in (path / "cmdline").read_bytes()
    )
    time.sleep(SETTLE_S)
    empty, samples, began = _memory_mb(member), [], CLOCK.monotonic()
    system.apply(*(service(f"app-{number}", {"app": f"app-{number}"}) for number in range(APPLICATIONS)))
    for number, due_s in enumerate(range(0, 60 * minutes + 1, ROLLOUT_PERIOD_S)):
        time.sleep(max(0.0, began + due_s - CLOCK.monotonic()))
        samples.append(_memory_mb(member))
        if due_s % 60 == 0:
            sizes = ", ".join(f"{field} {_memory_mb(member, field):.0f}" for field in ("Pss", "Rss", "Anonymous"))
            others = f"history {_history_mb(client):.0f}"
            print(
                f"  minute {(CLOCK.monotonic() - began) / 60:.0f}, {number} rollouts: {sizes}, {others} MB",
                file=sys.stderr,
                flush=True,
            )
        _roll_out(system, client, number)
    return [
        Figure("anonymous memory, empty", empty, "MB"),
        at_most("growth, at most in the last ten minutes", max(samples[-LAST_SAMPLES:]) - empty, "MB", MAX_GROWTH_MB),
        Figure("history at the end, uncompressed", _history_mb(client), "MB"),
    ]


def run() -> list[Figure]:
    minutes = int(os.environ.get("STEERSMAN_MINUTES", MINUTES))
    prepare_environment(())
    with (
        tempfile.TemporaryDirectory(prefix="steersman-churn-") as directory,
        booted(Path(directory, "host")) as host,
    ):
        system = Steersman(host)
        system.start_member()
        host.wait_for(lambda: system.get("/api/v1/namespaces/default/serviceaccounts/default"), "the cluster exists")
        node = (sys.executable, "-m", "bench.hollow", f"{ADDRESS}:7443", system.pki, "1", "1", "1")
        with (
            subprocess.Popen(node, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL),
            httpx.Client(base_url=system.server, verify=system.new_tls(), timeout=120) as client,
        ):
            system.wait_until_ready()
            return _measure(system, client, minutes)
