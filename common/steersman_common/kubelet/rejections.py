"""Slows down the loop in which a controller replaces a rejected pod, and the node rejects the replacement. No I/O.

The scheduler avoids a node under pressure, but a template with `nodeName`, or one that tolerates every taint, sends each
replacement to the same node. Every round leaves a Failed pod in the store. So after repeated rejections of one controller's
pods, the next pod stays Pending for a while first, and starts if the node can admit it by then.
"""

from __future__ import annotations

from typing import Final

from steersman.types.core import Pod
from steersman_common.kubelet import backoff

# This many pods are rejected without back-off, because the scheduler may not have seen the node's taint yet.
IMMEDIATE_REJECTIONS: Final = 10
# These reasons are unknown to the scheduler or permanent, so only the first rejection is immediate.
LASTING_REASONS: Final = ("AppArmor", "NodeAffinity", "OutOf", "PodOS", "SysctlForbidden")
READMISSION_S: Final = 2.0  # how often admission is retried while a pod's rejection is delayed


class Rejections:
    """The recent rejections on this node, by controller."""

    def __init__(self) -> None:
        self._recent: dict[str, tuple[int, float]] = {}  # by the controller's uid: the count, and the latest time

    def count(self, pod: Pod, reason: str, now: float) -> float:
        """Count a pod that cannot be admitted. Returns the seconds to wait before rejecting it."""
        self._recent = {uid: entry for uid, entry in self._recent.items() if now - entry[1] < backoff.RESET_AFTER_S}
        if (controller := pod.metadata.controller) is None:
            return 0.0
        rejections = self._recent.get(controller.uid, (0, now))[0] + 1
        self._recent[controller.uid] = rejections, now
        immediate = 1 if reason.startswith(LASTING_REASONS) else IMMEDIATE_REJECTIONS
        return backoff.retry_delay(rejections - immediate) if rejections > immediate else 0.0


def back_off_message(delay_s: float, why: str) -> str:
    """Return the message of the event BackOff."""
    return f"Back-off {delay_s:g}s before rejecting another pod: {why}"
