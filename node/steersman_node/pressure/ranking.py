"""Chooses the pod to evict, in the kubelet's order (pkg/kubelet/eviction/helpers.go). No I/O.

For a disk, a pod's usage is its writable layers, logs and emptyDir volumes, and deleted files that it still has open.
Unlike in the kubelet, a pod that uses too little to help is spared (`MIN_FREED`, `MIN_SHARE_OF_SHORTAGE`).
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final

from steersman.types.core import Pod
from steersman_common.kubelet.admission import is_critical
from steersman_node.podspec.resources import pod_request
from steersman_node.settings.pressure import INODES, MEMORY, STORAGE

# Unlike the kubelet, we evict a pod for disk pressure only if the space that it frees reaches both of these minimums.
MIN_FREED: Final = {STORAGE: 1 << 20, INODES: 100}
MIN_SHARE_OF_SHORTAGE: Final = 0.05


def request(pod: Pod, resource: str) -> int:
    """Return a pod's request for a resource. It is 0 for inodes and PIDs, which cannot be requested."""
    return pod_request(pod, resource) if resource in (MEMORY, STORAGE) else 0


def victim(pods: Iterable[Pod], usage: Mapping[str, int], resource: str, shortage: int) -> Pod | None:
    """Return the pod to evict, or None.

    Pods above their request go first. Ties are broken by lower priority, and then by the larger excess.
    """
    min_usage = max(MIN_FREED[resource], shortage * MIN_SHARE_OF_SHORTAGE) if resource in MIN_FREED else 1

    def rank(pod: Pod) -> tuple[bool, int, int]:
        excess = usage[pod.uid] - request(pod, resource)
        return excess <= 0, pod.spec.priority, -excess

    return min(
        (pod for pod in pods if not is_critical(pod) and usage.get(pod.uid, 0) >= min_usage), key=rank, default=None
    )
