"""What the CSI plug-in needs from the rest of the agent."""

from __future__ import annotations

from typing import Protocol

from steersman.types.core import Pod
from steersman.types.storage import PersistentVolumeClaim
from steersman_node.volumes.csi.driver import Driver


class AgentAccess(Protocol):
    """The plug-in's calls into the agent, which `manager` implements. They are made from threads."""

    node: str

    def token(self, pod: Pod, audience: str, seconds: int) -> tuple[str, str]:
        """Return a pod's token and its expiry time. Raises ConfigError."""

    def announce(self, name: str) -> None:
        """Return when the control plane knows that a volume is in use here. Raises NotReadyYetError."""

    def released(self) -> None:
        """Note that a volume has lost its last pod, or its record."""

    def refresh_limit(self, driver: Driver) -> None:
        """Ask a driver for its attach limit, and report it."""

    def warn(self, claim: PersistentVolumeClaim, reason: str, message: str) -> None:
        """Record a warning about a claim."""

    def expanding(self, claim: PersistentVolumeClaim, size: str) -> None:
        """Report that the expansion of a claim's volume begins."""

    def expansion_failed(self, claim: PersistentVolumeClaim, size: str, error: str, *, infeasible: bool) -> None:
        """Report a final error. With `infeasible`, the expansion waits until the resizer requests it again."""

    def expanded(self, claim: PersistentVolumeClaim, size: str) -> None:
        """Report that a claim's volume has its new size."""
