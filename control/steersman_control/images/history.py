"""Decides which replaced images of a tag are kept, and which of them give their space to a push.

A tag's history is part of its own record, so it has the tag's scope and is deleted with the tag. A kept image may have
lost its blobs, so it is checked before a tag points to it again.

An image that a workload or one of its revisions names by digest is kept beyond the limits of age and number.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Callable, Collection, Mapping
from typing import Final

from msgspec.structs import replace

from steersman.clock import parse_time
from steersman_control.images.names import NamedImage

KEPT_IMAGES: Final = 3  # replaced images of one tag
KEPT_FOR: Final = dt.timedelta(days=7)  # from the time of the replacement
MAX_ENTRIES: Final = 10  # an entry outlives its image, and then still shows that the tag has changed

IsUsed = Callable[[NamedImage], bool]


def kept(image: NamedImage, now: dt.datetime, is_used: IsUsed) -> list[NamedImage]:
    """Return a tag's replaced images that are still kept, newest first."""
    stored = (entry for entry in image.history if entry.is_kept)
    return [entry for entry in stored if now - parse_time(entry.replaced) < KEPT_FOR or is_used(entry)]


def succeeding(previous: NamedImage, image: NamedImage, is_used: IsUsed) -> NamedImage:
    """Return `image` with the history that it has when it takes the tag of `previous`."""
    if image.digest == previous.digest:
        return replace(image, history=previous.history)
    newest = replace(previous, history=(), replaced=image.pushed, is_kept=True)
    entries: list[NamedImage] = []
    digests = {image.digest}
    for entry in (newest, *previous.history):
        is_kept = entry.is_kept and entry.digest not in digests and (len(digests) <= KEPT_IMAGES or is_used(entry))
        if is_kept:
            digests.add(entry.digest)
        if is_kept or len(entries) < MAX_ENTRIES:
            entries.append(replace(entry, is_kept=is_kept))
    return replace(image, history=tuple(entries))


def without(image: NamedImage, digests: Collection[str]) -> NamedImage:
    """Return a tag's record in which these replaced images are no longer kept."""
    entries = (replace(entry, is_kept=False) if entry.digest in digests else entry for entry in image.history)
    return replace(image, history=tuple(entries))


def to_evict(blobs: Mapping[NamedImage, Collection[str]], sizes: Mapping[str, int], shortfall: int) -> list[NamedImage]:
    """Choose replaced images whose deletion frees `shortfall` bytes, or none if that is impossible.

    Args:
        blobs: the blobs of each candidate. The first candidate is the first to go.
        sizes: the bytes of each blob that only candidates need.
        shortfall: the bytes that a push lacks.
    """
    spared_blobs: set[str] = set()
    freed = sum(sizes.values())
    if freed < shortfall:
        return []
    evicted = []
    for image in reversed(list(blobs)):  # start with all evicted, and spare each image whose space is not needed
        cost = sum(sizes.get(digest, 0) for digest in blobs[image] if digest not in spared_blobs)
        if freed - cost >= shortfall:
            freed -= cost
            spared_blobs.update(blobs[image])
        else:
            evicted.append(image)
    return evicted
