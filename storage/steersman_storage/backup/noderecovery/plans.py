"""The plan of a recovery. `planning` makes it, and `execution` updates it with what has happened."""

from __future__ import annotations

import datetime as dt
from dataclasses import dataclass, field, replace

from steersman.clock import Clock, rfc3339
from steersman.document import Document
from steersman_common.backups.savedobjects import controller_of
from steersman_storage.backup.contents.catalog import Backup, SavedVolume
from steersman_storage.backup.contents.selection import claim_key
from steersman_storage.backup.noderecovery.promotion import Promotion
from steersman_storage.backup.noderecovery.survey import Claim, Group, Loss, Objects, Survey, marker_of
from steersman_storage.volumes.companions import claims_of


@dataclass(slots=True)
class GroupPlan:
    """What happens to a group.

    Attributes:
        node: the group's new node.
        copies: by claim, its data in `backup`.
        promotion: the claim that gets its failover copy.
        diverged: the claims that do not descend from their copy, which only --backup chooses.
        empty: the claims that start empty.
        problems: by claim, why the group is blocked.
        switched_at: when the old node's data was given up. None before that.
    """

    group: Group
    node: str = ""
    backup: Backup | None = None
    promotion: Promotion | None = None
    copies: dict[str, SavedVolume] = field(default_factory=dict)
    diverged: set[str] = field(default_factory=set)
    empty: set[str] = field(default_factory=set)
    problems: dict[str, str] = field(default_factory=dict)
    warnings: list[str] = field(default_factory=list)
    switched_at: str | None = None

    @property
    def waiting(self) -> list[Claim]:
        """The claims that are still on the dead node."""
        return [claim for claim in self.group.claims if not claim.moved_to]

    @property
    def unpromoted(self) -> list[Claim]:
        """The waiting claims that get no failover copy."""
        return [claim for claim in self.waiting if self.promotion is None or claim.key != self.promotion.claim]

    def loss_of(self, claim: Claim, until: str) -> Loss | None:
        """Return what a claim loses if its old data is given up at `until`. None if it gets no data, or that is unknown."""
        if self.promotion is not None and self.promotion.claim == claim.key:
            return Loss(self.promotion.copy.time, until)
        if claim.key in self.empty or claim.key in self.diverged:
            return Loss(None, until)
        if self.backup is not None and claim.key in self.copies:
            return Loss(self.backup.manifest.time, until)  # its start, which is before any volume was copied
        return marker_of(claim.volume).loss if claim.moved_to else None

    def block(self, problem: str) -> None:
        self.problems = self.blocked_by(problem).problems

    def blocked_by(self, problem: str) -> GroupPlan:
        """Return a copy of the plan in which the whole group has this problem."""
        claims = self.waiting or self.group.claims
        return replace(self, problems={claim.key: problem for claim in claims})


@dataclass(slots=True)
class Recovery:
    """The plan for a node.

    Attributes:
        is_running: whether the node runs. The plan then has only the groups that `runningnode` selects.
        silent_since: when the cluster declared the node lost. None if it runs, or was deleted.
    """

    node: str
    objects: Objects
    survey: Survey
    planned_at: str
    is_running: bool = False
    silent_since: str | None = None
    groups: list[GroupPlan] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)

    @property
    def blocked_claims(self) -> set[str]:
        return {claim.key for plan in self.groups if plan.problems for claim in plan.group.claims}

    def attachments(self, staying_claims: set[str]) -> list[Document]:
        """The node's attachments of CSI volumes, except those of the pods that stay."""
        if self.is_running:  # its agent detaches them
            return []
        pods = [pod for pod in self.objects.pods if pod["spec"].get("nodeName") == self.node]
        staying = [
            pod for pod in pods if claims_of(pod) & staying_claims or controller_of(pod).get("kind") == "DaemonSet"
        ]
        keys = {key for pod in staying for key in claims_of(pod)}
        needed = {claim["spec"].get("volumeName") for claim in self.objects.claims if claim_key(claim) in keys}
        return [
            attachment
            for attachment in self.objects.attachments
            if attachment["spec"]["nodeName"] == self.node and volume_of(attachment) not in needed
        ]


def rounded_up_now(clock: Clock) -> str:
    """Return the next whole second, so that a period that ends now is not cut short."""
    return rfc3339(clock.now() + dt.timedelta(seconds=1))


def volume_of(attachment: Document) -> str:
    return str(attachment["spec"]["source"].get("persistentVolumeName") or attachment["metadata"]["name"])
