"""The check before a node's disk is deleted. Only a node that has searched all its disks can be known to have no data."""

from __future__ import annotations

from steersman_common.gate import decide
from steersman_common.gate.erasing import RemoveNode
from steersman_common.nodes.recovery import recover_command
from steersman_common.text.shell import shell_command
from steersman_common.volumes import inplace
from steersman_common.volumes.copies import UNCLAIMED, advice_for
from steersman_common.volumes.data import is_provisioned
from steersman_common.volumes.failover import FailoverCopy
from steersman_common.volumes.listing import MISSING, ORPHANED, Listing, Presence, Volume


def refusal(node: str, listing: Listing, override: str, *, host_has_no_volumes: bool = False) -> str:
    """Return why a node must not be removed, or "" if it has no data.

    `override` is the flag that deletes the data anyway. If it is empty, the message describes what a removal would do.
    `host_has_no_volumes` means that the caller has searched the host itself, so its agent need not answer.
    """
    request = RemoveNode(node, listing, host_has_no_volumes)
    if not decide(request):
        return ""
    volumes, copies, gap = request.at_risk, request.last_copies, request.gap
    subject = f"{node} was not removed, because that" if override else f"Removing {node}"
    if volumes:
        lines = [f"{subject} would delete the data of these volumes:", *map(_row, volumes)]
    else:
        lines = [f"{subject} may delete the data of volumes."]
    lines += [_last_copy_advice(node, listing, copy) for copy in copies]
    if gap:
        lines += [
            f"Cannot tell which data its disks have: {gap.rstrip('.')}.",
            f"Bring {node} back with its disks, and repeat the command.",
        ]
    elif volumes:
        lines += _advice(node, listing, volumes)
    flag = override or "--delete-volumes to `steer cluster resize` or `steer lab remove-host`"
    ansible = "" if override else " For Ansible, add `-e delete_volumes=true`."
    return "\n".join([*lines, f"To delete the data with the node, add {flag}.{ansible}"])


def _row(volume: Volume) -> str:
    return f"  {volume.name} ({volume.status}, claim {volume.claim or 'unknown'}, {volume.capacity or 'size unknown'})"


def _last_copy_advice(node: str, listing: Listing, copy: FailoverCopy) -> str:
    problem = f"The failover copy of {copy.volume} on {node} may be the last copy of its data"
    stored = (volume for volume in listing.elsewhere if volume.status != ORPHANED and not volume.trashed)
    home = next((volume.node for volume in stored if volume.name == copy.volume), "")
    if home in listing.nodes:
        recover = f"If {home} is dead, run `{recover_command(home)}`"
        return f"{problem}, because {home} does not confirm that data. See `steer volume list`. {recover}."
    if home:
        return f"{problem}, because {home} is not in the cluster. To use the copy, run `{recover_command(home)}`."
    return f"{problem}, because no volume uses it. Within two minutes, `steer volume list` shows it as an orphan."


def _advice(node: str, listing: Listing, volumes: list[Volume]) -> list[str]:
    lines = []
    for volume in volumes:
        if volume.status == MISSING or (volume.trashed and volume.presence == Presence.ABSENT):
            lines.append(f"{node} does not find the data of {volume.name}. If its disk is not mounted, mount it.")
        elif not volume.trashed and inplace.is_in_place(volume.document):
            if not inplace.is_claimed(volume.document):
                lines.append(f"{inplace.unclaimed_message(volume.document)}.")
        elif not volume.trashed and volume.status != ORPHANED and not is_provisioned(volume.document):
            lines.append(f"{volume.name} is hand-made, so copy {volume.path} from {node} yourself.")
        elif volume.trashed or volume.status in UNCLAIMED:
            lines.append(f"{advice_for(listing, volume)}.")
    drain = shell_command("steer drain {} --ignore-daemonsets", node)
    move = shell_command("steer volume move --from {}", node)
    return [*lines, f"To move the data of claims to another node, run `{drain}`, then `{move}`."]
