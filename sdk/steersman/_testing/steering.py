"""The methods with which a test steers simulated pods and nodes."""

from __future__ import annotations

from typing import Any


class Steering:
    """A base class of `Cluster`."""

    def _call(self, name: str, /, **arguments: Any) -> Any:
        """Call a function of the cluster's process. Raises ApiError, NotSimulatedError."""
        raise NotImplementedError
