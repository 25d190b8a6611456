"""Where the copies of a claim's data are, and how they relate. Every guard and every piece of advice asks `copies_of`.

Only the data ID and the lineage relate two copies. A claim's name or a path can put a copy on the list, so that the user
hears of it, but never makes it redundant. A copy is redundant only if its claim's own volume contains it, and that
volume's node has just confirmed the data.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

from steersman_common.text.shell import shell_command
from steersman_common.volumes.data import is_provisioned
from steersman_common.volumes.lineage import Relation
from steersman_common.volumes.listing import ORPHANED, Listing, Presence, Volume
from steersman_common.volumes.trash import TRASHED, restore_command

UNCLAIMED: Final = (ORPHANED, "Released", "Available")

_WHAT_IT_HAS: Final = {
    Relation.SAME: "has the same data",
    Relation.OLDER: "has older data",
    Relation.NEWER: "has newer data",
    Relation.DIVERGED: "has diverged data",
    Relation.UNKNOWN: "may have newer data",
    Relation.UNRELATED: "has other data",
}
_COMPARED_TO_CURRENT: Final = {
    Relation.OLDER: "the claim's volume {} has older data",
    Relation.DIVERGED: "it may have changes that the claim's volume {} lacks",
    Relation.UNKNOWN: "nothing records whether the claim's volume {} has its changes",
    Relation.UNRELATED: "the claim's volume {} has other data",
}


@dataclass(frozen=True, slots=True)
class Copy:
    """Another copy, and how it relates to the subject of `copies_of`.

    Attributes:
        doubt: why its node cannot confirm it.
        is_switchable: whether the subject is the volume of this copy's claim, and `can_switch` to it.
    """

    volume: Volume
    relation: Relation
    doubt: str = ""
    is_switchable: bool = False

    @property
    def advice(self) -> str:
        """Say what an unclaimed copy has, and how to get it."""
        if not self.doubt:
            return f"{self.description}. {rescue_advice(self.volume, is_switchable=self.is_switchable)}"
        return (
            f"{self.description}, but {self.volume.node} cannot confirm that copy: {self.doubt}. When it can, "
            f"`{rescue_command(self.volume)}` gets the copy in a second claim"
        )

    @property
    def description(self) -> str:
        """Such as "node-2 has newer data of claim shop/db, in the orphaned volume pvc-3f2a"."""
        volume = self.volume
        what = f"{_WHAT_IT_HAS[self.relation]} of claim {volume.claim or '(not recorded)'}"
        if volume.trashed is not None:
            return f"the trash {what}, in the volume {volume.name} (expires at {volume.trashed.spec.expiration_time})"
        return f"{volume.node or 'the shared storage'} {what}, in the {volume.status.lower()} volume {volume.name}"


@dataclass(frozen=True, slots=True)
class Copies:
    """The other copies of a subject's data, the most useful first."""

    subject: Volume
    others: list[Copy]

    @property
    def current(self) -> Copy | None:
        """The copy that the subject's claim uses now."""
        for copy in self.others:
            if copy.volume.phase == "Bound" and copy.volume.claim == self.subject.claim:
                return copy
        return None

    @property
    def worth_keeping(self) -> list[Copy]:
        """The copies that no claim uses, and that may have something that the subject lacks."""
        return [
            copy
            for copy in self.others
            if can_be_rescued(copy.volume)
            and copy.volume.presence != Presence.ABSENT
            and copy.relation not in (Relation.SAME, Relation.OLDER)
        ]

    @property
    def why_needed(self) -> str:
        """Why the subject may be the newest copy of its claim's data; "" if it is redundant."""
        current = self.current
        if current is None:
            return "no volume of that claim has its data"
        if current.volume.presence != Presence.PRESENT:
            return f"no node confirms the data of the claim's volume {current.volume.name}"
        if current.relation in (Relation.SAME, Relation.NEWER):
            return ""
        return _COMPARED_TO_CURRENT[current.relation].format(f"on {current.volume.node}")

    @property
    def warning(self) -> str:
        """What to tell a user who would lose the subject; "" if it is redundant."""
        if not (reason := self.why_needed):
            return ""
        subject = self.subject
        owner = f"the data of claim {subject.claim}" if subject.claim else "its data"
        place = subject.node or "the shared storage"
        warning = f"{subject.name} on {place} may be the newest copy of {owner}: {reason}"
        if not can_be_rescued(subject):
            return warning
        is_switchable = self.current is not None and can_switch(self.current.volume, subject)
        return f"{warning}. {rescue_advice(subject, is_switchable=is_switchable)}"


