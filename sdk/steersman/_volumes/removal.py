"""The check before a node's disk is deleted."""

from __future__ import annotations

from steersman._volumes.listing import Listing, at_risk


def refusal(node: str, listing: Listing, override: str) -> str:
    """Why a node must not be removed; "" if it has no data. `override` is the flag that deletes the data anyway."""
    volumes = at_risk(listing.volumes)
    if not volumes:
        return ""
    table = "\n".join(
        f"  {volume.name} ({volume.status}, claim {volume.claim or 'unknown'}, {volume.capacity or 'size unknown'})"
        for volume in volumes
    )
    return (
        f"{node} was not removed, because that would delete the data of these volumes:\n{table}\n"
        f"To move the data to another node, run `steer drain {node} --ignore-daemonsets`, then "
        f"`steer volume move --from {node}`. `steer volume delete VOLUME` deletes a volume that has no claim. "
        f"To delete the data with the node, add {override}."
    )
