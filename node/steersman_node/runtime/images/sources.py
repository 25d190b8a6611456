"""Where a node reads an image from: the machine's image cache if there is one, then other nodes, then a registry.

The registry client blocks, so its calls run in threads. Closing a source ends them.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from dataclasses import dataclass, field
from functools import partial

import grpc.aio

from steersman_common.images.errors import RegistryError
from steersman_common.images.hosts import Hosts
from steersman_common.images.manifests import Manifest, digest_of, hasher
from steersman_common.images.platforms import Platform, select
from steersman_common.images.remote import RemoteImage
from steersman_node.host.isolation import in_thread
from steersman_node.runtime import metrics
from steersman_node.runtime.images.imagecache import Download, ImageCache
from steersman_node.runtime.images.peers import SharedPull

Chunks = Callable[[int], AsyncIterator[bytes]]  # streams a blob from the given offset


@dataclass(frozen=True, slots=True)
class PullSettings:
    """How a node pulls images.

    Attributes:
        offline: the node belongs to an offline lab. This blocks nothing: it selects stand-ins and explains failures.
        share: exchange images with other nodes.
    """

    hosts: Hosts = field(default_factory=Hosts)
    cache: ImageCache | None = None
    offline: bool = False
    share: bool = True


class Source:
    """An image whose name has been resolved to `digest`. Calls raise RegistryError.

    Attributes:
        top: the index or manifest that `digest` names, if it has already been fetched.
        grants: not empty if the registry accepted a login from the pod's Secrets; see `access`.
        audience: the nodes that may get the image from this node, or empty for none; see `access`.
    """

    def __init__(
        self,
        remote: RemoteImage,
        digest: str,
        *,
        top: Manifest | None = None,
        cache: ImageCache | None = None,
        shared: SharedPull | None = None,
        grants: tuple[str, ...] = (),
        audience: str = "",
    ) -> None:
        self.audience = audience
        self.digest = digest
        self.top = top
        self.grants = grants
        self._remote = remote
        self._cache = cache
        self._shared = shared

    def __enter__(self) -> Source:
        return self

    def __exit__(self, *_error: object) -> None:
        self._remote.close()
        if self._shared is not None:
            self._shared.close()

    @property
    def nodes(self) -> list[str]:
        """The other nodes that have sent parts of the image."""
        return sorted(self._shared.suppliers) if self._shared is not None else []

    async def manifests(self, platform: Platform) -> list[Manifest]:
        """The manifests from the top one down to the image for a platform."""
        return await in_thread(lambda: select(self.top or self._manifest(self.digest), platform, self._stored_manifest))

    async def deliver(self, digest: str, size: int, store: Callable[[Chunks], Awaitable[None]]) -> None:
        """Pass a blob to `store`, which verifies it. If it refuses another node's copy, repeat with the registry's."""
        chunks = partial(self.blob, digest, size)
        try:
            await store(chunks)
        except (RegistryError, grpc.aio.AioRpcError) as error:
            if isinstance(error, grpc.aio.AioRpcError) and error.code() is not grpc.StatusCode.FAILED_PRECONDITION:
                raise  # the problem is not the blob's digest or size
            if self._shared is None or not self._shared.distrust(digest):
                raise
            await store(chunks)
        if self._shared is not None:
            self._shared.verified(digest)

    async def blob(self, digest: str, size: int, offset: int = 0) -> AsyncIterator[bytes]:
        """The bytes of a blob from `offset` on."""
        if self._shared is not None:
            self._shared.start_at(digest, offset)
        chunks = self._read(digest, size, offset, partial(self._download, digest, size))
        while (chunk := await in_thread(lambda: next(chunks, None))) is not None:
            yield chunk

    async def verify(self, digest: str, size: int) -> None:
        """Check that the registry really has a blob, by downloading it."""

        def download() -> str:
            hashed = hasher(digest)
            for chunk in self._download(digest, size, 0):
                hashed.update(chunk)
            return digest_of(hashed)

        if (received := await in_thread(download)) != digest:
            raise RegistryError(f"digest mismatch: expected {digest}, received {received}")

    def _manifest(self, digest: str) -> Manifest:
        def read() -> Manifest:
            data = b"".join(self._read(digest, 0, 0, lambda offset: [self._remote.manifest(digest).data[offset:]]))
            return Manifest.read(data, digest=digest)

        if self._shared is None:
            return self._remote.manifest(digest) if self._cache is None else read()
        try:
            manifest = read()
        except RegistryError:
            if not self._shared.distrust(digest):
                raise
            manifest = read()
        self._shared.verified(digest, manifest.data)
        return manifest

    def _stored_manifest(self, digest: str) -> Manifest | None:
        try:
            return self._manifest(digest)
        except RegistryError as error:
            if error.status == 404:
                return None
            raise

    def _read(self, digest: str, size: int, offset: int, download: Download) -> Iterator[bytes]:
        if self._shared is not None:
            download = partial(self._shared.read, digest, size, download)
        if self._cache is None:
            return iter(download(offset))
        return self._cache.read(digest, size, offset, download, lambda: self._remote.closed)

    def _download(self, digest: str, size: int, offset: int) -> Iterator[bytes]:
        for chunk in self._remote.blob(digest, size, offset):
            metrics.PULL_BYTES.inc(len(chunk))
            yield chunk