def copies_of(listing: Listing, subject: Volume) -> Copies:
    """Relate a live, orphaned, trashed or backed-up copy to the others in a listing. `listing.gaps` may hide more."""
    candidates = [
        volume
        for volume in (*listing.volumes, *listing.trash, *listing.elsewhere)
        if may_be_related(volume, subject)
        and (volume.name, volume.node, volume.status) != (subject.name, subject.node, subject.status)
    ]

    def rank(copy: Copy) -> tuple[bool, ...]:
        volume = copy.volume
        is_outdated = any(relation_of(volume, other) == Relation.OLDER for other in candidates)
        is_unrelated = copy.relation == Relation.UNRELATED
        is_replaced = volume.path != subject.path  # a restore renames the data that it replaces
        is_foreign = volume.claim != subject.claim
        return is_foreign, is_unrelated, bool(copy.doubt), is_outdated, bool(volume.trashed), is_replaced

    def doubt(volume: Volume) -> str:
        return listing.gaps.get(volume.node, "") if volume.presence == Presence.UNKNOWN else ""

    others = []
    for volume in candidates:
        is_switchable = subject.phase == "Bound" and volume.claim == subject.claim and can_switch(subject, volume)
        others.append(Copy(volume, relation_of(volume, subject), doubt(volume), is_switchable))
    return Copies(subject, sorted(others, key=rank))


def competing_copies(listing: Listing, volume: Volume) -> list[Copy]:
    """Return the orphaned copies of a claim's own data that may have changes that its volume lacks."""
    copies = []
    for copy in copies_of(listing, volume).worth_keeping:
        other = copy.volume
        if other.status != ORPHANED or copy.relation == Relation.UNRELATED:
            continue
        if other.document.get("empty") or other.document.get("uid") == "":  # no pod has used it
            continue
        if other.path == volume.path or (other.claim, other.data_id) == (volume.claim, volume.data_id):
            copies.append(copy)
    return copies


def may_be_related(volume: Volume, other: Volume) -> bool:
    """Whether two copies share a data ID, a claim or a path."""
    return volume.data_id == other.data_id != "" or volume.claim == other.claim != "" or volume.path == other.path != ""


def relation_of(volume: Volume, other: Volume) -> Relation:
    if volume.data_id and other.data_id and volume.data_id != other.data_id:
        return Relation.UNRELATED
    return volume.lineage.relation_to(other.lineage)


def can_be_rescued(volume: Volume) -> bool:
    """Whether a copy has no claim, and `steer volume` can give it one."""
    if volume.status in (ORPHANED, TRASHED):
        return True
    return volume.status in UNCLAIMED and is_provisioned(volume.document) and not volume.is_being_deleted


def can_switch(volume: Volume, copy: Volume) -> bool:
    """Whether a claim's volume can be pointed to a copy: an orphan with data, at the same path on another node."""
    if copy.status != ORPHANED or copy.document.get("empty"):
        return False
    return is_provisioned(volume.document) and copy.path == volume.path and volume.node not in ("", copy.node)


def switch_command(volume: str, node: str, claim: str) -> str:
    """Return the command that switches a claim, given as "namespace/name", to its copy on a node."""
    namespace, _, name = claim.partition("/")
    return shell_command("steer volume adopt {} --node={} --claim {}", volume, node, name, namespace=namespace)


def rescue_command(volume: Volume) -> str:
    """Return the command that gives an unclaimed or trashed copy a new claim. It deletes nothing."""
    namespace, _, claim = volume.claim.rpartition("/")
    claim = claim or "recovered"
    if volume.trashed is not None:
        return restore_command(volume.name, claim, namespace)
    # Several nodes may have a copy of one volume.
    name = "-".join(filter(None, (claim, volume.name.removesuffix(f"-{volume.node}")[-6:], volume.node)))
    nodes = [volume.node] if volume.node else []
    return shell_command("steer volume adopt {} --node={} --claim {}", volume.name, nodes, name, namespace=namespace)


def rescue_advice(volume: Volume, *, is_switchable: bool = False) -> str:
    advice = f"To get it in a second claim, run `{rescue_command(volume)}`"
    if not is_switchable:
        return advice
    command = switch_command(volume.name, volume.node, volume.claim)
    return f"To switch the claim to it and keep both copies, stop the claim's pods and run `{command}`. {advice}"


def advice_for(listing: Listing, volume: Volume) -> str:
    """Say what to do with an unclaimed copy. No lineage records edits by hand, so this gives no command that erases."""
    if warning := copies_of(listing, volume).warning:
        return warning
    return (
        f"{volume.name} on {volume.node} is an earlier copy of the data that the claim {volume.claim} has now, unless "
        f"it was edited by hand. `steer volume delete` can erase it. {rescue_advice(volume)}"
    )
