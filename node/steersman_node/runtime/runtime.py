"""Implements the runtime interface on containerd's native API, by delegating to the parts in the subpackages.

    images       pulls images and stores them in containerd
    containers   creates, starts, tracks, adopts and removes containers and pod sandboxes
    oci          the OCI spec, namespaces and cgroups
    stdio        logs and attaching

All of them keep their files below one directory, `state`. Only the FIFOs of execs are elsewhere.
"""

from __future__ import annotations

import shutil
import ssl
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Collection, Sequence
from pathlib import Path
from typing import TYPE_CHECKING

import grpc
import grpc.aio
from google.protobuf import empty_pb2

from steersman.clock import Clock, Entropy, SystemClock, SystemEntropy
from steersman_common.process.limits import allow_all_open_files
from steersman_node.host.isolation import in_thread
from steersman_node.runtime.background import BackgroundTasks
from steersman_node.runtime.client import CALL_S, Containerd, explained, failure
from steersman_node.runtime.containerd import snapshots_pb2
from steersman_node.runtime.containers import execs, layers, pause, volumewrites
from steersman_node.runtime.containers.adoption import Reconciler
from steersman_node.runtime.containers.creation import VOLUMES, ContainerCreator
from steersman_node.runtime.containers.events import EventStream
from steersman_node.runtime.containers.garbage import GarbageCollector
from steersman_node.runtime.containers.sandboxes import Sandboxes
from steersman_node.runtime.containers.starts import ContainerStarter
from steersman_node.runtime.containers.tracking import Containers
from steersman_node.runtime.images.peers import Tracker
from steersman_node.runtime.images.pull import Images, SpaceLimit
from steersman_node.runtime.images.sharing import Sharing
from steersman_node.runtime.images.sources import PullSettings
from steersman_node.runtime.interface import (
    NO_POD,
    RUNTIME_UNAVAILABLE,
    Attachment,
    Container,
    ContainerSpec,
    ExecProcess,
    Exit,
    Image,
    ImageUser,
    Layer,
    LogOptions,
    NotFound,
    RegistryAuth,
    Resources,
    Runtime,
    RuntimeEvent,
    Sandbox,
    SandboxSpec,
    Security,
)
from steersman_node.runtime.oci import spec as oci
from steersman_node.runtime.oci.cgroups import Cgroups, container_path, pod_path
from steersman_node.runtime.oci.handlers import Handlers
from steersman_node.runtime.oci.seccomp import SeccompProfiles
from steersman_node.runtime.stdio import attachments
from steersman_node.runtime.stdio.logreader import LogReader
from steersman_node.runtime.stdio.logs import LogWriter


