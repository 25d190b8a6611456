"""Measures a node's time to add one pod to many NetworkPolicies, compared with bare nftables. Needs root and ip.

This is the worst case: each policy selects all pods with a different selector, so every pod is in every set.
"""

from __future__ import annotations

import asyncio
import statistics
from typing import Any

from bench.harness import Figure
from bench.network import NETNS, Bench, ip
from steersman.clock import Clock
from steersman.types import Namespace, Pod
from steersman.types.networking import NetworkPolicy, PodPeer
from steersman_net.kernel.netns import NamespaceThread
from steersman_net.kernel.nft import Nftables
from steersman_net.network import PodNetwork
from steersman_net.view import HostNetwork, NetworkView, PolicyView

POLICIES, PODS, HERE, MORE = 100, 1000, 50, 20  # HERE of the PODS are local, and MORE are added one at a time
GOAL_MS = 10.0


def policy(number: int) -> NetworkPolicy:
    expression = {"key": f"not-{number}", "operator": "DoesNotExist"}
    rule = {"from": [{"podSelector": {"matchExpressions": [expression]}}], "ports": [{"port": 8080}]}
    metadata = {"name": f"p{number}", "namespace": "default"}
    return NetworkPolicy.from_dict({"metadata": metadata, "spec": {"podSelector": {}, "ingress": [rule]}})


def peer(number: int) -> PodPeer:
    metadata = {"name": f"r{number}", "namespace": "default", "labels": {"app": f"a{number % 20}"}}
    return PodPeer.from_dict({"metadata": metadata, "address": f"10.244.{2 + number // 250}.{number % 250}"})


def local(number: int) -> Pod:
    return Pod.from_dict({"metadata": {"name": f"l{number}", "namespace": "default", "uid": f"l{number}"}})


async def measure() -> list[Figure]:
    bench = Bench()
    host = bench.netns("host")
    network = PodNetwork(HostNetwork("n1", "172.29.78.1", netns=str(NETNS / host)), bench.clock)
    policies = {f"default/p{number}": policy(number) for number in range(POLICIES)}
    pods = {f"default/l{number}": local(number) for number in range(HERE)}
    peers = {f"default/r{number}": peer(number) for number in range(PODS - HERE)}
    namespaces = {"default": Namespace.from_dict({"metadata": {"name": "default"}})}

    async def timed(job: Any) -> float:
        began = bench.clock.monotonic()
        await job
        return (bench.clock.monotonic() - began) * 1000

    def view() -> NetworkView:
        return NetworkView(policies=PolicyView(policies, pods, dict(peers), namespaces))

    try:
        ip("link", "add", "eth0", "type", "veth", "peer", "name", "outside", netns=host)
        ip("addr", "add", "172.29.78.1/24", "dev", "eth0", netns=host)
        ip("link", "set", "eth0", "up", netns=host)
        await network.sync(view())
        await network.start("10.244.1.0/24")
        for number in range(HERE):
            pod = bench.netns(f"l{number}")
            await network.attach(f"l{number}", str(NETNS / pod), f"10.244.1.{number + 2}")
        durations = []
        for number in range(PODS, PODS + MORE):
            peers[f"default/r{number}"] = peer(number)
            durations.append(await timed(network.sync(view())))
        thread = NamespaceThread("floor", str(NETNS / host))
        baseline_ms = await thread.run(_floor, bench.clock)
        thread.close()
        median_ms = statistics.median(durations)
        bench.figures.append(
            Figure(
                f"one pod more in {POLICIES} policies' sets",
                median_ms,
                "ms",
                "nft alone",
                baseline_ms,
                f"< {GOAL_MS:g} ms",
                median_ms < GOAL_MS,
            )
        )
    finally:
        await network.stop(leave_pods=False)
        bench.destroy()
    return bench.figures


def _floor(clock: Clock) -> float:
    """Return the milliseconds that the nftables library alone needs to add one address to the same number of sets."""
    nft = Nftables()
    sets = [f"s{number}" for number in range(POLICIES)]
    nft.run(["add table ip floor", *(f"add set ip floor {name} {{ type ipv4_addr; }}" for name in sets)])
    times = []
    for number in range(MORE):
        began = clock.monotonic()
        nft.run(f"add element ip floor {name} {{ 10.0.0.{number + 1} }}" for name in sets)
        times.append((clock.monotonic() - began) * 1000)
    nft.close()
    return statistics.median(times)


def run() -> list[Figure]:
    return asyncio.run(measure())
