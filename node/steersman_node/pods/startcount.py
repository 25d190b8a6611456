"""Counts the starts of pods with a user namespace, and those that fail, in the kubelet's metrics."""

from __future__ import annotations

from steersman.types.core import Pod
from steersman_node.metrics import NodeMetrics


class StartCount:
    """Counts one pod. A start begins with each attempt to create its sandbox, and has at most one error."""

    def __init__(self, metrics: NodeMetrics, pod: Pod) -> None:
        self._metrics = metrics
        self._has_user_namespace = not pod.spec.host_users
        self._may_fail = False

    def began(self) -> None:
        if self._has_user_namespace:
            self._metrics.user_namespace_starts.inc()
            self._may_fail = True

    def failed(self) -> None:
        """Note that the sandbox, or the first instance of a container, could not be started."""
        if self._may_fail:
            self._metrics.user_namespace_errors.inc()
            self._may_fail = False
