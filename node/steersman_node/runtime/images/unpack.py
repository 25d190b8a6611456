"""Stores one image in containerd: its blobs in the content store, its layers as snapshots, and its name.

1. A lease protects the new content from containerd's garbage collection during the pull.
2. The configuration and the layers are fetched into the content store, several at a time, each only if it is not there.
   The store checks every digest.
3. Layers are unpacked in order, each into a snapshot named by its chain ID (OCI image specification, "Layer ChainID"), so
   that images share what they have in common. Each unpacked layer must match its digest in the configuration.
   A large layer does not wait for those below it: it is unpacked into a temporary snapshot, and moved later (`rebase`).
4. Labels tie index → manifest → configuration, layers and snapshot together, and the image's name is written. Only from
   here on does the image exist. The lease ends.

Blobs and snapshots of other pods' private images are not reused, because anyone can write their digests into a manifest.
The source must deliver those again.

After a network failure or a restart of the agent the lease stays, and the next pull continues the partial downloads.
A pull that runs out of disk space is stopped, and its data is deleted.

A pull spends nine tenths of its CPU time in containerd, mostly on gzip and SHA-256. With large layers unpacked in
parallel, 1,000 MB in four layers take 20.3 s instead of 23.4 s (`python -m bench.pull`). A layer is not unpacked during
its own download, because that needs an extractor of our own, which would handle untrusted archives as root.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
import logging
from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from contextlib import AsyncExitStack
from datetime import timedelta
from functools import partial
from itertools import pairwise
from pathlib import Path
from typing import Any, NamedTuple
from weakref import WeakValueDictionary

import grpc
import grpc.aio
from google.protobuf import field_mask_pb2

from steersman.clock import Clock, Entropy, rfc3339
from steersman_common.images.errors import RegistryError
from steersman_common.images.manifests import Manifest
from steersman_common.process.cancellation import cancel_all
from steersman_node.host.isolation import in_thread
from steersman_node.runtime.client import SNAPSHOTTER, Containerd, ignoring
from steersman_node.runtime.containerd import content_pb2, diff_pb2, images_pb2, leases_pb2, snapshots_pb2, types_pb2
from steersman_node.runtime.images import capabilities, rebase
from steersman_node.runtime.images.access import Reuse
from steersman_node.runtime.images.sources import Chunks, Source

log = logging.getLogger("node.runtime.images.pull")

LAYERS_AT_ONCE = 3  # concurrent layer downloads, as in containerd and Docker; also the limit for unpacking ahead
AHEAD_BYTES = 2 << 20  # a smaller layer is unpacked too quickly to be worth a temporary snapshot
LEASE_PREFIX = "pull-"
LEASE_LIFE = timedelta(hours=24)  # the longest pull, and how long an abandoned one keeps its downloads
CHECK_SPACE_S = 0.05  # how often a pull measures the disk; the unpacked size of a layer is not known in advance
UNPACK_S = 1800.0  # the time limit for unpacking one layer
MAX_CONFIG_BYTES = 16 << 20
WRITER_RELEASE_S = (0.05, 0.2, 1.0)  # retry delays while containerd still has a blob locked for an earlier writer
# Some builders label a compressed layer as uncompressed. Given Docker's type, containerd looks at the layer's first bytes.
UNCOMPRESSED = "application/vnd.oci.image.layer.v1.tar"
DETECTED = "application/vnd.docker.image.rootfs.diff.tar"
GC_CONTENT = "containerd.io/gc.ref.content"
GC_SNAPSHOT = "containerd.io/gc.ref.snapshot"

CheckSpace = Callable[[int], None]  # raises OSError unless the disk has space for this many more bytes


class _Layer(NamedTuple):
    """A layer of an image. `parent` is the chain ID of the layer below, or empty."""

    descriptor: Mapping[str, Any]
    diff_id: str
    chain_id: str
    parent: str


def chain_ids(diff_ids: Sequence[str]) -> list[str]:
    """Return the chain ID of each layer, lowest first. Chain IDs are the names of the layers' snapshots."""
    chain: list[str] = []
    for diff_id in diff_ids:
        below = f"{chain[-1]} {diff_id}" if chain else ""
        chain.append(f"sha256:{hashlib.sha256(below.encode()).hexdigest()}" if below else diff_id)
    return chain


