"""Creates a container in containerd: its snapshot, its container record and its task. Then starts the task.

The snapshot and the record are created concurrently, except for an image's first container, where the record needs
/etc/passwd from the snapshot. The snapshot needs no lease. It is labelled as a garbage collection root, and the agent
removes it explicitly. A snapshot that outlives the container comes from `layers`.

The container's own files are in its home directory, `<state>/containers/<id>`:

    stdout, stderr, stdin    FIFOs between the shim and the agent
    log                      a link to the container's log file
    volumes/<number>         copies of the image's VOLUME directories that the pod does not mount over

A pod with its own user namespace sees files through ID-mapped mounts. These mounts are needed only while the container
is created. They are under `<state>/idmapped/<id>`, away from any directory that is deleted recursively.
"""

from __future__ import annotations

import asyncio
import os
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import grpc
import grpc.aio
import msgspec

from steersman_node.host.isolation import in_thread
from steersman_node.runtime.client import CALL_S, Containerd, explained, run_both, wrap
from steersman_node.runtime.containerd import containers_pb2, snapshots_pb2, tasks_pb2, types_pb2
from steersman_node.runtime.containers import fileaccess, records, removal, rootfs
from steersman_node.runtime.containers import layers as kept
from steersman_node.runtime.containers.imagevolumes import GC_ROOT
from steersman_node.runtime.containers.records import LABEL
from steersman_node.runtime.images.pull import Images
from steersman_node.runtime.interface import (
    CREATE_CONTAINER_ERROR,
    RUN_CONTAINER_ERROR,
    ContainerSpec,
    Mount,
    ProcessUser,
    RuntimeFailure,
    Stream,
    absolute,
)
from steersman_node.runtime.oci import apparmor, cdi, selinux, userns, users
from steersman_node.runtime.oci import spec as oci
from steersman_node.runtime.oci.devices import host_devices, named_devices
from steersman_node.runtime.oci.handlers import Handlers
from steersman_node.runtime.oci.seccomp import SeccompProfiles
from steersman_node.runtime.stdio import attachments, standby
from steersman_node.runtime.stdio.logs import HOLD_S, LogWriter

VOLUMES = "volumes"  # the subdirectory of a container's home for the image's VOLUME directories


class Process(NamedTuple):
    """A container's first process."""

    pid: int
    user: ProcessUser


