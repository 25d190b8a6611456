"""Tells a dead node from one that runs. Pure functions."""

from __future__ import annotations

from collections.abc import Sequence

from steersman.types import Node
from steersman_common.nodes.recovery import recover_command
from steersman_common.text.shell import shell_command
from steersman_common.volumes.listing import Listing


def sign_of_life(node: Node | None, listing: Listing | None = None) -> str | None:
    """Return what shows that a node runs. None if it was deleted, or if the cluster has declared it lost.

    A `listing` of the nodes' volumes also shows whether its agent has just answered.
    """
    if node is None:
        return None
    if node.ready:
        return "is Ready"
    ready = node.condition("Ready")
    if ready is None or ready.status != "Unknown":
        return "is not Ready, but still sends heartbeats"
    if listing is not None and node.name not in listing.unsearched:
        return "is not Ready, but its agent answers"
    return None


def refusal(node: str, sign: str, stalled_claims: Sequence[str] = ()) -> str:
    """Say that a node with this sign of life is not recovered, and what to do instead."""
    if stalled_claims:  # a move would need the stalled disk
        return (
            f"{node} {sign}, so it is not recovered. Writes to {', '.join(stalled_claims)} hang there. If that "
            f"lasts, switch the machine off, and then run `{recover_command(node)}` again"
        )
    drain = shell_command("steer drain {} --ignore-daemonsets", node)
    move = shell_command("steer volume move --from {}", node)
    return (
        f"{node} {sign}, so it is not recovered. If it has just died, repeat the command in 10 "
        f"seconds. To empty a running node, run `{drain}`, then `{move}`"
    )
