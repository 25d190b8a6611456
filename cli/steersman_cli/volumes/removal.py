"""The check before a node's disk is deleted. Only a node that has searched all its disks can be known to have no data."""

from __future__ import annotations

from steersman.document import annotations_of
from steersman_common.localvolumes import LAYOUT
from steersman_common.shell import shell_command
from steersman_common.trash import ERASING
from steersman_common.volumecopies import UNCLAIMED, advice_for
from steersman_common.volumelisting import MISSING, Listing, Presence, Volume


def at_risk(node: str, listing: Listing) -> list[Volume]:
    """Return the volumes whose data is, or may be, on a node's disks. A Missing volume's disk may only be unmounted."""
    return [
        *(volume for volume in listing.volumes if not volume.is_being_deleted),
        *(volume for volume in listing.trash if volume.status != ERASING and not _was_never_used(volume)),
        *(volume for volume in listing.elsewhere if node in volume.seen_on and volume.presence != Presence.PRESENT),
    ]


def _was_never_used(volume: Volume) -> bool:
    assert volume.trashed is not None
    return volume.presence == Presence.ABSENT and LAYOUT not in annotations_of(volume.trashed.spec.volume)


def refusal(node: str, listing: Listing, override: str, *, host_has_no_volumes: bool = False) -> str:
    """Return why a node must not be removed, or "" if it has no data.

    `override` is the flag that deletes the data anyway. If it is empty, the message describes what a removal would do.
    `host_has_no_volumes` means that the caller has searched the host itself, so its agent need not answer.
    """
    volumes = at_risk(node, listing)
    gap = (listing.unreadable if host_has_no_volumes else listing.gaps).get(node)
    if not volumes and not gap:
        return ""
    subject = f"{node} was not removed, because that" if override else f"Removing {node}"
    if volumes:
        lines = [f"{subject} would delete the data of these volumes:", *map(_row, volumes)]
    else:
        lines = [f"{subject} may delete the data of volumes."]
    if gap:
        lines += [
            f"Cannot tell which data its disks have: {gap.rstrip('.')}.",
            f"Bring {node} back with its disks, and repeat the command.",
        ]
    else:
        lines += _advice(node, listing, volumes)
    flag = override or "--delete-volumes to `steer cluster resize` or `steer lab remove-host`"
    ansible = "" if override else " For Ansible, add `-e delete_volumes=true`."
    return "\n".join([*lines, f"To delete the data with the node, add {flag}.{ansible}"])


def _row(volume: Volume) -> str:
    return f"  {volume.name} ({volume.status}, claim {volume.claim or 'unknown'}, {volume.capacity or 'size unknown'})"


def _advice(node: str, listing: Listing, volumes: list[Volume]) -> list[str]:
    lines = []
    for volume in volumes:
        if volume.status == MISSING or (volume.trashed and volume.presence == Presence.ABSENT):
            lines.append(f"{node} does not find the data of {volume.name}. If its disk is not mounted, mount it.")
        elif volume.trashed or volume.status in UNCLAIMED:
            lines.append(f"{advice_for(listing, volume)}.")
    drain = shell_command("steer drain {} --ignore-daemonsets", node)
    move = shell_command("steer volume move --from {}", node)
    return [*lines, f"To move the data of claims to another node, run `{drain}`, then `{move}`."]