def _lease_of(name: str) -> str:
    return f"{LEASE_PREFIX}{hashlib.sha256(name.encode()).hexdigest()[:32]}"


class Unpacker:
    """Stores images. Pulls that need the same blob download it once."""

    def __init__(self, client: Containerd, clock: Clock, entropy: Entropy) -> None:
        self._client = client
        self._clock = clock
        self._entropy = entropy
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()  # by lease and by digest

    async def store(
        self,
        name: str,
        source: Source,
        manifests: Sequence[Manifest],
        labels: Mapping[str, str],
        reuse: Reuse,
        check_space: CheckSpace = lambda _pending: None,
    ) -> dict[str, Any]:
        """Store the image that `manifests` lead to under a name, and return its configuration.

        Raises:
            RegistryError, AioRpcError, OSError.
        """
        lease = _lease_of(name)
        leases, metadata = self._client.leases, self._client.metadata
        async with self._lock(lease):
            expiry = {"containerd.io/gc.expire": rfc3339(self._clock.now() + LEASE_LIFE)}
            create = leases.Create(leases_pb2.CreateRequest(id=lease, labels=expiry), metadata=metadata, timeout=10)
            await ignoring(create, grpc.StatusCode.ALREADY_EXISTS)
            resumable = lacks_space = False
            try:
                pull = _Pull(self._client, source, lease, self._entropy, self._lock, reuse, check_space)
                return await pull.run(name, manifests, labels)
            except (RegistryError, asyncio.CancelledError) as error:
                resumable = (
                    not isinstance(error, RegistryError) or error.retryable or error.unreachable or error.status > 0
                )
                raise
            except OSError:
                lacks_space = True
                raise
            finally:
                if not resumable:
                    request = leases_pb2.DeleteRequest(id=lease, sync=lacks_space)
                    release = leases.Delete(request, metadata=metadata, timeout=60 if lacks_space else 10)
                    await asyncio.shield(ignoring(release, *grpc.StatusCode))

    async def discard_unfinished(self, needed: Collection[str]) -> bool:
        """See Runtime.discard_unfinished_pulls. Raises AioRpcError."""
        leases, metadata, discarded = self._client.leases, self._client.metadata, False
        kept = set(map(_lease_of, needed))
        for lease in (await leases.List(leases_pb2.ListRequest(), metadata=metadata, timeout=10)).leases:
            if lease.id.startswith(LEASE_PREFIX) and lease.id not in kept and not self._lock(lease.id).locked():
                log.info("discarding the data of an unfinished pull, to free disk space")
                async with self._lock(lease.id):
                    request = leases_pb2.DeleteRequest(id=lease.id, sync=True)
                    await ignoring(leases.Delete(request, metadata=metadata, timeout=60), grpc.StatusCode.NOT_FOUND)
                discarded = True
        return discarded

    def _lock(self, key: str) -> asyncio.Lock:
        return self._locks.setdefault(key, asyncio.Lock())


