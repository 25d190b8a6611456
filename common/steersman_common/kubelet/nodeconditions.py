"""The conditions that every node reports, in the kubelet's words."""

from __future__ import annotations

from collections.abc import Collection

from steersman.document import Document


def node_conditions(pressure: Collection[str], problem: str) -> list[Document]:
    """Return the conditions without their times. `problem` says why the node cannot run pods, or is empty."""
    reasons = {
        "MemoryPressure": ("HasInsufficientMemory", "HasSufficientMemory", "memory"),
        "DiskPressure": ("HasDiskPressure", "HasNoDiskPressure", "disk"),
        "PIDPressure": ("HasInsufficientPID", "HasSufficientPID", "PID"),
    }
    texts = {
        "memory": ("kubelet has insufficient memory available", "kubelet has sufficient memory available"),
        "disk": ("kubelet has disk pressure", "kubelet has no disk pressure"),
        "PID": ("kubelet has insufficient PID available", "kubelet has sufficient PID available"),
    }
    conditions: list[Document] = [
        {
            "type": kind,
            "status": "True" if kind in pressure else "False",
            "reason": "Kubelet" + (bad if kind in pressure else good),
            "message": texts[resource][0 if kind in pressure else 1],
        }
        for kind, (bad, good, resource) in reasons.items()
    ]
    conditions.append(
        {"type": "Ready", "status": "False", "reason": "KubeletNotReady", "message": problem}
        if problem
        else {"type": "Ready", "status": "True", "reason": "KubeletReady", "message": "kubelet is posting ready status"}
    )
    return conditions
