"""The scopes of images: each image belongs to one namespace or to the whole cluster.

Blobs are stored once for all scopes, so knowing a digest must not be enough to read a blob. A scope may use a blob only if
one of its own images contains the blob, or if the blob was recently uploaded to the scope. Every namespace may also use
the cluster-wide blobs. Only the leader receives uploads, so only the leader knows the recent ones.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, NamedTuple

from steersman.clock import Clock
from steersman_control.images.contents import YOUNG_S
from steersman_control.images.names import NamedImage


class Scope(NamedTuple):
    """A namespace, or the whole cluster if both fields are empty.

    Attributes:
        uid: the Namespace's UID. A namespace that is deleted and created again does not inherit the old images.
    """

    namespace: str = ""
    uid: str = ""

    def owns(self, image: NamedImage) -> bool:
        """Whether an image was pushed to this scope."""
        return (image.namespace, image.namespace_uid) == self

    def can_use(self, image: NamedImage) -> bool:
        """Whether an image is this scope's own or cluster-wide."""
        return self.owns(image) or CLUSTER.owns(image)


CLUSTER: Final = Scope()


class RecentBlobs:
    """Recent blobs that a scope may use although none of its images contains them.

    A record expires when its blob is old enough for garbage collection.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._added: dict[tuple[Scope, str], float] = {}

    def add(self, scope: Scope, digests: Iterable[str]) -> None:
        """Record blobs that a push to a scope has uploaded or is about to use."""
        self._added.update({(scope, digest): self._clock.monotonic() for digest in digests})

    def has(self, scope: Scope, digest: str) -> bool:
        """Whether a blob was recorded for the scope or for the whole cluster."""
        return (scope, digest) in self._added or (CLUSTER, digest) in self._added

    def of(self, scope: Scope) -> set[str]:
        """Return the blobs that were recorded for exactly this scope."""
        return {digest for owner, digest in self._added if owner == scope}

    def all(self) -> set[str]:
        """Return the blobs that were recorded for any scope."""
        return {digest for _, digest in self._added}

    def release(self, scope: Scope, digests: Iterable[str]) -> None:
        """Forget a scope's blobs, because a tag now holds them."""
        for digest in digests:
            self._added.pop((scope, digest), None)

    def discard(self, digests: Iterable[str]) -> None:
        """Forget deleted blobs. Another scope may upload the same bytes later."""
        deleted = set(digests)
        self._added = {key: added for key, added in self._added.items() if key[1] not in deleted}

    def expire(self) -> None:
        """Forget the records that are old enough for garbage collection."""
        oldest = self._clock.monotonic() - YOUNG_S
        self._added = {key: added for key, added in self._added.items() if added >= oldest}
