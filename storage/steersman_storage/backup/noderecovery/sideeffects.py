"""Warns of what a recovery's plan does not show: newer data elsewhere, and the effects on other claims and pods."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace

from steersman.document import annotations_of
from steersman.types import Pod
from steersman_common.backups.savedobjects import controller_of
from steersman_common.text.shell import shell_command
from steersman_common.volumes import failover
from steersman_common.volumes.builder import path_of
from steersman_common.volumes.listing import ORPHANED, Listing, compare
from steersman_common.wellknown import UNREACHABLE_TAINT
from steersman_storage.backup.contents.newerdata import newer_data
from steersman_storage.backup.noderecovery.plans import GroupPlan
from steersman_storage.backup.noderecovery.survey import Objects, Survey
from steersman_storage.volumes.companions import claims_of


def newer_copies(plan: GroupPlan, listing: Listing) -> Iterator[str]:
    """Yield a warning for each other copy that may have more than the backup."""
    if plan.backup is None:
        return
    places = {(plan.node, str(path_of(claim.volume))) for claim in plan.waiting if claim.key in plan.copies}
    renamed = [copy for copy in listing.volumes if copy.status == ORPHANED and (copy.node, copy.path) in places]
    for copy in renamed:
        if copy.document.get("uid") != "":  # otherwise an interrupted recovery has left it
            yield (
                f"{copy.node} has an orphaned copy of claim {copy.claim}, which may have newer data than the backup. The "
                "recovery keeps it under a new name, which `steer volume list` shows afterwards"
            )
    others = replace(listing, volumes=[volume for volume in listing.volumes if volume not in renamed])
    for key in plan.copies:
        yield from newer_data(plan.backup, others, *key.split("/"))


def tolerating_pods(survey: Survey, node: str) -> Iterator[str]:
    """Yield a warning for each pod whose replacement neither a taint nor a volume keeps off the dead node."""
    keys = {claim.key for group in survey.groups for claim in group.claims}
    for document in survey.pods:
        pod = Pod.from_dict(document)
        tolerates = any(
            toleration.key in ("", UNREACHABLE_TAINT) and toleration.effect in ("", "NoSchedule")
            for toleration in pod.spec.tolerations
        )
        if tolerates and controller_of(document) and not claims_of(document) & keys:
            yield (
                f"pod {pod.key} tolerates unreachable nodes, so its replacement may be scheduled to {node} "
                f"again. To prevent that, first run `{shell_command('steer delete node {}', node)}`"
            )


def unprotected_claims(objects: Objects, node: str) -> Iterator[str]:
    """Yield a warning for the claims on other nodes whose failover copies are on the dead node."""
    claims = []
    for volume in compare(objects.volumes, objects.nodes, {}):
        copy_node = annotations_of(volume.document).get(failover.NODE)
        if volume.phase == "Bound" and copy_node == node and volume.node != node:
            claims.append(volume.claim)
    if claims:
        yield (
            f"the failover copies of {', '.join(sorted(claims))} are on {node}, so these claims have no protection now. "
            f"They get it back when {node} returns. If it is gone for good, run "
            f"`{shell_command('steer delete node {}', node)}`, and other nodes make new copies"
        )
