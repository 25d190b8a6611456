"""The lock that lets one command at a time change a project: a Lease in the project's namespace.

The holder renews the Lease every few seconds, and deletes it when it is done. A waiter takes over once it has itself
seen no renewal for `DURATION_S`. A holder that has not renewed for `VALID_S` stops. Each measures on its own clock, so
clock skew does not matter. Waiters have no order.

`stop`, `kill` and `down` take the lock at once, so a holder cannot rely on time alone: it reads the Lease before each write.
Whoever takes the lock from another command waits `HANDOVER_S` for a write that is already on its way.
"""

from __future__ import annotations

import asyncio
import math
import socket
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from typing import Any, Final, cast

from google.protobuf.message import Message

from steersman.client import AsyncClient
from steersman.clock import SystemClock, SystemEntropy, rfc3339_micro
from steersman.document import Document
from steersman.errors import ApiError
from steersman.transport import DEFAULT_TIMEOUT_S, Transport
from steersman.v1 import objects_pb2 as pb
from steersman_cli.compose.releases import _namespace
from steersman_common.notfound import ignoring, or_none
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_common.pods.composereleases import lock_name
from steersman_common.process.cancellation import cancel_all
from steersman_storage.errors import OperationError

LEASE: Final = "coordination.k8s.io/v1/Lease"
DURATION_S: Final = 30  # how long a killed command delays the next one
VALID_S: Final = 20  # long enough for the election of a new leader; the rest is the margin for a slow write
RENEW_S: Final = 2.0  # also how soon a holder that writes nothing notices `stop`
REQUEST_TIMEOUT_S: Final = 5.0  # well below VALID_S, so that the client moves on from a member that hangs
HANDOVER_S: Final = 1.0
POLL_S: Final = 0.5

_WRITES: Final = frozenset(("Create", "Update", "Apply", "Patch", "Delete", "DeleteCollection", "Batch"))


class LockError(OperationError):
    """The command does not hold its project's lock, and must change nothing more."""


class Lock:
    """One command's claim to a project. Get one from `held`.

    Attributes:
        identity: the Lease's `holderIdentity`. It describes the command to those who wait, and is unique.
        user: the name under which the cluster knows the command's user.
    """

    def __init__(self, client: AsyncClient, project: str, namespace: str, command: str, user: str) -> None:
        self.user = user
        self.identity = f"`compose {command}` of {user} on {socket.gethostname()} ({SystemEntropy().suffix(8)})"
        self._client = client
        self._project = project
        self._namespace = namespace
        self._name = lock_name(project)
        self._time = asyncio.get_running_loop().time
        self._valid_until = math.inf
        self._loss: str | None = None  # why the command no longer holds the lock
        self._is_released = False

    def check(self) -> None:
        """Raises LockError if the lock is known to be lost. Any thread may call this."""
        if self._is_released:
            return
        if self._time() >= self._valid_until:
            self._lose(f"its lock could not be renewed for {VALID_S} s. Check the connection to the cluster")
        if self._loss is not None:
            raise LockError(f"this command has stopped changing project {self._project}, because {self._loss}")

    @asynccontextmanager
    async def guard(self, client: AsyncClient) -> AsyncIterator[AsyncClient]:
        """Yield a client that writes only while the lock is held. The block may run in another thread's event loop.

        Raises LockError as soon as the lock is lost, also if the block only waits. A released lock restricts nothing.
        """

        async def interrupt_when_lost(limit: asyncio.Timeout) -> None:
            with suppress(LockError):
                while True:
                    self.check()
                    await asyncio.sleep(POLL_S)
            limit.reschedule(0)

        self.check()
        try:
            async with asyncio.timeout(None) as limit:
                watcher = asyncio.create_task(interrupt_when_lost(limit))
                try:
                    yield client.over(cast("Transport", _GuardedTransport(self, client)))
                finally:
                    watcher.cancel()
        except Exception:
            self.check()  # the loss explains the other error, such as a migration that `stop` has ended
            raise
        self.check()

    async def before_write(self, client: AsyncClient, request: Message) -> float:
        """Make sure that the lock is still held, and return how long the write may take. Raises LockError."""
        if self._is_released:
            return math.inf
        await self._own_lease(client)
        if _deletes_namespace(request, self._namespace):
            self._is_released = True  # `down` is done, and the Lease is deleted with the namespace
        return self._valid_until - self._time()

    async def acquire(self, say: Callable[[str], None], *, force: bool, create_namespace: bool) -> None:
        """Wait until the command holds the lock. Raises LockError and ApiError."""
        observed: Document = {}  # the Lease's spec
        observed_at = self._time()
        while True:
            lease = await self._read(self._client)
            spec = (lease or {}).get("spec") or {}
            holder = spec.get("holderIdentity")
            if holder == self.identity:  # the transport has repeated a write that had succeeded
                holder = None
            if holder and holder != observed.get("holderIdentity") and not force:
                say(f"Waiting for {holder}, which is changing project {self._project}.")
            if spec != observed:
                observed, observed_at = spec, self._time()
            if holder and not force and self._time() < observed_at + DURATION_S:
                await asyncio.sleep(POLL_S)
                continue
            try:
                await self._write(lease)
                break
            except ApiError as error:
                if _is_namespace_missing(error) and create_namespace:
                    await _namespace.ensure(self._client, self._namespace, self._project)
                elif _is_namespace_missing(error):
                    self._is_released = True  # there is no project to protect
                    return
                elif error.reason not in ("AlreadyExists", "Conflict", "NotFound"):
                    raise
        if holder:
            say(f"Interrupting {holder}." if force else f"Taking over: {holder} has not responded for {DURATION_S} s.")
            await asyncio.sleep(HANDOVER_S)

    async def keep_renewing(self) -> None:
        """Renew the Lease until the lock is lost or released."""
        with suppress(LockError):
            while not self._is_released:
                await asyncio.sleep(RENEW_S)
                with suppress(ApiError):  # the next attempt may succeed, and `check` notices if none does
                    lease = await self._own_lease(self._client)
                    if not self._is_released:
                        await self._write(lease)

    async def release(self) -> None:
        """Let the next command start. If the cluster cannot be reached, that command waits for `DURATION_S`."""
        if self._loss is None:
            self._is_released = True
        with suppress(ApiError):
            while (lease := await self._read(self._client)) is not None and _holder_of(lease) == self.identity:
                with ignoring("Conflict"):  # a renewal was on its way
                    revision = int(lease["metadata"]["resourceVersion"])
                    await self._client.delete(
                        LEASE, self._name, self._namespace, revision=revision, timeout=REQUEST_TIMEOUT_S
                    )
                    return

    async def _read(self, client: AsyncClient) -> Document | None:
        return await or_none(client.get(LEASE, self._name, self._namespace, timeout=REQUEST_TIMEOUT_S))

    async def _own_lease(self, client: AsyncClient) -> Document | None:
        """Read the Lease. Raises LockError if it is not this command's, unless the lock was released."""
        self.check()
        lease = await self._read(client)
        holder = _holder_of(lease)
        if holder != self.identity and not self._is_released:
            self._lose(f"{holder or 'another command'} has taken its lock. `steer compose ps` shows what runs")
        self.check()
        return lease

    def _lose(self, reason: str) -> None:
        self._loss = self._loss or reason

    async def _write(self, lease: Document | None) -> None:
        """Take or renew the Lease. Raises ApiError if it has changed since it was read."""
        spec = {
            "holderIdentity": self.identity,
            "leaseDurationSeconds": DURATION_S,
            "renewTime": rfc3339_micro(SystemClock().now()),
        }
        sent_at = self._time()
        if lease is None:
            metadata = {"name": self._name, "labels": {COMPOSE_PROJECT: self._project}}
            new = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata, "spec": spec}
            await self._client.create(new, namespace=self._namespace, timeout=REQUEST_TIMEOUT_S)
        else:
            await self._client.update(lease | {"spec": spec}, timeout=REQUEST_TIMEOUT_S)
        self._valid_until = sent_at + VALID_S