class ContainerdRuntime:
    """Implements `Runtime` on containerd.

    Each node has one instance with its own `state` directory. Seccomp profiles are in the sibling directory `seccomp`.
    """

    def __init__(
        self,
        socket: str,
        state: Path,
        *,
        cgroup_parent: str = "steersman",
        pod_max_pids: int = -1,
        pulls: PullSettings | None = None,
        clock: Clock | None = None,
        entropy: Entropy | None = None,
        starts_at_once: int | None = None,
        binary: str = "",
        limits: oci.HostLimits | None = None,
    ) -> None:
        clock, entropy = clock or SystemClock(), entropy or SystemEntropy()
        self._client = client = Containerd(socket)
        self._cgroup_parent = cgroup_parent
        self._cgroups = Cgroups()
        self._limits_known = limits is not None
        limits = limits or oci.read_host_limits(cgroup_parent)
        handlers = Handlers(state, binary)
        self._entropy = entropy
        self._exec_fifos = execs.fifo_directory(socket)
        self._tasks = BackgroundTasks()
        self._images = Images(client, pulls or PullSettings(), clock, entropy)
        self._logs = LogWriter(clock)
        self._log_reader = LogReader(self._logs)
        profiles = SeccompProfiles(client, state.parent / "seccomp", entropy)
        self._creator = ContainerCreator(client, state, self._images, self._logs, profiles, limits, handlers)
        self._containers = Containers(
            client, self._creator.homes, self._cgroups, cgroup_parent, self._logs, self._tasks, clock
        )
        self._starter = ContainerStarter(
            self._creator, self._containers, state / "pause", self._tasks, clock, entropy, starts_at_once
        )
        self._sandboxes = Sandboxes(client, state, self._cgroups, cgroup_parent, handlers, clock, pod_max_pids)
        self._garbage = GarbageCollector(client, state, self._containers, self._sandboxes)
        self._reconciler = Reconciler(
            client, self._containers, self._starter, self._images, self._garbage, self._logs, clock
        )
        self._events = EventStream(client, self._reconciler, clock)

    async def start(self) -> None:
        # Each container needs three file descriptors, and the soft limit is often 1,024.
        allow_all_open_files()
        shutil.rmtree(self._exec_fifos, ignore_errors=True)  # those of a killed agent
        self._logs.start()
        self._garbage.free_waiting_shims()
        self._tasks.spawn(self._events.run(), "runtime events")
        await self._reconciler.ready.wait()
        if not self._limits_known:
            self._creator.limits = oci.read_host_limits(self._cgroup_parent, self._client.process())
        self._tasks.spawn(self._garbage.sweep_late(), "late sweep")

    async def close(self) -> None:
        self._garbage.close_fifos()
        await self._tasks.cancel()
        await self._images.close()
        await self._client.close()
        self._logs.stop()
        self._log_reader.close()
        self._containers.publish(None)

    async def version(self) -> str:
        with explained(RUNTIME_UNAVAILABLE, "version"):
            response = await self._client.version.Version(empty_pb2.Empty(), metadata=self._client.metadata, timeout=5)
        return f"containerd://{response.version.partition('~')[0]}"

    # --- images ---------------------------------------------------------------------------------------------------

    async def pull(
        self,
        reference: str,
        auths: Sequence[RegistryAuth] = (),
        *,
        cluster_only: bool = False,
        user: ImageUser = NO_POD,
    ) -> Image:
        return await self._images.pull(reference, auths, cluster_only=cluster_only, user=user)

    def use_cluster_images(self, members: Callable[[], Sequence[str]], tls: Callable[[], ssl.SSLContext]) -> None:
        """Pull from the cluster's own registry first; see ClusterImages."""
        self._images.use_cluster(members, tls)

    def limit_pulls(self, limit: SpaceLimit, keep_free: Callable[[Path], int]) -> None:
        """See Images.limit_space."""
        self._images.limit_space(limit, keep_free)

    def share_images(self, tracker: Tracker, tls: Callable[[], ssl.SSLContext], warn: Callable[[str], None]) -> Sharing:
        """Exchange images with other nodes; see Images.share."""
        return self._images.share(tracker, tls, warn)

    async def image(self, reference: str, user: ImageUser = NO_POD) -> Image | None:
        return await self._images.get(reference, user)

    async def is_outdated(self, reference: str, user: ImageUser = NO_POD) -> bool:
        return await self._images.is_outdated(reference, user)

    async def images(self) -> list[Image]:
        return self._images.list()

    async def remove_image(self, reference: str) -> None:
        with explained("RemoveImageError", f"remove image {reference}"):
            await self._images.remove(reference)

    async def discard_unfinished_pulls(self, needed: Collection[str] = ()) -> bool:
        with explained("RemoveImageError", "discard unfinished pulls"):
            return await self._images.discard_unfinished(needed)

    # --- sandboxes ------------------------------------------------------------------------------------------------

    async def create_sandbox(self, spec: SandboxSpec) -> Sandbox:
        return await self._sandboxes.create(spec)

    async def show_image(self, pod_uid: str, image: Image, place: Path) -> None:
        await self._sandboxes.show_image(pod_uid, image, place)

    async def update_sandbox(self, pod_uid: str, resources: Resources) -> None:
        await self._sandboxes.update(pod_uid, resources)

    async def remove_sandbox(self, pod_uid: str) -> None:
        await self._starter.settled(pod_uid)
        for container in self._containers.of_pod(pod_uid):
            await self._containers.remove(container.id)
        await self._sandboxes.remove(pod_uid)
        self._creator.killed_pods.discard(pod_uid)

    def kill_pod(self, pod_uid: str) -> None:
        self._creator.killed_pods.add(pod_uid)
        self._cgroups.kill(pod_path(self._cgroup_parent, pod_uid))

    async def sandboxes(self) -> list[str]:
        return await self._sandboxes.list()

    # --- containers -----------------------------------------------------------------------------------------------

    async def start_container(self, spec: ContainerSpec) -> Container:
        return await self._starter.start(spec)

    async def signal(self, container_id: str, name: str | None = None) -> bool:
        return await self._containers.signal(container_id, name)

    async def stop(self, container_id: str, grace_seconds: float, signal: int | None = None) -> Exit:
        return await self._containers.stop(container_id, grace_seconds, signal)

    async def remove(self, container_id: str) -> None:
        await self._containers.remove(container_id)

    async def containers(self) -> list[Container]:
        containers = [entry.container for entry in self._containers.entries.values()]
        return [container for container in containers if container.key.container != pause.NAME]

    def events(self) -> AsyncIterator[RuntimeEvent]:
        return self._containers.events()

    async def exec(
        self,
        container_id: str,
        argv: Sequence[str],
        *,
        tty: bool = False,
        stdin: bool = False,
        size: tuple[int, int] | None = None,
        user: Security | None = None,
    ) -> ExecProcess:
        container = self._containers.get_running(container_id)
        name = f"exec-{self._entropy.token(16)}"
        home = self._exec_fifos
        release = self._containers.hold_task(container_id)
        try:
            with explained("ExecError", f"container {container.key.container}"):
                process = await execs.start(
                    self._client,
                    self._tasks,
                    container_id,
                    name,
                    home,
                    argv,
                    tty=tty,
                    stdin=stdin,
                    size=size,
                    user=user,
                    pid=container.pid,
                )
        except BaseException:
            release()
            raise
        process.on_exit(release)
        return process

    async def attach(self, container_id: str, *, stdin: bool = False) -> Attachment:
        container = self._containers.get(container_id)
        tap = self._logs.tap(container_id) if container.running else None
        if tap is None:
            raise NotFound(f"container {container.key.container} has exited")
        return await attachments.attach(
            self._client, container_id, self._containers.homes / container_id, tap, stdin=stdin
        )

    def logs(self, log_path: str, options: LogOptions = LogOptions()) -> AsyncGenerator[bytes, None]:  # noqa: B008 - immutable
        return self._log_reader.read(Path(log_path), options)

    async def update_container(self, container_id: str, resources: Resources) -> None:
        container = self._containers.get_running(container_id)
        path = container_path(self._cgroup_parent, container.key.pod_uid, container_id)
        subject = f'container "{container.key.container}"'
        await self._sandboxes.change_cgroup(path, resources, subject, swap=self._creator.limits.swap)

    async def layer(self, container_id: str) -> Layer:
        key = self._containers.snapshot_key(container_id)
        request = snapshots_pb2.UsageRequest(snapshotter=self._client.snapshotter, key=key)
        try:
            response = await self._client.snapshots.Usage(request, metadata=self._client.metadata, timeout=CALL_S)
        except grpc.aio.AioRpcError as error:
            if error.code() is grpc.StatusCode.NOT_FOUND:
                raise NotFound(f"container {container_id} has no layer: it was removed") from None
            raise failure(error, "InternalError", "measuring a layer") from error
        return Layer(response.size, response.inodes)

    async def pods_with_layers(self) -> list[str]:
        with explained(RUNTIME_UNAVAILABLE, "list the kept layers"):
            return await layers.pods(self._client)

    async def remove_layers(self, pod_uid: str) -> None:
        with explained("RemoveContainerError", "remove the kept layers"):
            await layers.remove(self._client, pod_uid)

    async def written_volumes(self, container_id: str) -> list[str]:
        container = self._containers.get_running(container_id)
        return await in_thread(volumewrites.written, self._containers.homes / container_id / VOLUMES, container.pid)


if TYPE_CHECKING:
    _conforms: type[Runtime] = ContainerdRuntime
