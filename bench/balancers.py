"""Measures failed requests and downtime when the node that announces a load balancer's address loses power.

Clients are on the nodes' network and open a connection for each request. With `externalTrafficPolicy: Local` only the
address has to move. Otherwise, requests also go to the dead node's pods until the node is marked as lost.

    python -m bench.balancers ADDRESS SECONDS    sends requests; prints their counts and the longest gap as JSON
"""

from __future__ import annotations

import asyncio
import itertools
import json
import subprocess
import sys
import time
from typing import Any

from bench.harness import CLOCK, Figure, at_most, running_lab
from steersman import Client
from steersman.types import Node, Service
from steersman_common.annotations import ANNOUNCED_BY
from steersman_lab import cluster, hosts
from steersman_lab.topology import Topology

ADDRESS = "172.29.0.200"
CLIENTS, REQUEST_TIMEOUT_S = 10, 1.0
BEFORE_S, AFTER_S = 3.0, 20.0
PAUSE_S = 0.02  # pause between a client's requests
MOVED_S = 3.0  # the goal for the longest gap between responses
IMAGE = "registry.lab/guestbook/frontend:v1"

Answer = tuple[float, float, bool]  # a request's start time, duration and success


async def _send_requests(address: str, until: float, answers: list[Answer]) -> None:
    while (began := CLOCK.monotonic()) < until:
        answered = False
        try:
            async with asyncio.timeout(REQUEST_TIMEOUT_S):
                reader, writer = await asyncio.open_connection(address, 80)
                writer.write(b"GET / HTTP/1.0\r\n\r\n")
                answered = b"200" in await reader.readline()
                writer.close()
        except (OSError, TimeoutError):
            pass
        answers.append((began, CLOCK.monotonic() - began, answered))
        await asyncio.sleep(PAUSE_S)


async def _load(address: str, seconds: float) -> list[Answer]:
    answers: list[Answer] = []
    until = CLOCK.monotonic() + seconds
    await asyncio.gather(*(_send_requests(address, until, answers) for _ in range(CLIENTS)))
    return answers


def _documents(policy: str) -> list[dict[str, Any]]:
    ports = [{"port": 80, "targetPort": 8080}]
    spec = {"type": "LoadBalancer", "selector": {"app": "web"}, "ports": ports, "externalTrafficPolicy": policy}
    container = {"name": "c", "image": IMAGE, "readinessProbe": {"tcpSocket": {"port": 8080}, "periodSeconds": 1}}
    template = {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [container]}}
    body = {"replicas": 6, "selector": {"matchLabels": {"app": "web"}}, "template": template}
    return [
        {"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec},
        {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": body},
    ]


def _kill_announcer(topology: Topology, policy: str) -> tuple[int, int, float]:
    """Return the failed requests, the total requests, and the longest gap between responses."""
    with Client.connect(topology.name) as client:
        client.apply(_documents(policy))
        enter = [
            "nsenter",
            f"--net=/run/netns/{topology.switch}",
            "--",
            sys.executable,
            "-m",
            "bench.balancers",
            ADDRESS,
        ]
        while '"answered": 0' in subprocess.run([*enter, "0.3"], capture_output=True, text=True, check=True).stdout:
            time.sleep(0.1)
        announcer = client.get(Service, "web").metadata.annotations[ANNOUNCED_BY]
        load = subprocess.Popen([*enter, f"{BEFORE_S + AFTER_S}"], stdout=subprocess.PIPE, text=True)
        time.sleep(BEFORE_S)
        hosts.kill(topology, topology.host(announcer))
        output, _ = load.communicate()
        cluster.start(topology, topology.host(announcer))
        client.wait(Node, announcer, lambda node: node.ready, timeout=60)
    summary = json.loads(output)
    if not summary["recovered"]:
        raise TimeoutError(f"the address did not answer {AFTER_S:g} s after its node died")
    return summary["requests"] - summary["answered"], summary["requests"], summary["silence"]


def run() -> list[Figure]:
    figures = []
    with running_lab(1, 3, control_flags=(f"--load-balancer-addresses={ADDRESS}",)) as topology:
        for policy in ("Local", "Cluster"):
            failed, total, silence = _kill_announcer(topology, policy)
            figures.append(
                Figure(f"the node of an address dies, {policy}: requests that failed", failed, f"of {total}")
            )
            figures.append(at_most("… the longest time without an answer", silence, "s", MOVED_S))
    return figures


def main() -> None:
    address, seconds = sys.argv[1:]
    answers = asyncio.run(_load(address, float(seconds)))
    ends = sorted(began + took for began, took, answered in answers if answered)
    silence = max((after - before for before, after in itertools.pairwise(ends)), default=0.0)
    recovered = bool(ends) and CLOCK.monotonic() - ends[-1] < MOVED_S
    print(json.dumps({"requests": len(answers), "answered": len(ends), "silence": silence, "recovered": recovered}))


if __name__ == "__main__":
    main()
