"""Leads from a claim without its data to the copies in the trash and on the nodes. A new claim would be empty."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from steersman.answers import Finding
from steersman.document import annotations_of
from steersman.types import Namespace, Node
from steersman.types.storage import PersistentVolumeClaim
from steersman_common.nodes.recovery import recover_command
from steersman_common.volumes import failover, local
from steersman_common.volumes.copies import Copy, copies_of, rescue_command
from steersman_common.volumes.lineage import Relation
from steersman_common.volumes.listing import (
    MISSING,
    NOT_IN_CLUSTER,
    ORPHANED,
    Disks,
    Listing,
    Volume,
    class_directories,
    from_trash,
    join,
)
from steersman_common.volumes.trash import TRASHED, TrashedVolume
from steersman_control.insight.why.cluster.view import View, per_view
from steersman_control.insight.why.explanation import listed
from steersman_control.insight.why.fixes import Advice, Remedy, advise
from steersman_control.transport.questions import Unchecked

MAX_NODES: Final = 200  # the most nodes that are searched for copies
VOLUMES: Final = "v1/PersistentVolume"
NOT_READY: Final = "it is not Ready"


@per_view
def _listing(view: View) -> Listing:
    """The volumes that the caller may see. Data is known to be orphaned only to a caller who may list the volumes."""
    nodes = view.list("v1/Node")
    answers: dict[str, Disks | str] = {}
    if view.may_list(VOLUMES, ""):
        ready = [node.name for node in view.list(Node) if node.ready]
        answers |= {node.name: NOT_READY for node in view.list(Node)}
        answers |= dict.fromkeys(ready[MAX_NODES:], f"only {MAX_NODES} nodes are searched")
        replies = view.nodes.volumes(ready[:MAX_NODES], class_directories(view.list("storage.k8s.io/v1/StorageClass")))
        for node, reply in replies.items():
            answers[node] = reply.reason if isinstance(reply, Unchecked) else reply
    listing = join(view.list(VOLUMES), [from_trash(trashed) for trashed in view.list(TrashedVolume)], nodes, answers)
    return listing if view.may_list(Node, "") else replace(listing, unsearched={})


def _repair(view: View, node: str) -> str:
    """Say how to let a node search its disks again; "" if nothing is known to be wrong with it."""
    listing = _listing(view)
    if node in listing.unreadable:
        return f"mount or repair the disk of node {node}"
    repairs = {NOT_READY: f"start node {node}", NOT_IN_CLUSTER: f"rejoin node {node}"}
    return repairs.get(listing.unsearched.get(node, ""), "")


def _repair_first(view: View, copy: Copy) -> str:
    """The remedy for a copy that its node cannot confirm; "" if the copy can be used now."""
    if copy.doubt and (repair := _repair(view, copy.volume.node)):
        return f"{repair}, which may have the data in the {copy.volume.status.lower()} volume {copy.volume.name}, and ask again"
    return ""


def _unclaimed(view: View, namespace: str, claim: str, volume_name: str = "") -> list[Copy]:
    """The copies that may have something that a claim lacks. An earlier namespace's trash is not offered."""
    listing = _listing(view)
    key = f"{namespace}/{claim}"
    own = (volume for volume in listing.volumes if volume.name == volume_name and volume.status != ORPHANED)
    subject = next(own, None) or Volume(volume_name, MISSING, "", "", key)
    owner = view.get(Namespace, "", namespace)
    copies = []
    for copy in copies_of(listing, subject).worth_keeping:
        if copy.volume.claim not in ("", key) and copy.volume.path != subject.path:
            continue  # another claim has had a copy of the data since
        trashed = copy.volume.trashed
        if trashed and (copy.relation == Relation.UNRELATED or not owner or trashed.spec.namespace_uid != owner.uid):
            continue
        copies.append(copy)
    return copies


def of_lost_claim(view: View, claim: PersistentVolumeClaim) -> tuple[str, Remedy] | None:
    """Say where a copy of a claim's missing data is, and how to get it. Return None if none was found."""
    if failover_copy := _failover_remedy(view, claim):
        return failover_copy
    copies = _unclaimed(view, claim.namespace, claim.name, claim.spec.volume_name)
    if not copies:
        return None
    volume = copies[0].volume
    if repair := _repair_first(view, copies[0]):
        return f"node {volume.node} may have a copy", repair
    place = "the trash" if volume.trashed else f"node {volume.node}" if volume.node else "the shared storage"
    where = f"{place} has a copy, the {volume.status.lower()} volume {volume.name}"
    text = "get that copy in a second claim, and check it before you restore a backup or accept the loss"
    return where, Advice(text, rescue_command(volume), volume.claim.rpartition("/")[0])


