"""Generated states of nodes, for the tests that compare `steer why`, `steer doctor`, the dashboard and the alerts."""

from __future__ import annotations

import random

from steersman.document import Document

SINCE = "2026-01-01T11:00:00Z"
FINALIZER = "example.com/drain"
READINESS = ("True", "True", "True", "False", "Unknown", None)  # Unknown is a silent node, and None has never reported
CONDITIONS = (
    "MemoryPressure",
    "DiskPressure",
    "PIDPressure",
    "PodNetworkProblem",
    "NetworkUnavailable",
    "CPUPressure",
    "NTPProblem",
    "KernelDeadlock",
    "MeshReady",
    "EtcdIsVoter",
)
TAINTS = (
    {"key": "dedicated", "value": "db", "effect": "NoSchedule"},
    {"key": "node.kubernetes.io/network-unavailable", "effect": "NoSchedule"},
    {"key": "node.kubernetes.io/unreachable", "effect": "NoExecute"},
)


def node_with(name: str = "node-1", **statuses: str) -> Document:
    """Return a node whose conditions have these statuses."""
    conditions = [
        {"type": kind, "status": status, "message": f"the message of {kind}", "lastTransitionTime": SINCE}
        for kind, status in statuses.items()
    ]
    return {
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": {"name": name},
        "spec": {},
        "status": {"conditions": conditions},
    }


def generated_nodes(count: int) -> list[Document]:
    """Return a Ready node for each condition, a terminating one, and `count` random ones that never change."""
    nodes = [node_with(f"only-{kind.lower()}", Ready="True", **{kind: "True"}) for kind in CONDITIONS]
    stuck = node_with("only-terminating", Ready="True")
    stuck["metadata"] |= {"deletionTimestamp": SINCE, "finalizers": [FINALIZER]}
    return [*nodes, stuck] + [_random_node(seed) for seed in range(count)]


def _random_node(seed: int) -> Document:
    rng = random.Random(seed)
    statuses = {}
    for kind in rng.sample(CONDITIONS, rng.randrange(4)):
        statuses[kind] = rng.choice(("True", "True", "False", "Unknown"))
    if ready := rng.choice(READINESS):
        statuses["Ready"] = ready
    node = node_with(f"seed-{seed}", **statuses)
    rng.shuffle(node["status"]["conditions"])
    node["spec"] = {"taints": rng.sample(TAINTS, rng.randrange(3)), "unschedulable": rng.random() < 0.25}
    if rng.random() < 0.15:
        deleted = rng.choice((SINCE, "2026-01-01T12:00:00Z"))  # the finalizer is overdue, or not yet
        node["metadata"] |= {"deletionTimestamp": deleted, "finalizers": [FINALIZER]}
    return node
