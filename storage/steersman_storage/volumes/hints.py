"""What `steer volume` says about unclaimed and missing data. No hint erases a copy that may be the newest."""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator
from typing import Any, Final

from steersman.clock import parse_time
from steersman.document import annotations_of
from steersman.types import KubeObject
from steersman_common.text.durations import human_duration
from steersman_common.volumes import failover, inplace
from steersman_common.volumes.copies import UNCLAIMED, advice_for, copies_of, relation_of
from steersman_common.volumes.failover import FailoverCopy
from steersman_common.volumes.listing import MISSING, ORPHANED, Listing, Presence, Volume
from steersman_common.volumes.local import LEFT_ON
from steersman_common.volumes.trash import TRASHED

UNCONFIRMED: Final = "Unconfirmed"


def report(listing: Listing, volume: Volume) -> dict[str, Any]:
    """Return a volume for `-o json`. An unclaimed one has its relation to its claim's current data."""
    if copy := _failover_copy(listing, volume):
        return {
            **volume.to_dict(),
            "failoverCopy": {"node": annotations_of(volume.document)[failover.NODE], "time": copy.time},
        }
    if volume.status not in (*UNCLAIMED, TRASHED):
        return volume.to_dict()
    copies = copies_of(listing, volume)
    relation = relation_of(volume, copies.current.volume) if copies.current else ""
    return {**volume.to_dict(), "relation": str(relation), "mayBeNewest": bool(copies.why_needed)}


def _failover_copy(listing: Listing, volume: Volume) -> FailoverCopy | None:
    is_stored = volume.status != ORPHANED and not volume.trashed
    return failover.current_copy(volume.document, listing.failover_copies) if is_stored else None


def failover_copy_of(listing: Listing, volume: Volume, now: dt.datetime) -> str:
    """Return the node and the age of a replicated volume's failover copy, and "" for other volumes."""
    annotations = annotations_of(volume.document)
    if failover.REPLICATED not in annotations:
        return ""
    if not (node := annotations.get(failover.NODE, "")):
        return "<none>"
    if copy := _failover_copy(listing, volume):
        return f"{node}, {human_duration(max(0.0, (now - parse_time(copy.time)).total_seconds()))} old"
    return f"{node}, {'unknown' if node in listing.gaps else 'not complete'}"


def doubt_about(listing: Listing, volume: Volume) -> str:
    """Return MISSING or UNCONFIRMED for a trashed volume that its node has not just found, and otherwise ""."""
    if volume.status != TRASHED:
        return ""
    if volume.presence == Presence.ABSENT:
        return MISSING
    return UNCONFIRMED if volume.presence == Presence.UNKNOWN and volume.node in listing.gaps else ""


def for_listing(listing: Listing) -> Iterator[str]:
    """Yield the lines below the table of `steer volume list`."""
    if any(volume.status == TRASHED and not doubt_about(listing, volume) for volume in listing.trash):
        yield (
            "Trashed: bring the data back with `steer volume restore NAME`. "
            "Time during which the cluster is off or suspended delays the expiry."
        )
    for volume in listing.trash:
        if (doubt := doubt_about(listing, volume)) == MISSING:
            yield f"Trashed: {volume.node} has no data of {volume.name}."
        elif doubt == UNCONFIRMED:
            yield (
                f"Unconfirmed: {volume.name} can be restored only if {volume.node} returns with its disk before the "
                "volume expires. Keep your backups of its claim."
            )
    for volume in listing.volumes:
        if "metadata" in volume.document and (problem := failover.problem_of(KubeObject.from_dict(volume.document))):
            yield f"{volume.claim or volume.name}: {problem}."
    for volume in listing.volumes:
        if volume.status == ORPHANED:
            yield f"Orphaned: {advice_for(listing, volume)}."
    yield from _left_behind(listing)
    missing = [volume for volume in listing.volumes if volume.status == MISSING]
    absent = [each for each in missing if inplace.is_in_place(each.document) and each.presence == Presence.ABSENT]
    for volume in absent:
        yield f"Missing: {volume.message}."
    if len(missing) > len(absent):
        yield (
            "Missing: bring back the disk or node, or use another copy from this list. If there is none, run "
            "`steer backup restore --claim CLAIM`, or start empty with `steer volume accept-loss NAME`."
        )


def _left_behind(listing: Listing) -> Iterator[str]:
    """Name the deleted nodes whose disks had a claim's data when it was restored elsewhere."""
    claims: dict[str, list[str]] = {}
    for volume in listing.volumes:
        for node in annotations_of(volume.document).get(LEFT_ON, "").split():
            if node not in listing.nodes:
                claims.setdefault(node, []).append(volume.claim or volume.name)
    for node, names in sorted(claims.items()):
        yield f"Not searched: {node} has left the cluster, and its disk may have newer data of {', '.join(names)}."


def other_copies(listing: Listing, volume: Volume) -> Iterator[str]:
    """Yield a warning for each unclaimed copy that may have something that a volume lacks."""
    if problem := failover.problem_of(KubeObject.from_dict(volume.document)):
        yield problem
    for copy in copies_of(listing, volume).worth_keeping:
        yield copy.advice
