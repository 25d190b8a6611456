"""The words that the servers and `steer` share for the recovery of a dead node."""

from __future__ import annotations

from typing import Final

from steersman.types import Node
from steersman_common.text.shell import shell_command
from steersman_common.wellknown import OUT_OF_SERVICE_TAINT

RECOVER: Final = "steer node recover"
# On a recovered Node: the lastTransitionTime of its Ready condition, which identifies the outage.
RECOVERED_OUTAGE: Final = "steersman.io/recovered-outage"

# What a `NodeRecoveryPlan` does with a claim.
RESTORE: Final = "Restore"
START_EMPTY: Final = "StartEmpty"
DONE: Final = "Done"  # an interrupted recovery has moved it
BLOCKED: Final = "Blocked"

# What it does with a pod.
REPLACE: Final = "Replace"
DELETE: Final = "Delete"  # it has no controller
KEEP: Final = "Keep"  # one of its claims is blocked


def recover_command(node: str) -> str:
    return shell_command("steer node recover {}", node)


def outage_of(node: Node) -> str:
    """Identify a node's current outage, for the annotation RECOVERED_OUTAGE. Return "" if the node is not silent."""
    ready = node.condition("Ready")
    return (ready.last_transition_time or "") if ready is not None and ready.status == "Unknown" else ""


def is_declared_dead(node: Node) -> bool:
    """Whether an administrator has stated that a silent node's machine is off."""
    is_recovered = node.metadata.annotations.get(RECOVERED_OUTAGE, "") == outage_of(node) != ""
    return is_recovered or any(taint.key == OUT_OF_SERVICE_TAINT for taint in node.spec.taints)
