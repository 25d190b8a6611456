"""The check before a node's disk is deleted."""

from __future__ import annotations

from steersman_cli.volumes.listing import Listing, at_risk
from steersman_common.shell import shell_command


def trash_warnings(listing: Listing) -> list[str]:
    """Return a warning for each trashed volume. These volumes do not block a node's removal, but are lost with it."""
    return [
        f"the trashed volume {volume.name} of the claim {volume.claim} cannot be restored once {volume.node} is removed"
        for volume in listing.trash
    ]


def refusal(node: str, listing: Listing, override: str) -> str:
    """Return why a node must not be removed, or "" if it has no data.

    `override` is the flag that deletes the data anyway. If it is empty, the message describes what a removal would do.
    """
    volumes = at_risk(listing.volumes)
    if not volumes:
        return ""
    table = "\n".join(
        f"  {volume.name} ({volume.status}, claim {volume.claim or 'unknown'}, {volume.capacity or 'size unknown'})"
        for volume in volumes
    )
    subject = f"{node} was not removed, because that" if override else f"Removing {node}"
    flag = override or "--delete-volumes to `steer cluster resize` or `steer lab remove-host`"
    ansible = "" if override else " For Ansible, add `-e delete_volumes=true`."
    return (
        f"{subject} would delete the data of these volumes:\n{table}\n"
        f"To move the data to another node, run `{shell_command('steer drain {} --ignore-daemonsets', node)}`, then "
        f"`{shell_command('steer volume move --from {}', node)}`. "
        "`steer volume delete VOLUME` deletes a volume that has no claim. "
        f"To delete the data with the node, add {flag}.{ansible}"
    )