class _Pull:
    """One pull, under one lease."""

    def __init__(
        self,
        client: Containerd,
        source: Source,
        lease: str,
        entropy: Entropy,
        lock: Callable[[str], asyncio.Lock],
        reuse: Reuse,
        check_space: CheckSpace,
    ) -> None:
        self._check_space = check_space
        self._reuse = reuse
        self._client = client
        self._source = source
        self._metadata = client.leased(lease)
        self._entropy = entropy
        self._lock = lock
        self._slots = asyncio.Semaphore(LAYERS_AT_ONCE)
        self._ahead_slots = asyncio.Semaphore(LAYERS_AT_ONCE)
        self._temporary_snapshots = AsyncExitStack()

    async def run(self, name: str, manifests: Sequence[Manifest], labels: Mapping[str, str]) -> dict[str, Any]:
        document = manifests[-1].document
        config_digest, layers = document["config"]["digest"], document.get("layers") or []
        config = await self._config(document["config"])
        diff_ids = config["rootfs"].get("diff_ids") or []
        if len(layers) != len(diff_ids):
            raise RegistryError(f"the image has {len(layers)} layers, but its configuration lists {len(diff_ids)}")
        await self._while_space_lasts(asyncio.create_task(self._fetch_and_unpack(layers, diff_ids)))
        if diff_ids:
            await self._label(config_digest, {f"{GC_SNAPSHOT}.{self._client.snapshotter}": chain_ids(diff_ids)[-1]})
        parts = {f"{GC_CONTENT}.config": config_digest}
        parts |= {f"{GC_CONTENT}.l.{number}": layer["digest"] for number, layer in enumerate(layers)}
        await self._store_manifest(manifests[-1], parts)
        for child, index in pairwise(reversed(manifests)):
            await self._store_manifest(index, {f"{GC_CONTENT}.m.0": child.digest})
        await self._save_image_record(name, manifests[0], labels)
        return config

    async def _while_space_lasts(self, writing: asyncio.Task[None]) -> None:
        """Wait for a task, and cancel it if the disk runs low. A full disk may also be why the task has failed."""
        try:
            while not writing.done():
                await asyncio.wait([writing], timeout=CHECK_SPACE_S)
                await in_thread(self._check_space, 0)
            writing.result()
        finally:
            await cancel_all(writing)

    async def _config(self, descriptor: Mapping[str, Any]) -> dict[str, Any]:
        config = None
        if int(descriptor["size"]) <= MAX_CONFIG_BYTES:
            await self._fetch(descriptor)
            config = json.loads(await self._client.read_content(descriptor["digest"]) or b"null")
        if not isinstance(config, dict) or "rootfs" not in config:
            raise RegistryError(
                f"not a container image: its configuration has the media type {descriptor.get('mediaType')}"
            )
        return config

    async def _fetch_and_unpack(self, descriptors: Sequence[Mapping[str, Any]], diff_ids: Sequence[str]) -> None:
        """Unpack each layer as soon as it has arrived, while later ones are still being fetched."""
        chain = chain_ids(diff_ids)
        layers = [_Layer(*fields) for fields in zip(descriptors, diff_ids, chain, ["", *chain], strict=False)]
        fetches = [asyncio.create_task(self._fetch_layer(layer)) for layer in layers]
        try:
            for fetch, layer in zip(fetches, layers, strict=True):
                unpacked = await fetch
                if await self._must_unpack(layer.chain_id):
                    await self._unpack(layer, unpacked)
        finally:
            await cancel_all(*fetches)
            await asyncio.shield(self._temporary_snapshots.aclose())

    async def _fetch_layer(self, layer: _Layer) -> Path | None:
        """Fetch a layer. If it is unpacked ahead of its parent, return the directory with its verified files."""
        await self._fetch(layer.descriptor)
        if not layer.parent or int(layer.descriptor["size"]) < AHEAD_BYTES or self._client.snapshotter != SNAPSHOTTER:
            return None
        async with self._ahead_slots:
            if await self._snapshot(layer.parent) or not await self._must_unpack(layer.chain_id):
                return None
            key = f"ahead-{self._entropy.token(8)}-{layer.chain_id}"
            self._temporary_snapshots.push_async_callback(self._discard, key)
            directory = rebase.upper_directory((await self._prepare(key, ""))[0])
            try:
                await self._apply(layer, [rebase.without_lower_layers(directory)])
            except RegistryError as error:  # if the layer is at fault, the second attempt reports it
                log.info("cannot unpack a layer ahead, will unpack it in order: %s", error)
                await self._discard(key)
                return None
            return directory

    # --- content ---

    async def _fetch(self, descriptor: Mapping[str, Any]) -> None:
        digest, size = descriptor["digest"], int(descriptor["size"])
        async with self._slots:
            await self._source.deliver(digest, size, partial(self._store_blob, digest, size))

    async def _store_blob(self, digest: str, size: int, chunks: Chunks) -> None:
        await self._store(digest, size, chunks)
        # Read the owner only now, because another pull may have stored the blob in the meantime.
        stored = await self._client.content.Info(
            content_pb2.InfoRequest(digest=digest), metadata=self._metadata, timeout=10
        )
        if not self._reuse.allows(digest, stored.info.labels):
            await self._source.verify(digest, size)

    async def _store_manifest(self, manifest: Manifest, labels: Mapping[str, str]) -> None:
        async def chunks(offset: int) -> AsyncIterator[bytes]:
            yield manifest.data[offset:]

        await self._store(manifest.digest, len(manifest.data), chunks)
        await self._label(manifest.digest, labels)

    async def _store(self, digest: str, size: int, chunks: Chunks) -> None:
        """Write a blob to the content store unless it exists. In both cases, containerd adds it to the lease."""
        async with self._lock(digest):
            for wait_s in (*WRITER_RELEASE_S, None):
                try:
                    await ignoring(self._write(digest, size, chunks), grpc.StatusCode.ALREADY_EXISTS)
                    return
                except grpc.aio.AioRpcError as error:
                    if wait_s is None or "locked" not in (error.details() or ""):
                        # The partial data may have caused the error.
                        abort = content_pb2.AbortRequest(ref=_ingest(digest, self._reuse.owner))
                        call = self._client.content.Abort(abort, metadata=self._metadata, timeout=10)
                        await ignoring(call, *grpc.StatusCode)
                        raise
                    await asyncio.sleep(wait_s)

    async def _write(self, digest: str, size: int, chunks: Chunks) -> None:
        """Write content, from where an earlier attempt stopped."""
        call = self._client.content.Write(metadata=self._metadata)

        async def send(action: content_pb2.WriteAction.ValueType, **fields: Any) -> int:
            await call.write(
                content_pb2.WriteContentRequest(action=action, ref=_ingest(digest, self._reuse.owner), **fields)
            )
            response = await call.read()
            if response is grpc.aio.EOF:
                raise grpc.aio.AioRpcError(
                    await call.code(),
                    await call.initial_metadata(),
                    await call.trailing_metadata(),
                    await call.details(),
                )
            return int(response.offset)

        try:
            offset = await send(content_pb2.STAT, total=size, expected=digest)
            await in_thread(self._check_space, size - offset)
            async for chunk in chunks(offset):
                offset = await send(content_pb2.WRITE, offset=offset, data=chunk)
            await send(content_pb2.COMMIT, total=size, expected=digest, offset=offset, labels=self._reuse.labels)
        finally:
            call.cancel()

    async def _label(self, digest: str, labels: Mapping[str, str]) -> None:
        await self._client.content.Update(
            content_pb2.UpdateRequest(
                info=content_pb2.Info(digest=digest, labels=labels),
                update_mask=field_mask_pb2.FieldMask(paths=[f"labels.{name}" for name in labels]),
            ),
            metadata=self._metadata,
            timeout=10,
        )

    # --- snapshots ---

    async def _snapshot(self, chain_id: str) -> snapshots_pb2.StatSnapshotResponse | None:
        request = snapshots_pb2.StatSnapshotRequest(snapshotter=self._client.snapshotter, key=chain_id)
        stat = self._client.snapshots.Stat(request, metadata=self._metadata, timeout=10)
        return await ignoring(stat, grpc.StatusCode.NOT_FOUND)

    async def _must_unpack(self, chain_id: str) -> bool:
        snapshot = await self._snapshot(chain_id)
        return snapshot is None or not self._reuse.allows(chain_id, snapshot.info.labels)

    async def _prepare(self, key: str, parent: str) -> Sequence[types_pb2.Mount]:
        request = snapshots_pb2.PrepareSnapshotRequest(snapshotter=self._client.snapshotter, key=key, parent=parent)
        return list((await self._client.snapshots.Prepare(request, metadata=self._metadata, timeout=30)).mounts)

    async def _unpack(self, layer: _Layer, unpacked: Path | None) -> None:
        """Create a layer's snapshot, if possible from the files in `unpacked`."""
        snapshotter = self._client.snapshotter
        key = f"unpack-{self._entropy.token(8)}-{layer.chain_id}"
        mounts = await self._prepare(key, layer.parent)
        try:
            if unpacked is None or not await in_thread(rebase.move, unpacked, mounts[0]):
                await self._apply(layer, mounts)
            await capabilities.restore(self._client, layer.descriptor["digest"], mounts[0])
            commit = self._client.snapshots.Commit(
                snapshots_pb2.CommitSnapshotRequest(
                    snapshotter=snapshotter, name=layer.chain_id, key=key, labels=self._reuse.labels
                ),
                metadata=self._metadata,
                timeout=30,
            )
            if await ignoring(commit, grpc.StatusCode.ALREADY_EXISTS) is not None:
                return
        except BaseException:
            await asyncio.shield(self._discard(key))
            raise
        await self._discard(key)

    async def _apply(self, layer: _Layer, mounts: Sequence[types_pb2.Mount]) -> None:
        """Extract a layer into a snapshot, and check the digest of its uncompressed content."""
        digest, media_type = layer.descriptor["digest"], layer.descriptor["mediaType"]
        media_type = DETECTED if media_type == UNCOMPRESSED else media_type
        descriptor = types_pb2.Descriptor(media_type=media_type, digest=digest, size=int(layer.descriptor["size"]))
        request = diff_pb2.ApplyRequest(diff=descriptor, mounts=mounts)
        try:
            response = await self._client.diff.Apply(request, metadata=self._metadata, timeout=UNPACK_S)
        except grpc.aio.AioRpcError as error:
            if error.code() is not grpc.StatusCode.UNKNOWN:  # the other codes are about containerd, not the layer
                raise
            reason = " ".join((error.details() or "").split())
            raise RegistryError(f"cannot unpack layer {digest}: {reason}") from error
        if (applied := response.applied.digest) != layer.diff_id:
            raise RegistryError(
                f"layer {digest} unpacks to {applied}, but the image configuration expects {layer.diff_id}"
            )

    async def _discard(self, key: str) -> None:
        request = snapshots_pb2.RemoveSnapshotRequest(snapshotter=self._client.snapshotter, key=key)
        await ignoring(self._client.snapshots.Remove(request, metadata=self._metadata, timeout=30), *grpc.StatusCode)

    async def _save_image_record(self, name: str, top: Manifest, labels: Mapping[str, str]) -> None:
        target = types_pb2.Descriptor(media_type=top.media_type, digest=top.digest, size=len(top.data))
        record = images_pb2.Image(name=name, target=target, labels=labels)
        create = self._client.images.Create(
            images_pb2.CreateImageRequest(image=record), metadata=self._metadata, timeout=10
        )
        if await ignoring(create, grpc.StatusCode.ALREADY_EXISTS) is None:
            await self._client.images.Update(
                images_pb2.UpdateImageRequest(image=record), metadata=self._metadata, timeout=10
            )


def _ingest(digest: str, owner: str) -> str:
    """Containerd's name for the unfinished write of some content. Only its owner can resume it."""
    return f"pull-{digest}-{owner}"
