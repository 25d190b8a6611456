"""The etcd client: uses the endpoint that responded last, and fails over to the next.

Every call has a timeout. `EtcdRefusedError` means that etcd rejected the call and nothing was changed. `EtcdUnsureError`
means that the call may have been applied, or may still be. Reads are retried on the next endpoint. For writes, the
caller determines the outcome (see `store`).

A watch has no timeout. It is cancelled when another call to its endpoint fails, because a frozen etcd member keeps its
connections open without sending anything.

Calls require a leader ("hasleader"), so that a partitioned etcd member returns an error instead of hanging.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager
from typing import Any, Final, TypeVar

import grpc
import grpc.aio

from steersman._tlsfiles import TlsFiles
from steersman_common.process.cancellation import is_cancelled
from steersman_control.store.etcd import rpc_pb2 as rpc
from steersman_control.store.etcd import rpc_pb2_grpc as rpc_grpc
from steersman_control.store.etcd.address import EtcdAddress, EtcdTls
from steersman_control.store.interface import OverloadedError, StoreError, StoreFullError

CALL_S: Final = 1.5  # timeout per attempt: slightly longer than an etcd election
DEFRAGMENT_S: Final = 120.0  # a file of 2 GiB takes some 20 s on a good disk
METADATA: Final = (("hasleader", "true"),)
OPTIONS: Final = (
    ("grpc.max_receive_message_length", -1),  # etcd sends up to a thousand revisions in one message
    ("grpc.max_send_message_length", -1),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.min_reconnect_backoff_ms", 500),
    ("grpc.max_reconnect_backoff_ms", 1000),
    ("grpc.keepalive_time_ms", 10_000),  # etcd drops connections that ping more often than every 5 s
    ("grpc.keepalive_timeout_ms", 2_000),
    ("grpc.use_local_subchannel_pool", 1),
)

UNKNOWN_OUTCOME_CODES: Final = (
    grpc.StatusCode.UNAVAILABLE,
    grpc.StatusCode.DEADLINE_EXCEEDED,
    grpc.StatusCode.CANCELLED,
    grpc.StatusCode.UNKNOWN,
    grpc.StatusCode.INTERNAL,
    grpc.StatusCode.ABORTED,
)

T = TypeVar("T")


class EtcdError(StoreError):
    """A call to etcd failed."""


class EtcdUnsureError(EtcdError):
    """The call's outcome is unknown: etcd did not respond, or its response was ambiguous."""


class EtcdRefusedError(EtcdError):
    """etcd refused the call; nothing was done."""

    def __init__(self, message: str, code: grpc.StatusCode) -> None:
        super().__init__(message)
        self.code = code


class Endpoint:
    """One member of etcd."""

    def __init__(self, address: str, credentials: grpc.ChannelCredentials) -> None:
        self.address = address
        self.watches: set[Any] = set()  # open watch calls
        self.connect(credentials)

    def connect(self, credentials: grpc.ChannelCredentials) -> None:
        """Use a new channel for further calls."""
        self.channel = grpc.aio.secure_channel(self.address, credentials, options=OPTIONS)
        self.kv = rpc_grpc.KVStub(self.channel)
        self.watch = rpc_grpc.WatchStub(self.channel)
        self.lease = rpc_grpc.LeaseStub(self.channel)
        self.maintenance = rpc_grpc.MaintenanceStub(self.channel)
        self.cluster = rpc_grpc.ClusterStub(self.channel)


