"""The connection to containerd: its services, one namespace, and its errors translated to ours."""

from __future__ import annotations

import asyncio
import contextlib
import socket
import struct
from collections.abc import Awaitable, Coroutine
from typing import Any, TypeVar

import grpc
import grpc.aio
from google.protobuf import any_pb2

from steersman_node.runtime.containerd import (
    containers_pb2_grpc,
    content_pb2,
    content_pb2_grpc,
    diff_pb2_grpc,
    events_pb2_grpc,
    images_pb2_grpc,
    leases_pb2_grpc,
    snapshots_pb2_grpc,
    tasks_pb2_grpc,
    version_pb2_grpc,
)
from steersman_node.runtime.interface import RUNTIME_UNAVAILABLE, RuntimeFailure

NAMESPACE = "steersman"  # a containerd namespace: the owner of these containers and images
SNAPSHOTTER = "overlayfs"
RUNTIME = "io.containerd.runc.v2"
CALL_S = 30.0  # deadline of one call; starting a container on a busy host can take seconds, more means a hang

# containerd's errors when a shim has exited, is being replaced, or exits during a container's start.
SHIM_EXIT_MESSAGES = (
    "ttrpc: closed",
    "dial unix",
    "remove pre-existing socket",
    "create new shim socket",
    "): shutdown",
)

T = TypeVar("T")
U = TypeVar("U")


class Containerd:
    """Stubs of all services, to be called with `metadata=client.metadata`."""

    def __init__(self, socket: str, namespace: str = NAMESPACE, snapshotter: str = SNAPSHOTTER) -> None:
        self.socket = socket
        self.snapshotter = snapshotter
        self.metadata = (("containerd-namespace", namespace),)
        self._channel = grpc.aio.insecure_channel(
            f"unix://{socket}",
            options=[
                ("grpc.default_authority", "localhost"),
                ("grpc.max_receive_message_length", 64 << 20),
                ("grpc.initial_reconnect_backoff_ms", 100),
                ("grpc.min_reconnect_backoff_ms", 100),
                ("grpc.max_reconnect_backoff_ms", 1000),
                # Two runtimes in one process (tests) must not share a connection.
                ("grpc.use_local_subchannel_pool", 1),
            ],
        )
        self.containers = containers_pb2_grpc.ContainersStub(self._channel)
        self.content = content_pb2_grpc.ContentStub(self._channel)
        self.diff = diff_pb2_grpc.DiffStub(self._channel)
        self.events = events_pb2_grpc.EventsStub(self._channel)
        self.images = images_pb2_grpc.ImagesStub(self._channel)
        self.leases = leases_pb2_grpc.LeasesStub(self._channel)
        self.snapshots = snapshots_pb2_grpc.SnapshotsStub(self._channel)
        self.tasks = tasks_pb2_grpc.TasksStub(self._channel)
        self.version = version_pb2_grpc.VersionStub(self._channel)

    def leased(self, lease: str) -> tuple[tuple[str, str], ...]:
        """Return call metadata that adds the created resources to a lease."""
        return (*self.metadata, ("containerd-lease", lease))

    async def read_content(self, digest: str, offset: int = 0, size: int = 0) -> bytes:
        """Return a small blob from the content store, or a part of a blob. A `size` of 0 means the rest."""
        request = content_pb2.ReadContentRequest(digest=digest, offset=offset, size=size)
        parts = self.content.Read(request, metadata=self.metadata, timeout=CALL_S)
        return b"".join([part.data async for part in parts])

    def process(self) -> int:
        """Return the pid of the process that serves the socket, or 0 if it is not visible."""
        with contextlib.suppress(OSError), socket.socket(socket.AF_UNIX) as connection:
            connection.connect(self.socket)
            credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, struct.calcsize("3i"))
            return int(struct.unpack("3i", credentials)[0])
        return 0

    async def close(self) -> None:
        await self._channel.close(None)


def wrap(type_url: str, value: bytes) -> any_pb2.Any:
    """Return an Any with containerd's own type urls, which have no host part."""
    return any_pb2.Any(type_url=type_url, value=value)


def failure(error: grpc.aio.AioRpcError, reason: str, operation: str) -> RuntimeFailure:
    """Convert a gRPC error to a RuntimeFailure."""
    details = error.details() or error.code().name
    if error.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED):
        return RuntimeFailure(RUNTIME_UNAVAILABLE, f"{operation}: containerd is not responding: {details}")
    return RuntimeFailure(reason, f"{operation}: {details}")


def is_shim_exit(error: BaseException) -> bool:
    """Return whether a start failed because the pod's shim was exiting."""
    return isinstance(error, RuntimeFailure) and any(message in str(error) for message in SHIM_EXIT_MESSAGES)


class explained(contextlib.AbstractContextManager[None]):  # noqa: N801 - reads as a phrase
    """Turns containerd's errors into RuntimeFailure."""

    def __init__(self, reason: str, operation: str) -> None:
        self._reason, self._operation = reason, operation

    def __exit__(self, kind: object, error: BaseException | None, trace: object) -> None:
        if isinstance(error, grpc.aio.AioRpcError):
            raise failure(error, self._reason, self._operation) from error


async def run_both(first: Coroutine[Any, Any, T], second: Coroutine[Any, Any, U]) -> tuple[T, U]:
    """Run two calls concurrently. Both have finished when this returns or raises."""
    results = await asyncio.gather(first, second, return_exceptions=True)
    for result in results:
        if isinstance(result, BaseException):
            raise result
    return results[0], results[1]


async def ignoring(call: Awaitable[T], *codes: grpc.StatusCode) -> T | None:
    """Await a call, treating some error codes as success."""
    try:
        return await call
    except grpc.aio.AioRpcError as error:
        if error.code() in codes:
            return None
        raise