def _failover_remedy(view: View, claim: PersistentVolumeClaim) -> tuple[str, Remedy] | None:
    """A failover copy continues the claim's own history, so it comes before any orphan."""
    volume = view.get(VOLUMES, "", claim.spec.volume_name)
    if not volume or not failover.current_copy(volume, _listing(view).failover_copies):
        return None
    annotations = annotations_of(volume)
    text = "give the claim its failover copy, which lacks the last writes"
    if annotations.get(local.PROBLEM_REASON) == local.DISK_UNAVAILABLE:
        text = f"mount the disk, which loses nothing. If the disk is dead, {text}"
    remedy = Advice(text, recover_command(annotations[local.SELECTED_NODE]))
    return f"node {annotations[failover.NODE]} has its failover copy", remedy


def findings(view: View, claim: PersistentVolumeClaim) -> Iterator[Finding]:
    """List a claim's failover copy, the unclaimed copies that may be newer, and the nodes that may hide more."""
    volume = view.get(VOLUMES, "", claim.spec.volume_name)
    if volume and (kept := failover.current_copy(volume, _listing(view).failover_copies)):
        node = annotations_of(volume)[failover.NODE]
        yield Finding(text=f"its failover copy on node {node} has the writes until {kept.time}")
    for copy in _unclaimed(view, claim.namespace, claim.name, claim.spec.volume_name):
        yield Finding(text=copy.advice)
    if claim.spec.volume_name:
        yield from outages(view)


def outages(view: View) -> tuple[Finding, ...]:
    """Name the nodes that could not be searched because they are down or deleted, or lack a disk."""
    return _not_searched({node: reason for node, reason in _listing(view).gaps.items() if _repair(view, node)})


def gaps(view: View) -> tuple[Finding, ...]:
    """Say where a copy could be although none was found."""
    if not (view.may_list(VOLUMES, "") and view.may_list(Node, "")):
        return (Finding(text="another node may have a copy: ask an administrator to run `steer volume list`"),)
    return _not_searched(_listing(view).gaps)


def _not_searched(reasons: dict[str, str]) -> tuple[Finding, ...]:
    by_reason: dict[str, list[str]] = {}
    for node, reason in reasons.items():
        by_reason.setdefault(reason, []).append(node)
    findings = []
    for reason, nodes in by_reason.items():
        because = f", because {reason}" if len(nodes) == 1 else f". The reason for each: {reason}"
        findings.append(Finding(text=f"not searched for a copy: {listed(nodes)}{because}"))
    return tuple(findings)


def has_copy(view: View, namespace: str, claim: str) -> bool:
    """Whether the caller can see data of a claim that does not exist."""
    return view.may_list(TrashedVolume, "") and bool(_unclaimed(view, namespace, claim))


def how_to_restore(view: View, namespace: str, claim: str, otherwise: str) -> Remedy | None:
    """Return how to get the data of a claim that does not exist, or None if no copy was found."""
    if not view.may_list(TrashedVolume, ""):
        text = f"{otherwise}. If the claim was deleted, first look for its data in the trash"
        return advise(text, "steer volume list", namespace=namespace)
    copies = _unclaimed(view, namespace, claim)
    if not copies:
        return None
    if repair := _repair_first(view, copies[0]):
        return f"{repair}. A new claim would be empty"
    volumes = [copy.volume for copy in copies]
    if len(volumes) > 1:
        text = f"{len(volumes)} volumes have data of this claim, so choose one to restore or adopt"
        if all(volume.status == TRASHED for volume in volumes):
            text = f"the trash has {len(volumes)} volumes of this claim, so choose one for `steer volume restore`"
        return advise(text, "steer volume list", namespace=namespace)
    (volume,) = volumes
    if volume.status == TRASHED:
        text = "a new claim would be empty, so restore its data from the trash"
        return advise(text, "steer volume restore {}", volume.name, namespace=namespace)
    text = f"a new claim would be empty, so adopt the {volume.status.lower()} volume that has its data"
    nodes = [volume.node] if volume.node else []
    return advise(text, "steer volume adopt {} --node={}", volume.name, nodes, namespace=namespace)
