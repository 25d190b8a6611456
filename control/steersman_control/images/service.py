"""One member's image registry: tags come from the store, and blobs from its own disk or another member.

An image is pushed in three steps: blobs, manifest, tag. The leader writes the tag last, once a majority of the members
has all of the image's blobs. A successful push therefore survives the loss of a member's disk. Unreferenced blobs are
removed after an hour. A tag's replaced images are kept for a while (`history.py`).

An index may come with only some of its platforms, as `docker save` writes it. It is stored unchanged, so that its digest
stays valid. Its tag records which manifests are absent, to tell them from those that a member has yet to copy.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from itertools import compress
from typing import Final

from msgspec.structs import replace

from steersman.clock import Clock, rfc3339
from steersman_control.images import history, manifests
from steersman_control.images.contents import ContentError, Contents, RegistryFullError, is_digest
from steersman_control.images.manifests import Manifest, ManifestError
from steersman_control.images.names import ImageNames, NamedImage
from steersman_control.images.peers import Peers
from steersman_control.images.scopes import CLUSTER, RecentBlobs, Scope
from steersman_control.images.usage import ImageUsage
from steersman_control.store.interface import StoreError

log = logging.getLogger("control.images")

CHECK_PERIOD_S: Final = 600.0
COLLECTOR: Final = "system:image-collector"  # removes the images of deleted namespaces
MANIFEST_CACHE_SIZE: Final = 10_000  # the number of cached manifests


class MissingContentError(Exception):
    """No member has the blob `digest`."""

    def __init__(self, digest: str) -> None:
        super().__init__(f"blob {digest} was not found on any member")
        self.digest = digest


class TooFewCopiesError(ContentError):
    """Too few members could store an image."""


class NotKeptError(Exception):
    """A tag cannot be pointed back. The message says why."""


class ImageRegistry:
    """One member's view of the cluster's image registry.

    Args:
        namespace_uid: returns a namespace's UID, or "" if it does not exist.
        is_leader: whether this member may write tags.
    """

    def __init__(
        self,
        contents: Contents,
        names: ImageNames,
        peers: Peers,
        clock: Clock,
        namespace_uid: Callable[[str], str],
        is_leader: Callable[[], bool],
    ) -> None:
        self.contents = contents
        self.names = names
        self.usage = ImageUsage(names.store)
        self.peers = peers
        self.recent = RecentBlobs(clock)
        self.writing = asyncio.Lock()  # held to change a tag or to delete blobs, so that no new tag loses a blob
        self._clock = clock
        self._namespace_uid = namespace_uid
        self._is_leader = is_leader
        self._manifest_cache: dict[str, Manifest] = {}

    async def has(self, digest: str) -> bool:
        """Whether a blob is available, fetching it from another member if needed. Raises RegistryFullError."""
        return is_digest(digest) and (
            await self.contents.size(digest) is not None or await self.peers.fetch(digest, self.contents)
        )

    def scope(self, namespace: str) -> Scope:
        """The scope of a namespace as it exists now, or of the cluster for "". A missing namespace owns nothing."""
        return Scope(namespace, self._namespace_uid(namespace)) if namespace else CLUSTER

    def images(self, name: str = "") -> list[NamedImage]:
        """All images or one repository's, except those of deleted namespaces."""
        return [image for image in self.names.list(name) if self.scope(image.namespace).owns(image)]

    def kept(self, image: NamedImage) -> list[NamedImage]:
        """Return a tag's replaced images that are still kept, newest first."""
        return history.kept(image, self._clock.now(), self.usage.by_workload_or_revision)

    async def belongs_to(self, scope: Scope, digest: str, likely_name: str = "") -> bool:
        """Return whether a scope may use a blob, according to this member. `likely_name` is searched first."""
        # A former leader's records would make a client skip blobs that the new leader does not know.
        if self._is_leader() and self.recent.has(scope, digest):
            return True
        for name in dict.fromkeys((likely_name, "")):
            for image in filter(scope.can_use, self.names.list(name)):
                if digest in await self.parts(image) or digest in await self._parts_with_history(image):
                    return True
        return False

    async def can_use(self, scope: Scope, digest: str) -> bool:
        """Whether a blob exists and belongs to a scope. Raises RegistryFullError."""
        return await self.has(digest) and await self.belongs_to(scope, digest)

    async def held_by(self, scope: Scope) -> set[str]:
        """Return the blobs that a namespace keeps from garbage collection, except those of cluster-wide images."""
        own: set[str] = set()
        cluster_wide: set[str] = set()
        for image in filter(scope.can_use, self.names.list()):
            if scope.owns(image):
                own |= await self._parts_with_history(image)
            else:
                cluster_wide |= await self.parts(image)
        return (own | self.recent.of(scope)) - cluster_wide

    async def missing(self, images: Iterable[NamedImage]) -> set[str]:
        """The digests of the images whose manifest no member has, as after a snapshot was restored on new disks."""

        async def is_missing(digest: str) -> bool:
            with suppress(RegistryFullError):
                return not await self.has(digest)
            return False

        digests = list({image.digest for image in images})
        return set(compress(digests, await asyncio.gather(*map(is_missing, digests))))

    async def manifest(self, digest: str) -> tuple[Manifest, bytes]:
        """A manifest by its digest. Raises MissingContentError, ManifestError."""
        if not await self.has(digest):
            raise MissingContentError(digest)
        data = await self.contents.whole(digest)
        return manifests.read(data), data

    # --- pushing ---

    async def put_manifest(self, scope: Scope, data: bytes, media_type: str, digest: str = "") -> str:
        """Store a manifest and return its digest. All of its blobs, or one of its manifests, must have been uploaded.

        Raises ManifestError, MissingContentError, DigestError, RegistryFullError.
        """
        manifest = manifests.read(data, media_type)
        absent = await self._absent_from(scope, manifest)
        if absent and absent == set(manifest.manifests):
            raise MissingContentError(manifest.manifests[0])
        for part in (*manifest.blobs, *set(manifest.manifests) - absent):
            if not await self.can_use(scope, part):
                raise MissingContentError(part)
            self.recent.add(scope, [part])
            await self.contents.touch(part)
        upload = await self.contents.start_upload(len(data))
        try:
            await upload.add(data)
        except BaseException:
            await upload.abort()
            raise
        digest = await upload.finish(digest)
        self.recent.add(scope, [digest])
        return digest

    async def name(self, scope: Scope, name: str, tag: str, digest: str, actor: str) -> NamedImage:
        """Replicate an image to a majority, then tag it. Only the leader can do this.

        Raises MissingContentError, ManifestError, TooFewCopiesError, StoreError.
        """
        absent = await self._absent_below(scope, digest)
        parts = await self._closure(digest, absent)
        for part in parts:  # a manifest that was uploaded as a blob has not been checked yet
            if not await self.belongs_to(scope, part, name):
                raise MissingContentError(part)
        await self._replicate(scope, parts)
        top = await self._manifest(digest)
        listed = zip(top.manifests, top.platforms, strict=True)
        platforms = tuple(platform for child, platform in listed if platform and child not in absent)
        size = sum([await self.contents.size(part) or 0 for part in parts])
        image = NamedImage(name, tag, digest, size, platforms, "", actor, tuple(sorted(absent)), *scope)
        async with self.writing:
            return await self._write_tag(scope, image, parts)

    async def roll_back(self, scope: Scope, current: NamedImage, digest: str, actor: str) -> NamedImage:
        """Point a tag back to a kept image, if that is complete. Only the leader can do this.

        Raises NotKeptError, TooFewCopiesError, StoreError.
        """
        if current.digest == digest:
            return current
        entry = next((entry for entry in self.kept(current) if entry.digest == digest), None)
        if entry is None:
            raise NotKeptError("the registry does not keep that image for this tag")
        try:
            parts = await self._closure(digest, entry.absent)
            await self._replicate(scope, parts)
            async with self.writing:
                latest = self.names.get(current.name, current.tag)
                if latest is None or latest.digest not in (current.digest, digest):
                    raise NotKeptError("someone else has just changed the tag")
                image = replace(entry, by=actor, is_rollback=True, replaced="", is_kept=False)
                return await self._write_tag(scope, image, parts)
        except MissingContentError as error:
            raise NotKeptError(f"that image is incomplete: {error}. Build or load it again") from None

    async def _replicate(self, scope: Scope, parts: set[str]) -> None:
        """Protect blobs from eviction, and copy them to a majority. Raises MissingContentError, TooFewCopiesError."""
        async with self.writing:
            await self._require(parts)
            self.recent.add(scope, parts)
        copies = 1 + len(await self.peers.copied(sorted(parts), scope.namespace))
        members = 1 + len(self.peers.names)
        if copies <= members // 2:
            raise TooFewCopiesError(f"only {copies} of {members} members could store the image: a majority is required")

    async def _require(self, parts: Iterable[str]) -> None:
        """Make sure that this member has blobs, and that garbage collection spares them. Raises MissingContentError."""
        for part in parts:
            if not await self.has(part):
                raise MissingContentError(part)
            try:
                await self.contents.touch(part)
            except FileNotFoundError:
                raise MissingContentError(part) from None

    async def _write_tag(self, scope: Scope, image: NamedImage, parts: set[str]) -> NamedImage:
        """Write a tag, and delete the image that its history has no more place for. The caller holds `writing`."""
        await self._require(parts)
        image = replace(image, pushed=rfc3339(self._clock.now()))
        previous = self.names.get(image.name, image.tag)
        unneeded: set[str] = set()
        if previous is not None and scope.owns(previous):
            image = history.succeeding(previous, image, self.usage.by_workload_or_revision)
            unneeded = await self._parts_with_history(previous) - await self._parts_with_history(image)
        await self.names.put(image)
        self.recent.release(scope, parts)
        await self.erase(unneeded)
        return image

    async def _manifest(self, digest: str) -> Manifest:
        cached = self._manifest_cache.get(digest)
        if cached is None:
            if len(self._manifest_cache) >= MANIFEST_CACHE_SIZE:
                self._manifest_cache.clear()
            cached = self._manifest_cache[digest] = (await self.manifest(digest))[0]
        return cached

    async def _absent_from(self, scope: Scope, index: Manifest) -> set[str]:
        """The manifests of an index that no member has, or that belong to another scope."""
        children = set(index.manifests)
        present = await asyncio.gather(*(self.can_use(scope, child) for child in children))
        return {child for child, is_present in zip(children, present, strict=True) if not is_present}

    async def _absent_below(self, scope: Scope, digest: str) -> set[str]:
        """Like `_absent_from`, but including nested indexes."""
        manifest = await self._manifest(digest)
        absent = await self._absent_from(scope, manifest)
        for child in set(manifest.manifests) - absent:
            absent |= await self._absent_below(scope, child)
        return absent

    async def _parts_with_history(self, image: NamedImage) -> set[str]:
        """Return all digests of a tagged image and of its kept predecessors."""
        parts = await self.parts(image)
        for entry in self.kept(image):
            parts |= await self.parts(entry)
        return parts

    async def parts(self, image: NamedImage) -> set[str]:
        """Return all digests of an image, or an empty set if its manifests are lost."""
        if image.replaced and await self.contents.size(image.digest) is None:
            return set()  # it may be lost for good, so only `tidy` asks the other members
        with suppress(MissingContentError, ManifestError, RegistryFullError):
            return await self._closure(image.digest, image.absent)
        return set()

    async def _closure(self, digest: str, absent: Collection[str]) -> set[str]:
        """Return a manifest's digest and all that it references. Raises MissingContentError, ManifestError."""
        manifest = await self._manifest(digest)
        parts = {digest, *manifest.blobs}
        for other in manifest.manifests:
            if other not in absent:
                parts |= await self._closure(other, absent)
        return parts

    async def copy(self, member: str, digests: Iterable[str]) -> None:
        """Copy from `member` the blobs that this member lacks. Raises MissingContentError, RegistryFullError."""
        for digest in digests:
            if not is_digest(digest) or (
                await self.contents.size(digest) is None
                and not await self.peers.fetch(digest, self.contents, (member,))
            ):
                raise MissingContentError(digest)
            with suppress(FileNotFoundError):
                await self.contents.touch(digest)

    async def remove(self, images: list[NamedImage], actor: str) -> None:
        """Delete tags, and the blobs that only they reference. Only the leader can do this. Raises StoreError."""
        async with self.writing:
            unneeded: set[str] = set()
            for image in images:
                unneeded |= await self._parts_with_history(image)
            await self.names.remove(images, actor)
            if (referenced := await self._referenced()) is not None:
                self.recent.discard(unneeded - referenced)
                await self.contents.remove(unneeded - referenced)

    async def forget(self, entries: Iterable[NamedImage], actor: str) -> bool:
        """Delete replaced images, and return whether there were any. The caller is the leader, and holds `writing`.

        Raises StoreError.
        """
        unneeded: set[str] = set()
        has_changed = False
        for entry in entries:
            image = self.names.get(entry.name, entry.tag)
            if image is not None and await self.names.update(image, history.without(image, [entry.digest]), actor):
                unneeded |= await self.parts(entry)
                has_changed = True
        await self.erase(unneeded)
        return has_changed

    async def erase(self, digests: set[str]) -> None:
        """Delete those of these blobs that no image and no push needs. The leader also tells the other members."""
        if not digests or (referenced := await self._referenced()) is None:
            return
        unused = digests - referenced - self.recent.all()
        await self.contents.remove(unused)
        if unused and self._is_leader():
            await self.peers.erase(sorted(unused))

    # --- upkeep ---

    async def keep(self) -> None:
        """Periodically fetch missing blobs and remove unreferenced ones, until cancelled."""
        while True:
            await asyncio.sleep(CHECK_PERIOD_S)
            await self.tidy()

    async def tidy(self) -> None:
        """Fetch missing blobs. Delete abandoned uploads, images of deleted namespaces, and unreferenced blobs."""
        self.recent.expire()
        await self.contents.discard_abandoned()
        if self._is_leader():
            with suppress(StoreError):  # the next round tries again
                await self.names.remove([*set(self.names.list()) - set(self.images())], COLLECTOR)
        for image in self.names.list():
            for entry in self.kept(image):
                with suppress(RegistryFullError):
                    await self.has(entry.digest)
        referenced = await self._referenced()
        if referenced is None:
            return
        tagged = {part for image in self.names.list() for part in await self.parts(image)}
        for digest in (*tagged, *referenced - tagged):  # replaced images get only the space that is left
            with suppress(RegistryFullError):
                await self.has(digest)
        freed = await self.contents.sweep(referenced)
        if freed:
            log.info("garbage collection removed %d MiB of unreferenced image data", freed >> 20)

    async def _referenced(self) -> set[str] | None:
        """Return all digests that tags and their kept images reference, or None if a tag's are unknown."""
        referenced: set[str] = set()
        for image in self.names.list():
            try:
                referenced |= await self._closure(image.digest, image.absent)
            except (MissingContentError, ManifestError, RegistryFullError) as error:
                log.warning("image %s:%s is incomplete: %s", image.name, image.tag, error)
                return None
            referenced |= await self._parts_with_history(image)
        return referenced
