"""Lists a node's images, and pulls missing images from the right registry.

The cluster's own registry is asked first: for an image of the pod's namespace, and then for a cluster-wide image. Its
images shadow those of the same name in other registries. The registry in the image's name is tried only if the
cluster's registry answers "not found". If the cluster's registry does not answer, the pull fails. A namespace's image
is stored under its qualified name, so other namespaces never find it.

A stand-in is a fallback image in the cluster's registry. It is used only when the real registry cannot be resolved or
reached and the node has no copy of the real image. A node of an offline lab does not try the real registry first.
"""

from __future__ import annotations

import asyncio
import json
import logging
import ssl
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from dataclasses import replace
from enum import Enum
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

import grpc
import grpc.aio

from steersman.clock import Clock, Entropy
from steersman_common.images import namespaces
from steersman_common.images.client import Pauses
from steersman_common.images.errors import Cause, RegistryError
from steersman_common.images.manifests import Manifest
from steersman_common.images.platforms import Platform, candidates, select
from steersman_common.images.reference import ImageNameError
from steersman_common.images.remote import RemoteImage
from steersman_common.pods.containeroptions import Healthcheck, health_command
from steersman_common.process.cancellation import cancel_all
from steersman_common.process.logs import fields
from steersman_common.text.shell import shell_command
from steersman_common.volumes.room import NoRoomError
from steersman_node.host.isolation import in_thread
from steersman_node.runtime import metrics
from steersman_node.runtime.client import Containerd, failure, ignoring
from steersman_node.runtime.containerd import images_pb2, snapshots_pb2
from steersman_node.runtime.images import access, reference
from steersman_node.runtime.images.clusterimages import ClusterImages
from steersman_node.runtime.images.peers import Peers, Tracker
from steersman_node.runtime.images.reference import DEFAULT_DOMAIN, Reference
from steersman_node.runtime.images.sharing import Sharing
from steersman_node.runtime.images.sources import PullSettings, Source
from steersman_node.runtime.images.unpack import CheckSpace, Unpacker, chain_ids
from steersman_node.runtime.interface import (
    ERR_IMAGE_NEVER_PULL,
    ERR_IMAGE_PULL,
    INVALID_IMAGE_NAME,
    NO_POD,
    ClusterRegistryUnavailable,
    Image,
    ImageUser,
    RegistryAuth,
    RuntimeFailure,
)

log = logging.getLogger("node.runtime.images.pull")

PULLS_AT_ONCE = 4
UNREACHABLE_S = 30.0  # how long stand-ins are used without retrying an unreachable registry
ORIGIN_LABEL = "steersman.io/cluster-registry"
MALFORMED = (ValueError, KeyError, TypeError, AttributeError)

# Runs the function that stores an image for a namespace's pod. It raises OSError if the disk lacks the space.
SpaceLimit = Callable[[Callable[[CheckSpace], Awaitable[dict[str, Any]]], str], Awaitable[dict[str, Any]]]


class Origin(Enum):
    """Where an image on this node came from. The value is that of its ORIGIN_LABEL."""

    REGISTRY = ""
    CLUSTER = "true"
    STAND_IN = "stand-in"


class _Request(NamedTuple):
    """Identifies a pull. Callers with equal requests share one pull."""

    reference: Reference
    auths: tuple[RegistryAuth, ...]
    cluster_only: bool
    user: ImageUser


def describe(name: str, manifests: Sequence[Manifest], config: Mapping[str, Any]) -> Image:
    """Return an Image from its manifests, the top one first, and its configuration."""
    manifest = manifests[-1].document
    run_config = config.get("config") or {}
    chain = chain_ids((config.get("rootfs") or {}).get("diff_ids") or ())
    blobs = (manifest["config"], *(manifest.get("layers") or ()))
    return Image(
        name=name,
        id=manifest["config"]["digest"],
        digest=manifests[0].digest,
        size_bytes=sum(int(part.get("size", 0)) for part in blobs),
        entrypoint=tuple(run_config.get("Entrypoint") or ()),
        command=tuple(run_config.get("Cmd") or ()),
        env=tuple(run_config.get("Env") or ()),
        working_dir=run_config.get("WorkingDir") or "",
        user=run_config.get("User") or "",
        stop_signal=run_config.get("StopSignal") or "",
        chain_id=chain[-1] if chain else "",
        volumes=tuple(sorted(run_config.get("Volumes") or ())),
        parts=frozenset((*chain, *(blob["digest"] for blob in blobs))),
        contents=(*(each.digest for each in manifests), *(blob["digest"] for blob in blobs)),
        healthcheck=_healthcheck(run_config.get("Healthcheck") or {}),
    )