class ContainerCreator:
    """Creates and starts containers through containerd's API."""

    def __init__(
        self,
        client: Containerd,
        state: Path,
        images: Images,
        logs: LogWriter,
        profiles: SeccompProfiles,
        limits: oci.HostLimits,
        handlers: Handlers,
    ) -> None:
        self.limits = limits
        self.killed_pods: set[str] = set()  # see `Runtime.kill_pod`
        self.homes = state / "containers"
        self._client = client
        self._scratch = state / "scratch"
        self._idmapped = state / "idmapped"
        for directory in (self.homes, self._scratch, self._idmapped):
            directory.mkdir(parents=True, exist_ok=True)
        self._images = images
        self._logs = logs
        self._profiles = profiles
        self._handlers = handlers
        # Each image's /etc/passwd and /etc/group, by chain ID.
        self._passwd: dict[str, tuple[str, str]] = {"": ("", "")}

    async def create(self, container_id: str, spec: ContainerSpec, pid_namespace_of: int) -> Process:
        """Create and start a container, and return its first process. After a failure, the caller must clean up.

        Raises:
            RuntimeFailure: CreateContainerConfigError, CreateContainerError or RunContainerError.
        """
        error_prefix = f"container {spec.key.container}"
        fifos = await in_thread(self._make_home, container_id, spec)
        volumes = self._image_volumes(container_id, spec)
        spec = replace(
            spec,
            mounts=(
                *spec.mounts,
                *(Mount(str(path), destination, relabel=True) for destination, path in volumes.items()),
            ),
        )
        labels = selinux.labels(spec)
        paths_to_relabel = [mount.source for mount in spec.mounts if mount.relabel]
        if spec.sandbox.shm and spec.sandbox.ipcns:  # otherwise the shared memory is the host's
            paths_to_relabel.append(spec.sandbox.shm)
        idmapped_mounts = (
            userns.IdMappedMounts(self._idmapped / container_id, spec.sandbox) if spec.sandbox.userns else None
        )
        if idmapped_mounts is not None:
            try:
                spec = replace(spec, mounts=await in_thread(idmapped_mounts.plan, spec.mounts))
            except OSError as error:
                raise RuntimeFailure(CREATE_CONTAINER_ERROR, f"{error_prefix}: {error}") from error
        with explained(CREATE_CONTAINER_ERROR, error_prefix):
            if spec.keeps_layer and spec.image.chain_id not in self._passwd:
                # Other pods get the same users, so never read them from files that a container may have changed.
                unchanged = await self._prepare_snapshot(container_id, replace(spec, keeps_layer=False))
                await self._read_user_database(spec.image.chain_id, unchanged)
                await removal.remove_snapshot(self._client, container_id)
            if spec.image.chain_id in self._passwd:
                layers, user = await run_both(
                    self._prepare_snapshot(container_id, spec),
                    self._create_record(container_id, spec, pid_namespace_of, labels),
                )
            else:
                layers = await self._prepare_snapshot(container_id, spec)
                await self._read_user_database(spec.image.chain_id, layers)
                user = await self._create_record(container_id, spec, pid_namespace_of, labels)
        if volumes:
            await rootfs.copy_directories(layers, self._scratch, volumes)
        for mount in spec.mounts:
            if mount.destination in spec.fill:
                await rootfs.fill_volume(layers, self._scratch, absolute(mount.destination), Path(mount.source))
        try:
            if spec.files:
                await in_thread(fileaccess.apply, spec.files, user)
            if labels is not None:
                await in_thread(selinux.relabel, paths_to_relabel, labels.file)
            if idmapped_mounts is not None:
                layers = await in_thread(idmapped_mounts.mount, layers)
            if labels is not None:
                layers = selinux.labelled_root(layers, labels.file)
            if spec.log_path:
                await in_thread(lambda: self._logs.open(container_id, spec.log_path, fifos, keep_first=spec.stdin_once))
            if spec.stdin_once:
                asyncio.get_running_loop().call_later(HOLD_S, self._logs.stop_holding, container_id)
            home = self.homes / container_id
            async with attachments.from_start(self._client, container_id, home, self._logs, spec.first_client):
                with explained(RUN_CONTAINER_ERROR, error_prefix):
                    return Process(await self._start_task(container_id, spec, layers, fifos), user)
        except OSError as error:
            raise RuntimeFailure(CREATE_CONTAINER_ERROR, f"{error_prefix}: {error}") from error
        finally:
            if idmapped_mounts is not None:
                await in_thread(idmapped_mounts.unmount)

    async def _start_task(
        self, container_id: str, spec: ContainerSpec, layers: Sequence[types_pb2.Mount], fifos: dict[Stream, Path]
    ) -> int:
        _, options = await self._handlers.get(spec.sandbox.runtime, spec.sandbox.host_id)
        created = await self._client.tasks.Create(
            tasks_pb2.CreateTaskRequest(
                container_id=container_id,
                rootfs=layers,
                stdin=str(self.homes / container_id / "stdin") if spec.stdin else "",
                stdout=str(fifos["stdout"]) if "stdout" in fifos else "",
                stderr=str(fifos["stderr"]) if "stderr" in fifos else "",
                terminal=spec.tty,
                options=options,
            ),
            metadata=self._client.metadata,
            timeout=CALL_S,
        )
        if spec.key.pod_uid in self.killed_pods:
            raise RuntimeFailure(CREATE_CONTAINER_ERROR, f"container {spec.key.container}: its pod was killed")
        request = tasks_pb2.StartRequest(container_id=container_id)
        await self._client.tasks.Start(request, metadata=self._client.metadata, timeout=CALL_S)
        return int(created.pid)

    def _make_home(self, container_id: str, spec: ContainerSpec) -> dict[Stream, Path]:
        home = self.homes / container_id
        streams: tuple[Stream, ...] = ("stdout",) if spec.tty else ("stdout", "stderr")
        try:
            home.mkdir()
            if spec.log_path:
                (home / standby.LOG).symlink_to(spec.log_path)
                for stream in streams:
                    os.mkfifo(home / stream, 0o600)
            if spec.stdin:
                attachments.make_input(home, once=spec.stdin_once)
        except OSError as error:
            raise RuntimeFailure(CREATE_CONTAINER_ERROR, f"container {spec.key.container}: {error}") from error
        return {stream: home / stream for stream in streams} if spec.log_path else {}

    def _image_volumes(self, container_id: str, spec: ContainerSpec) -> dict[str, Path]:
        """Map each VOLUME of the image that the pod does not mount over to a directory on the host."""
        return {
            volume: self.homes / container_id / VOLUMES / str(number)
            for number, volume in enumerate(spec.image_volumes)
        }

    async def _prepare_snapshot(self, container_id: str, spec: ContainerSpec) -> Sequence[types_pb2.Mount]:
        if spec.rootfs:
            return (types_pb2.Mount(type="bind", source=spec.rootfs, options=["rbind", "ro"]),)
        request = snapshots_pb2.PrepareSnapshotRequest(
            snapshotter=self._client.snapshotter,
            key=container_id,
            parent=spec.image.chain_id,
            labels={GC_ROOT: "true", LABEL + "pod-uid": spec.key.pod_uid},
        )
        try:
            if spec.keeps_layer:
                return await kept.prepare(self._client, spec)
            response = await self._client.snapshots.Prepare(request, metadata=self._client.metadata, timeout=CALL_S)
        except grpc.aio.AioRpcError as error:
            if error.code() is grpc.StatusCode.NOT_FOUND:
                self._images.forget(spec.image.name)
            raise
        return list(response.mounts)

    async def _read_user_database(self, chain_id: str, layers: Sequence[types_pb2.Mount]) -> None:
        passwd, group = await rootfs.read_files(layers, self._scratch, ("/etc/passwd", "/etc/group"))
        self._passwd[chain_id] = (passwd, group)

    async def _create_record(
        self, container_id: str, spec: ContainerSpec, pid_namespace_of: int, labels: selinux.Labels | None
    ) -> ProcessUser:
        """Create containerd's record with the OCI spec, and return the user in that spec."""
        user = users.look_up(spec.security, *self._passwd[spec.image.chain_id])
        security = spec.security
        seccomp = None
        if not security.privileged:
            capabilities = oci.capabilities(security, self.limits)
            seccomp = await self._profiles.get(security.seccomp, security.seccomp_file, capabilities)
        try:
            devices, allowed = await in_thread(named_devices, spec.devices) if spec.devices else ([], [])
        except OSError as error:
            raise RuntimeFailure(CREATE_CONTAINER_ERROR, f"container {spec.key.container}: {error}") from error
        document = oci.build(
            spec,
            container_id,
            user,
            self.limits,
            pid_namespace_of=pid_namespace_of,
            seccomp=seccomp,
            devices=[*(host_devices() if security.privileged else ()), *devices],
            allowed=allowed,
            apparmor=await apparmor.profile_for(security),
            labels=labels,
        )
        if spec.cdi_devices:
            try:
                for edits in await in_thread(cdi.resolve, spec.cdi_devices):
                    cdi.apply(edits, document)
            except (cdi.CdiError, OSError) as error:
                raise RuntimeFailure(CREATE_CONTAINER_ERROR, f"CDI device injection failed: {error}") from error
        runtime, options = await self._handlers.get(spec.sandbox.runtime, spec.sandbox.host_id)
        request = containers_pb2.CreateContainerRequest(
            container=containers_pb2.Container(
                id=container_id,
                labels=records.labels(spec),
                image=spec.image.name,
                runtime=containers_pb2.Container.Runtime(name=runtime, options=options),
                spec=wrap(records.OCI_SPEC, msgspec.json.encode(document)),
                snapshotter=self._client.snapshotter,
                snapshot_key=kept.snapshot_key(container_id, spec),
            )
        )
        await self._client.containers.Create(request, metadata=self._client.metadata, timeout=CALL_S)
        return records.user_of(document)
