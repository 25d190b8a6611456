"""Limits the registry space of each namespace, so that one team cannot keep the others from pushing.

A namespace is charged for everything that it keeps on the disk: its images, its blobs that have no tag, and its uploads
in progress. Its replaced images count too, but are deleted when a push needs their space.
Only the leader receives uploads, so only the leader checks the quota.

Each layer counts once. Cluster-wide images and their layers count for no namespace.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from typing import Final

from steersman_common.images.namespaces import DEFAULT_QUOTA, DEFAULT_SHARE, QUOTA, parse_quota
from steersman_common.text.shell import shell_command
from steersman_control.images.contents import QuotaError, RegistryFullError
from steersman_control.images.scopes import CLUSTER, Scope
from steersman_control.images.service import ImageRegistry

MAX_UPLOADS: Final = 200  # unfinished uploads of one namespace; each holds a file descriptor
BLOCK_BYTES: Final = 4096  # the disk space that the smallest blob takes

Charge = Callable[[int], None]  # takes the size of data that has arrived, and raises RegistryFullError


async def stored_bytes(registry: ImageRegistry, scope: Scope) -> int:
    """Return what a namespace is charged for its blobs."""
    sizes = [await registry.contents.size(digest) for digest in await registry.held_by(scope)]
    return sum(max(size, BLOCK_BYTES) for size in sizes if size is not None)


class Quotas:
    """Checks writes against the quotas. `annotations` returns those of a namespace."""

    def __init__(self, registry: ImageRegistry, annotations: Callable[[str], Mapping[str, str]]) -> None:
        self._registry = registry
        self._annotations = annotations
        self._received = Counter[str]()  # all bytes so far by namespace, through which parallel requests see each other

    async def admit(self, scope: Scope, expected: int = 0, *, is_new: bool = True) -> Charge:
        """Check a request that starts or continues an upload. Raises RegistryFullError."""
        namespace, contents = scope.namespace, self._registry.contents
        if scope == CLUSTER:
            return lambda _size: None
        quota = await self._quota(namespace)
        used = await stored_bytes(self._registry, scope)
        uploads = contents.uploads_of(namespace)
        if is_new and len(uploads) >= MAX_UPLOADS:
            raise RegistryFullError(
                f'namespace "{namespace}" has {MAX_UPLOADS} unfinished uploads: they expire in an hour'
            )
        used += sum(upload.size for upload in uploads)
        ceiling = self._received[namespace] + quota - used

        def check(size: int) -> None:
            if self._received[namespace] + size > ceiling:
                command = shell_command("steer annotate namespace {} {} --overwrite", namespace, f"{QUOTA}=SIZE")
                raise QuotaError(
                    f'the push exceeds the image quota of namespace "{namespace}": {used / 2**20:.1f} of '
                    f"{quota / 2**20:.1f} MiB are used, including the last hour's failed pushes. "
                    f"Delete images with `steer image remove`, or ask an administrator to run `{command}`",
                    self._received[namespace] + size - ceiling,
                )

        def charge(size: int) -> None:
            check(size)
            self._received[namespace] += size

        check(expected)
        return charge

    async def _quota(self, namespace: str) -> int:
        capacity = await self._registry.contents.capacity()
        for holder, key in ((namespace, QUOTA), ("kube-system", DEFAULT_QUOTA)):
            if text := self._annotations(holder).get(key):
                try:
                    return parse_quota(text, capacity)
                except ValueError as error:  # an earlier release stored it
                    raise RegistryFullError(f'annotation {key} of namespace "{holder}" {error}') from None
        return parse_quota(DEFAULT_SHARE, capacity)
