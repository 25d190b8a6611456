"""Says what the rules checked, for answers that find nothing wrong. Keep these lists in step with the rules."""

from __future__ import annotations

from typing import Final

from control.insight.why.view import View
from steersman.answers import Finding

_POD: Final = (
    "images, restarts, probes, memory kills, volumes, the node, and configuration that changed after the start"
)
_WORKLOAD: Final = f"pod creation, the rollout, and the pods' {_POD}"
_APPLICATION: Final = "Not checked: whether the application gives correct responses"
_CHECKED: Final = {
    "Pod": f"its {_POD}. {_APPLICATION}",
    "Deployment": f"{_WORKLOAD}. {_APPLICATION}",
    "ReplicaSet": f"{_WORKLOAD}. {_APPLICATION}",
    "ReplicationController": f"{_WORKLOAD}. {_APPLICATION}",
    "StatefulSet": f"{_WORKLOAD}. {_APPLICATION}",
    "DaemonSet": f"{_WORKLOAD}. {_APPLICATION}",
    "Job": "its conditions. Not checked: whether its output is correct",
    "CronJob": "suspension, missed runs, and its newest Job",
    "Node": "heartbeats, resource pressure, the pod network, and cordoning",
    "HorizontalPodAutoscaler": "its target, its metrics, and its limits",
    "PersistentVolumeClaim": "its binding, its conditions, and its free space",
    "PodDisruptionBudget": "its selector, and the number of healthy pods",
}


def checked(view: View, kind: str) -> Finding:
    """List the checks for a kind. For a kind without a list, name the resources that were read."""
    return Finding(text=f"checked: {_CHECKED.get(kind) or ', '.join(view.looked_at)}")