def _healthcheck(config: Mapping[str, Any]) -> Healthcheck:
    """Return an image's HEALTHCHECK, whose times are in nanoseconds."""
    seconds = (float(config.get(key) or 0) / 1e9 for key in ("Interval", "Timeout", "StartPeriod", "StartInterval"))
    interval, timeout, start_period, start_interval = seconds
    command, retries = health_command(config.get("Test") or []), int(config.get("Retries") or 0)
    return Healthcheck(command, interval, timeout, start_period, start_interval, retries)


def _parse(name: str) -> Reference:
    """Read a pod's image name. Raises RuntimeFailure."""
    try:
        return namespaces.parse_for_pod(name)
    except ImageNameError as error:
        raise RuntimeFailure(INVALID_IMAGE_NAME, str(error), retryable=False) from None


class Images:
    """The node's images, by normalised name.

    If an image is removed behind the agent's back, the next container start fails and calls `forget`.
    """

    def __init__(self, client: Containerd, settings: PullSettings, clock: Clock, entropy: Entropy) -> None:
        self._client = client
        self._settings = settings
        self._clock = clock
        self._entropy = entropy
        self._platform = Platform.local()
        self._unpacker = Unpacker(client, clock, entropy)
        self._known: dict[str, Image] = {}
        self._origins: dict[str, Origin] = {}
        self._pulling: dict[_Request, asyncio.Task[Image]] = {}
        self._callers: dict[asyncio.Task[Image], int] = {}  # how many wait for each unfinished pull
        self._slots = asyncio.Semaphore(PULLS_AT_ONCE)
        self._pauses: Pauses = {}
        self._unreachable: dict[str, tuple[float, RegistryError]] = {}  # by registry: until when, and why
        self._cluster: ClusterImages | None = None
        self._sharing: Sharing | None = None
        self._space_limit: SpaceLimit | None = None

    def limit_space(self, limit: SpaceLimit, keep_free: Callable[[Path], int]) -> None:
        """Keep pulls from filling the disk. `keep_free` returns the bytes that the cache leaves free on its disk."""
        self._space_limit = limit
        if self._settings.cache is not None:
            self._settings.cache.keep_free = keep_free

    def use_cluster(self, members: Callable[[], Sequence[str]], tls: Callable[[], ssl.SSLContext]) -> None:
        """Ask the cluster's own registry before any other; see ClusterImages."""
        self._cluster = ClusterImages(members, tls, self._clock, self._entropy)

    def share(self, tracker: Tracker, tls: Callable[[], ssl.SSLContext], warn: Callable[[str], None]) -> Sharing:
        """Exchange with other nodes the images that come from a registry and are open to all pods."""
        self._sharing = Sharing(self._client, tracker, Peers(tracker, tls, warn, self._clock))
        self._offer()
        return self._sharing

    def _offer(self) -> None:
        if self._sharing is not None:
            self._sharing.hold(image for image in self._known.values() if image.audience)

    # --- local images ---

    async def load(self) -> None:
        """Load the images from containerd.

        Images that are incomplete or not unpacked are skipped, and a later pull repairs them.
        """
        response = await self._client.images.List(
            images_pb2.ListImagesRequest(), metadata=self._client.metadata, timeout=30
        )
        known, origins = {}, {}
        for record in response.images:
            try:
                image = await self._read(record.name, record.target.digest)
                grants = tuple(record.labels.get(access.GRANTS_LABEL, "").split())
                known[record.name] = replace(
                    image, grants=grants, audience=record.labels.get(access.AUDIENCE_LABEL, "")
                )
                origins[record.name] = Origin(record.labels.get(ORIGIN_LABEL, ""))
            except (grpc.aio.AioRpcError, RegistryError, *MALFORMED) as error:
                log.info("ignoring an incomplete image %s", fields(name=record.name, why=type(error).__name__))
        self._known, self._origins = known, origins
        self._offer()

    async def _read(self, name: str, digest: str) -> Image:
        stored: dict[str, Manifest] = {}
        pending = [digest]
        for manifest_digest in pending:
            data = await ignoring(self._client.read_content(manifest_digest), grpc.StatusCode.NOT_FOUND)
            if data is not None and manifest_digest not in stored:
                stored[manifest_digest] = Manifest.read(data, digest=manifest_digest)
                pending += [entry["digest"] for entry in candidates(stored[manifest_digest].document, self._platform)]
        manifests = select(stored[digest], self._platform, stored.get)
        config = await self._client.read_content(manifests[-1].document["config"]["digest"])
        image = describe(name, manifests, json.loads(config))
        await self._client.snapshots.Stat(
            snapshots_pb2.StatSnapshotRequest(snapshotter=self._client.snapshotter, key=image.chain_id),
            metadata=self._client.metadata,
            timeout=10,
        )
        return image

    async def get(self, name: str, user: ImageUser = NO_POD) -> Image | None:
        """Return the image that a pod may use without a pull. See Runtime.image."""
        ref = _parse(name)
        namespaced = reference.in_namespace(ref, user.namespace)
        image = self._known.get(str(namespaced)) if namespaced is not None else None
        if image is not None and image.repo_digest == user.last_run:
            return image
        # The copy may be left from a deleted namespace of the same name.
        if (
            image is not None
            and namespaced is not None
            and self._cluster is not None
            and not await self._cluster.lacks(namespaced, user.arrived)
        ):
            return image
        image = self._known.get(str(ref))
        return image if image is not None and access.is_granted(image, user) else None

    async def is_outdated(self, name: str, user: ImageUser = NO_POD) -> bool:
        """Whether an image should be pulled again. See Runtime.is_outdated."""
        ref = _parse(name)
        if self._cluster is None or ref.digest:
            return False
        namespaced = reference.in_namespace(ref, user.namespace)
        if namespaced is not None and (newest := await self._cluster.newest(namespaced, user.arrived)) is not None:
            known = self._known.get(str(namespaced))
            return known is None or known.digest != newest.digest
        known = self._known.get(str(ref))
        if known is None:
            return False
        is_stand_in = self._origins[known.name] is Origin.STAND_IN
        if is_stand_in and not self._settings.offline:
            return True
        newest = await self._cluster.newest(ref, user.arrived)
        return newest is not None and newest.digest != known.digest and (is_stand_in or not newest.is_stand_in)

    def list(self) -> list[Image]:
        return list(self._known.values())

    def forget(self, name: str) -> None:
        """Remove an image from the in-memory list of present images."""
        self._known.pop(name, None)
        self._origins.pop(name, None)
        self._offer()

    async def remove(self, name: str) -> None:
        """Remove an image's name; containerd frees its content unless another image uses it."""
        name = str(reference.parse(name))
        self.forget(name)
        request = images_pb2.DeleteImageRequest(name=name, sync=True)
        call = self._client.images.Delete(request, metadata=self._client.metadata, timeout=60)
        await ignoring(call, grpc.StatusCode.NOT_FOUND)

    async def discard_unfinished(self, needed: Collection[str] = ()) -> bool:
        return await self._unpacker.discard_unfinished(needed)

    # --- pulling --------------------------------------------------------------------------------------------------

    async def pull(
        self, name: str, auths: Sequence[RegistryAuth], *, cluster_only: bool = False, user: ImageUser = NO_POD
    ) -> Image:
        """Pull an image. See Runtime.pull."""
        request = _Request(_parse(name), tuple(auths), cluster_only, replace(user, last_run=""))
        task = self._pulling.get(request)
        if task is None:
            task = asyncio.create_task(self._pull(request), name=f"pull {request.reference}")
            self._pulling[request] = task
            task.add_done_callback(lambda done: self._pull_ended(request, done))
        self._callers[task] = self._callers.get(task, 0) + 1
        try:
            return await asyncio.shield(task)
        finally:
            if not task.done():
                self._callers[task] -= 1
                if not self._callers[task]:
                    del self._pulling[request]  # a new caller must not join a pull that is being cancelled
                    task.cancel()

    def _pull_ended(self, request: _Request, task: asyncio.Task[Image]) -> None:
        if self._callers.pop(task):
            del self._pulling[request]
        if not task.cancelled():
            task.exception()  # mark it as retrieved, in case every caller was cancelled

    async def close(self) -> None:
        """Cancel the pulls in progress."""
        await cancel_all(*self._callers)
        if self._cluster is not None:
            self._cluster.close()

    async def _pull(self, request: _Request) -> Image:
        context = f'failed to pull image "{request.reference}"'
        try:
            return await self._from_best_source(request)
        except RegistryError as error:
            if error.cause is Cause.CLUSTER:
                raise ClusterRegistryUnavailable(f"{context}: {error}") from error
            message = f"{context}: {error}{self._hint(request.reference, error)}"
            raise RuntimeFailure(ERR_IMAGE_PULL, message, cause=self._cause(error)) from error
        except grpc.aio.AioRpcError as error:
            raise failure(error, ERR_IMAGE_PULL, context) from error
        except OSError as error:
            cause = Cause.NO_SPACE if isinstance(error, NoRoomError) else Cause.OTHER
            raise RuntimeFailure(ERR_IMAGE_PULL, f"{context}: {error}", cause=cause) from error
        except MALFORMED as error:
            raise RuntimeFailure(
                ERR_IMAGE_PULL, f"{context}: its manifest or configuration is malformed: {error!r}"
            ) from error

    def _cause(self, error: RegistryError) -> Cause:
        if error.unreachable and self._settings.offline:
            return Cause.OFFLINE
        if error.cause is Cause.OTHER and error.denied:
            return Cause.NOT_FOUND if error.status == 404 else Cause.DENIED
        return error.cause

    def _hint(self, ref: Reference, error: RegistryError) -> str:
        if self._cause(error) is Cause.OFFLINE:
            return (
                f"; {Cause.OFFLINE.value}: copy the image into the cluster with "
                f"`{shell_command('steer image pull {}', ref.familiar)}`"
            )
        if error.denied and ref.domain == DEFAULT_DOMAIN:
            return (
                "; to use an image that you built, add it to the cluster with `steer image build` or `steer image load`"
            )
        return ""

    async def _from_best_source(self, request: _Request) -> Image:
        ref = request.reference
        for name in filter(None, (reference.in_namespace(ref, request.user.namespace), ref)):
            cluster_source = await self._cluster.find(name) if self._cluster is not None else None
            if cluster_source is None:
                continue
            with cluster_source:
                if name == ref and cluster_source.top is not None and cluster_source.top.is_stand_in and not ref.digest:
                    return await self._real_or_stand_in(request, cluster_source)
                try:
                    return await self._store(name, cluster_source, Origin.CLUSTER, request.user)
                except RegistryError as error:
                    # The cluster may hold only some platforms of an index. A digest means the same index everywhere.
                    if error.cause is not Cause.PLATFORM or not ref.digest or request.cluster_only:
                        raise
        if request.cluster_only:
            raise RuntimeFailure(ERR_IMAGE_NEVER_PULL, f"the cluster has no image {ref}")
        with await self._resolve(request, impatient=False) as source:
            return await self._store(ref, source, Origin.REGISTRY, request.user)

    async def _real_or_stand_in(self, request: _Request, stand_in: Source) -> Image:
        """Pull the real image if its registry is reachable. Otherwise use the node's copy, or else the stand-in."""
        ref = request.reference
        until, error = self._unreachable.get(ref.domain, (0.0, None))
        if not (self._settings.offline or request.cluster_only) and (error is None or self._clock.monotonic() >= until):
            try:
                source = await self._resolve(request, impatient=True)
            except RegistryError as failed:
                if not failed.unreachable:
                    raise
                error = failed
                self._unreachable[ref.domain] = self._clock.monotonic() + UNREACHABLE_S, error
            else:
                with source:
                    return await self._store(ref, source, Origin.REGISTRY, request.user)
        image = self._known.get(str(ref))
        if (
            image is not None
            and self._origins[image.name] is Origin.REGISTRY
            and access.is_granted(image, request.user)
        ):
            notice = f'Using the copy of image "{ref.familiar}" that this node pulled earlier'
        else:
            notice = f"""Using the cluster's stand-in for image "{ref.familiar}", not the real image"""
            image = await self._store(ref, stand_in, Origin.STAND_IN, request.user)
        if self._settings.offline:
            return image
        return replace(image, warning=f"{notice}: {'imagePullPolicy is Never' if request.cluster_only else error}")

    async def _resolve(self, request: _Request, *, impatient: bool) -> Source:
        """Resolve an image at the registry that its name refers to. Success also authorizes the use of cached content."""
        ref, settings = request.reference, self._settings
        remote = await in_thread(
            lambda: RemoteImage.of(ref, settings.hosts, request.auths, impatient=impatient, pauses=self._pauses)
        )
        try:
            digest = await in_thread(lambda: remote.resolve(ref.target))
            if grants := access.grants_of(remote.login, request.user):  # neither cached nor shared
                return Source(remote, digest, grants=grants)
            audience = await in_thread(lambda: access.audience_of(remote))
            shared = self._sharing.begin_pull(ref, audience) if self._sharing is not None else None
            return Source(remote, digest, cache=settings.cache, shared=shared, audience=audience)
        except BaseException:
            remote.close()
            raise

    def _usable_parts(self, user: ImageUser) -> set[str]:
        """Return the blobs and snapshots of the images that a pod may use."""
        usable: set[str] = set()
        for image in self._known.values():
            domain = image.name.partition("/")[0]
            is_foreign = domain.endswith(namespaces.SUFFIX) and domain != namespaces.prefix(user.namespace)
            if not is_foreign and access.is_granted(image, user):
                usable |= image.parts
        return usable

    async def _store(self, ref: Reference, source: Source, origin: Origin, user: ImageUser) -> Image:
        name, grants, audience = str(ref), source.grants, source.audience
        known = self._known.get(name)
        owner = f"secret/{grants[0]}" if grants else namespaces.namespace_of(ref) or access.EVERYONE
        usable = self._usable_parts(user)
        if known is not None and (known.digest, self._origins[name]) == (source.digest, origin):
            grants, audience = access.merged(known.grants, grants), audience or known.audience
            if (grants, audience) == (known.grants, known.audience):
                return known
            usable |= known.parts
        async with self._slots:
            began = self._clock.monotonic()
            manifests = await source.manifests(self._platform)
            labels = {
                ORIGIN_LABEL: origin.value,
                access.GRANTS_LABEL: " ".join(grants),
                access.AUDIENCE_LABEL: audience,
            }
            labels = {label: value for label, value in labels.items() if value}
            store = partial(self._unpacker.store, name, source, manifests, labels, access.Reuse(owner, usable))
            if self._space_limit is None or (known is not None and known.digest == source.digest):
                config = await store()
            else:
                config = await self._space_limit(store, user.namespace)
        image = replace(describe(name, manifests, config), grants=grants, audience=audience)
        self._known[name], self._origins[name] = image, origin
        self._offer()
        elapsed_s = self._clock.monotonic() - began
        metrics.PULL_SECONDS.observe(elapsed_s)
        from_nodes = ",".join(source.nodes) or "none"
        log.info(
            "image pulled %s", fields(name=name, digest=image.digest, seconds=f"{elapsed_s:.3f}", from_nodes=from_nodes)
        )
        built_for = Platform.of(config)
        if built_for.architecture and built_for not in self._platform.runs():
            display_name = namespaces.unqualified(ref).familiar
            return replace(
                image, warning=f'Image "{display_name}" was built for {built_for}, but this node is {self._platform}'
            )
        return image