class EtcdClient:
    """A client of one etcd cluster. Create it in a running event loop, and `close` it when done."""

    def __init__(self, address: EtcdAddress, tls: EtcdTls) -> None:
        self._files = TlsFiles(tls.ca, tls.certificate, tls.key)
        self._retired: list[grpc.aio.Channel] = []  # with earlier certificates; calls may still use them
        credentials = grpc.ssl_channel_credentials(
            tls.ca.read_bytes(), tls.key.read_bytes(), tls.certificate.read_bytes()
        )
        self._endpoints = [Endpoint(endpoint, credentials) for endpoint in address.endpoints]
        self._current = 0
        self.cluster_id = ""  # hexadecimal, as etcd shows it; known after the first answer

    @property
    def endpoints(self) -> Sequence[Endpoint]:
        """All configured endpoints."""
        return self._endpoints

    @property
    def endpoint(self) -> Endpoint:
        """The endpoint that the next call uses."""
        return self._endpoints[self._current]

    def mark_failed(self, endpoint: Endpoint) -> None:
        """Fail over to the next endpoint and cancel this endpoint's watches, unless that already happened."""
        if (renewed := self._files.renewed()) is not None:
            for member in self._endpoints:
                self._retired.append(member.channel)
                member.connect(renewed)
        if endpoint is self.endpoint and len(self._endpoints) > 1:
            self._current = (self._current + 1) % len(self._endpoints)
            abandoned, endpoint.watches = endpoint.watches, set()
            for call in abandoned:
                call.cancel()

    async def close(self) -> None:
        """Close every connection."""
        for channel in (*self._retired, *(endpoint.channel for endpoint in self._endpoints)):
            await channel.close()

    async def range(self, request: rpc.RangeRequest) -> rpc.RangeResponse:
        """Read a range of keys. Raises EtcdError if no member responds."""
        return await self._call_with_failover(
            lambda endpoint: endpoint.kv.Range(request, timeout=CALL_S, metadata=METADATA)
        )

    async def read(self, request: rpc.TxnRequest) -> rpc.TxnResponse:
        """Read several keys as of one point in time."""
        return await self._call_with_failover(
            lambda endpoint: endpoint.kv.Txn(request, timeout=CALL_S, metadata=METADATA)
        )

    async def txn(self, request: rpc.TxnRequest, timeout: float = CALL_S) -> rpc.TxnResponse:
        """Send a transaction without retrying.

        Raises EtcdUnsureError, EtcdRefusedError, StoreFullError, OverloadedError, or ValueError if it is too large.
        """
        return await self._call_once(lambda endpoint: endpoint.kv.Txn(request, timeout=timeout, metadata=METADATA))

    async def compact(self, revision: int, *, physical: bool = False) -> None:
        """Compact the revisions before `revision`. With `physical`, wait until they are removed from the database."""
        request = rpc.CompactionRequest(revision=revision, physical=physical)
        await self._call_once(lambda endpoint: endpoint.kv.Compact(request, timeout=30.0, metadata=METADATA))

    async def defragment(self, endpoint: Endpoint) -> None:
        """Defragment one etcd member, which is unavailable meanwhile."""
        await self._call_once(
            lambda target: target.maintenance.Defragment(rpc.DefragmentRequest(), timeout=DEFRAGMENT_S), endpoint
        )

    async def status(self, endpoint: Endpoint) -> rpc.StatusResponse:
        """One member's status."""
        return await self._call_once(
            lambda target: target.maintenance.Status(rpc.StatusRequest(), timeout=CALL_S), endpoint
        )

    async def member_list(self) -> rpc.MemberListResponse:
        """List the members of the etcd cluster."""
        request = rpc.MemberListRequest()
        return await self._call_with_failover(
            lambda target: target.cluster.MemberList(request, timeout=CALL_S, metadata=METADATA)
        )

    async def grant(self, ttl: int) -> rpc.LeaseGrantResponse:
        """Create a lease of `ttl` seconds."""
        request = rpc.LeaseGrantRequest(TTL=ttl)
        return await self._call_with_failover(
            lambda endpoint: endpoint.lease.LeaseGrant(request, timeout=CALL_S, metadata=METADATA)
        )

    async def revoke(self, lease: int) -> None:
        """Revoke a lease, and the keys attached to it."""
        request = rpc.LeaseRevokeRequest(ID=lease)
        await self._call_once(lambda endpoint: endpoint.lease.LeaseRevoke(request, timeout=CALL_S, metadata=METADATA))

    async def keep_alive(self, lease: int) -> int:
        """Renew a lease. Return its remaining seconds, or 0 if it has expired."""

        async def once(endpoint: Endpoint) -> rpc.LeaseKeepAliveResponse:
            call: Any = endpoint.lease.LeaseKeepAlive(timeout=CALL_S, metadata=METADATA)
            try:
                await call.write(rpc.LeaseKeepAliveRequest(ID=lease))
                response = await call.read()
            finally:
                call.cancel()
            if response is grpc.aio.EOF:
                raise EtcdUnsureError(f"etcd at {endpoint.address} closed the lease keep-alive stream")
            return response

        return (await self._call_with_failover(once)).TTL

    @asynccontextmanager
    async def watch(
        self, key: bytes, range_end: bytes, start_revision: int
    ) -> AsyncIterator[Callable[[], Awaitable[rpc.WatchResponse]]]:
        """Watch a key range, and yield a function that waits for the next response. Both raise EtcdUnsureError.

        Opening the watch has a timeout, because a task that waits to write on a gRPC call is never woken if another
        task cancels the call.
        """
        endpoint = self.endpoint
        call: Any = endpoint.watch.Watch(metadata=METADATA)
        endpoint.watches.add(call)

        async def checked(step: Awaitable[T]) -> T:
            try:
                return await step
            except asyncio.CancelledError:
                if call in endpoint.watches or is_cancelled():
                    raise
                raise EtcdUnsureError(
                    f"etcd at {endpoint.address} is not responding: moving its watches to another endpoint"
                ) from None
            except grpc.aio.AioRpcError as error:
                self.mark_failed(endpoint)
                raise _failure(error, endpoint) from error

        async def next_response() -> rpc.WatchResponse:
            response: Any = await checked(call.read())
            if response is grpc.aio.EOF:
                self.mark_failed(endpoint)
                raise EtcdUnsureError(f"etcd at {endpoint.address} closed a watch")
            return response

        try:
            create = rpc.WatchCreateRequest(key=key, range_end=range_end, start_revision=start_revision)
            try:
                async with asyncio.timeout(CALL_S):
                    await checked(call.write(rpc.WatchRequest(create_request=create)))
            except TimeoutError:
                self.mark_failed(endpoint)
                raise EtcdUnsureError(f"etcd at {endpoint.address} did not accept a watch") from None
            yield next_response
        finally:
            endpoint.watches.discard(call)
            call.cancel()

    async def _call_with_failover(self, send: Callable[[Endpoint], Awaitable[T]]) -> T:
        """Try each endpoint in turn. Use this only for calls that are safe to repeat."""
        for _ in self._endpoints[1:]:
            try:
                return await self._call_once(send)
            except EtcdUnsureError:
                continue
        return await self._call_once(send)

    async def _call_once(self, send: Callable[[Endpoint], Awaitable[T]], endpoint: Endpoint | None = None) -> T:
        endpoint = endpoint or self.endpoint
        try:
            response: Any = await send(endpoint)
        except grpc.aio.AioRpcError as error:
            failure = _failure(error, endpoint)
            if isinstance(failure, EtcdUnsureError):
                self.mark_failed(endpoint)
            raise failure from error
        except EtcdUnsureError:
            self.mark_failed(endpoint)
            raise
        if not self.cluster_id:
            self.cluster_id = f"{response.header.cluster_id:x}"
        return response


def _failure(error: grpc.aio.AioRpcError, endpoint: Endpoint) -> Exception:
    """Convert a gRPC error from etcd to the store's exception for it."""
    code, details = error.code(), error.details() or ""
    message = f"etcd at {endpoint.address}: {details or code.name}"
    if "database space exceeded" in details:
        return StoreFullError(f"{message}: compact and defragment etcd, or raise its quota, then disarm its alarm")
    if "too many requests" in details:
        return OverloadedError(message)
    if any(words in details for words in ("request is too large", "too many operations", "larger than max")):
        return ValueError(message)
    if code in UNKNOWN_OUTCOME_CODES:
        return EtcdUnsureError(message)
    return EtcdRefusedError(message, code)
