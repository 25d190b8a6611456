"""Maps image names and tags to digests, under `/images/NAME:TAG` in the store.

Any member can read them, and only the leader writes them. As in other registries, the latest push of a name wins.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

import msgspec

from steersman_control.store.interface import Cause, Committed, Delete, Put, Store, Txn

PREFIX: Final = "/images/"


class NamedImage(msgspec.Struct, frozen=True, rename="camel"):
    """A tagged image in the registry.

    Attributes:
        name: the full repository, such as docker.io/library/web. It is qualified if the image belongs to a namespace.
        digest: the digest of the manifest or the multi-platform index.
        size: the total size in bytes. Shared layers count for each image.
        pushed: the time of the push, in RFC 3339 format.
        by: the user who pushed the image.
        absent: manifests that the index lists, but that were not pushed.
        namespace, namespace_uid: the owner. Empty for a cluster-wide image.
        is_rollback: whether the tag was pointed back to this image.
        history: the images that the tag had before, newest first.
        replaced, is_kept: for an entry of a history, when it lost the tag, and whether its blobs were left in place.
    """

    name: str
    tag: str
    digest: str
    size: int = 0
    platforms: tuple[str, ...] = ()
    pushed: str = ""
    by: str = ""
    absent: tuple[str, ...] = ()
    namespace: str = ""
    namespace_uid: str = ""
    is_rollback: bool = False
    history: tuple[NamedImage, ...] = ()
    replaced: str = ""
    is_kept: bool = False


_decoder = msgspec.json.Decoder(NamedImage)


class ImageNames:
    """Reads and writes image tags in the store."""

    def __init__(self, store: Store) -> None:
        self.store = store

    def get(self, name: str, tag: str) -> NamedImage | None:
        """Look up a tag in this member's copy of the store."""
        kv = self.store.peek(f"{PREFIX}{name}:{tag}")
        return _decoder.decode(kv.value) if kv is not None else None

    async def put(self, image: NamedImage) -> None:
        """Tag an image. Only the leader can do this. Raises StoreError."""
        key = f"{PREFIX}{image.name}:{image.tag}"
        await self.store.commit([Txn((Put(key, msgspec.json.encode(image)),), Cause(0, image.by))])

    async def update(self, before: NamedImage, after: NamedImage, actor: str) -> bool:
        """Rewrite a tag's record, unless it has changed. Only the leader can do this. Raises StoreError."""
        key = f"{PREFIX}{before.name}:{before.tag}"
        kv = self.store.peek(key)
        if kv is None or _decoder.decode(kv.value) != before:
            return False
        put = Put(key, msgspec.json.encode(after), expect=kv.mod_revision)
        (result,) = await self.store.commit([Txn((put,), Cause(0, actor))])
        return isinstance(result, Committed)

    async def remove(self, images: Sequence[NamedImage], actor: str) -> None:
        """Delete tags. Only the leader can do this. Raises StoreError."""
        deletes = tuple(Delete(f"{PREFIX}{image.name}:{image.tag}") for image in images)
        if deletes:
            await self.store.commit([Txn(deletes, Cause(0, actor))])

    def list(self, name: str = "") -> list[NamedImage]:
        """List all images, or those of one repository, sorted by name and tag."""
        prefix = f"{PREFIX}{name}:" if name else PREFIX
        return [_decoder.decode(kv.value) for kv in self.store.present(prefix).kvs]
