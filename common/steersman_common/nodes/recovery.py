"""The words that the servers and `steer` share for the recovery of a dead node."""

from __future__ import annotations

from typing import Final

from steersman_common.text.shell import shell_command

RECOVER: Final = "steer node recover"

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
