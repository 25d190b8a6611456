"""What a recovery does on a node that runs. Pure functions.

It finishes the groups that an interrupted recovery has begun, and promotes the failover copies of the volumes whose data
the node has lost, as with a dead disk. All other claims and pods are left alone.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from steersman.document import annotations_of
from steersman_common.text.shell import shell_command
from steersman_common.volumes import failover, local
from steersman_common.volumes.data import SWAPPING
from steersman_storage.backup.noderecovery.survey import Claim, Group, Survey, marker_of
from steersman_storage.volumes.companions import claims_of


def has_work(survey: Survey) -> bool:
    return any(group.must_finish or any(map(_can_fail_over, group.claims)) for group in survey.groups)


def _can_fail_over(claim: Claim) -> bool:
    annotations = annotations_of(claim.volume)
    return claim.is_missing and failover.NODE in annotations and failover.PROMOTE not in annotations


def narrowed(survey: Survey, node: str) -> Survey:
    """Keep the groups that were begun or have lost data, and their pods."""
    groups = [group for group in survey.groups if group.must_finish or any(c.is_missing for c in group.claims)]
    keys = {key for group in groups for key in group.keys}
    warnings = []
    if any(group.must_finish for group in groups):
        warnings.append(
            f"{node} has returned, but an interrupted recovery has switched some claims of a pod already. That pod's "
            f"other claims follow. Their copies on {node} are kept"
        )
    for claim in (claim for group in groups for claim in group.claims):
        if _can_fail_over(claim) and annotations_of(claim.volume).get(local.PROBLEM_REASON) == local.DISK_UNAVAILABLE:
            warnings.append(
                f"{node} cannot read the disk of claim {claim.key}. If the disk is only unmounted, mount it instead "
                "of recovering: that loses nothing"
            )
    pods = [pod for pod in survey.pods if claims_of(pod) & keys]
    return replace(survey, groups=groups, pods=pods, warnings=warnings)


def problems(group: Group, node: str) -> dict[str, str]:
    """Return by claim why a group with missing data must stay on its node."""
    if group.must_finish:
        return {}
    missing = [claim for claim in group.claims if claim.is_missing]
    if not any(map(_can_fail_over, missing)):
        return {claim.key: _restore_advice(claim, node) for claim in missing}
    healthy = [claim.key for claim in group.claims if not claim.is_missing and not claim.moved_to]
    if not healthy:
        return {}
    replicated = next(filter(_can_fail_over, missing))
    command = shell_command("steer volume move {} --to {}", healthy, annotations_of(replicated.volume)[failover.NODE])
    problem = (
        f"its pod also uses {', '.join(healthy)}, whose data on {node} is intact and would be left behind. Stop the "
        f"pod, run `{command}`, and repeat this command"
    )
    return {replicated.key: problem}


def _restore_advice(claim: Claim, node: str) -> str:
    command = shell_command("steer backup restore --claim {}", claim.key)
    return f"{node} does not find the data of {claim.key}. If it is gone, run `{command}`"


def advice(survey: Survey, node: str) -> Iterator[str]:
    """Yield what to do instead of a recovery that has no work."""
    for claim in survey.recovered:  # as after a change of leader, which repeats the command
        loss = marker_of(claim.volume).loss
        lost = f"the writes since {loss.since}" if loss and loss.since else "up to all of its data"
        yield f"The claim {claim.key} was already recovered to {claim.moved_to}, and has lost {lost}"
    for group in survey.groups:
        if moved := [claim.key for claim in group.claims if claim.moved_to]:
            yield (
                f"An interrupted recovery has moved {', '.join(moved)}, but not its pod's other claims, so that pod "
                f"cannot start. `steer volume list` shows how to switch back to the copies on {node}"
            )
        for claim in group.claims:
            namespace, _, name = claim.key.partition("/")
            if claim.is_held and not claim.moved_to:
                command = shell_command("steer annotate pvc {} {}-", name, SWAPPING, namespace=namespace)
                yield f"An interrupted recovery still holds {claim.key}. To use its data on {node}, run `{command}`"
            elif claim.is_missing:
                yield _restore_advice(claim, node)