@asynccontextmanager
async def held(
    client: AsyncClient,
    project: str,
    namespace: str,
    command: str,
    say: Callable[[str], None],
    *,
    force: bool = False,
    create_namespace: bool = False,
) -> AsyncIterator[Lock]:
    """Hold a project's lock for a `command` such as "up". Change the project only inside `Lock.guard`.

    With `force`, take the lock at once, and its holder fails. Raises LockError and ApiError.
    """
    review = await client.create({"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"})
    lock = Lock(client, project, namespace, command, review["status"]["userInfo"]["username"])
    try:
        try:
            await lock.acquire(say, force=force, create_namespace=create_namespace)
        except ApiError as error:
            if error.reason != "Forbidden":
                raise
            raise LockError(
                f"cannot change project {project}: {error.message}. Ask for the role `edit` in namespace {namespace}"
            ) from None
        renewing = asyncio.create_task(lock.keep_renewing())
        try:
            yield lock
        finally:
            await cancel_all(renewing)
    finally:
        await lock.release()


class _GuardedTransport:
    """Sends a write only while the lock is held."""

    def __init__(self, lock: Lock, client: AsyncClient) -> None:
        self._lock = lock
        self._client = client

    async def unary(
        self, service: str, method: str, request: Message, *, timeout: float = DEFAULT_TIMEOUT_S, **options: bool
    ) -> Any:
        if service == "Objects" and method in _WRITES:
            timeout = min(timeout, await self._lock.before_write(self._client, request))
        return await self._client.transport.unary(service, method, request, timeout=timeout, **options)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._client.transport, name)


def _holder_of(lease: Document | None) -> str | None:
    return ((lease or {}).get("spec") or {}).get("holderIdentity")


def _is_namespace_missing(error: ApiError) -> bool:
    if error.reason == "NotFound":
        return error.kind == "namespaces"
    return any(cause.reason == "NamespaceTerminating" for cause in error.causes)


def _deletes_namespace(request: Message, namespace: str) -> bool:
    if not isinstance(request, pb.DeleteRequest):
        return False
    return request.name == namespace and request.type.resource == "namespaces"
