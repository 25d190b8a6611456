"""Lets the blocking client read in its caller's thread, which is faster than passing each request between threads.

A read goes over a second, blocking connection, but only to a member that has just answered. Everything else, such as
retries, failover and renewing credentials, is left to the `GrpcTransport` in the loop's thread.

Ctrl-C during a blocking read leaves one connection open, because gRPC never releases that call.
"""
# ruff: noqa: SLF001 - this is a part of GrpcTransport

from __future__ import annotations

import threading
from collections.abc import Callable, Coroutine
from typing import Any, Final, TypeVar, cast

import grpc
from google.protobuf.message import Message

from steersman._client.thread import LoopThread
from steersman._proxies import LOOPBACK_PREFIXES
from steersman.client import AsyncClient
from steersman.errors import DETAILS_KEY, ApiError
from steersman.transport import _NO_PROXY, FIXED_WINDOW, GrpcTransport, _connection_error
from steersman.v1.objects_pb2_grpc import ObjectsStub

R = TypeVar("R")

# An exception from a signal handler, such as Ctrl-C's, can leave a channel's reentrant lock held by the main thread. Any
# other thread that then uses or finalizes the channel waits forever. So the main thread has a channel of its own, which is
# never finalized after such an exception. Its connection can then stay open until the process exits.
_INTERRUPTED: Final[set[ObjectsStub]] = set()


class _DirectReads:
    """A transport for reads of objects. Its coroutine blocks instead of suspending."""

    def __init__(self, transport: GrpcTransport, thread: LoopThread) -> None:
        self._transport, self._thread = transport, thread
        # The key of the blocking connection's stub, in place of a service.
        self._key = "main thread" if threading.current_thread() is threading.main_thread() else "other threads"

    async def unary(self, service: str, method: str, request: Message, *, timeout: float, idempotent: bool) -> Any:
        assert idempotent
        transport, member = self._transport, self._transport.member
        # `GrpcTransport` drops its stubs when it closes or replaces its channels. A dropped channel closes by itself.
        stub = transport._stubs.get((member, self._key))
        has_token = transport._tokens is None or transport._tokens.is_cached
        if stub is not None and has_token and not self._thread.deadlock():
            timeout, began = min(timeout, transport._limit_s), transport._clock.monotonic()
            metadata = transport._metadata_with(transport._token_now())
            try:
                return getattr(stub, method)(request, timeout=max(timeout, 0.001), metadata=metadata)
            except grpc.RpcError as error:
                problem = ApiError.from_rpc(error)
                if not any(key == DETAILS_KEY for key, _ in error.trailing_metadata() or ()):
                    problem = _connection_error(problem, member, timeout)
            except BaseException:
                _INTERRUPTED.add(stub)
                raise
            if problem.reason not in ("ServiceUnavailable", "Timeout", "Unauthorized"):
                raise problem
            self._thread.run(self._abandon(member))
            if problem.reason == "Timeout":
                raise problem
            timeout -= round(transport._clock.monotonic() - began, 1)
        return self._thread.run(self._read_and_connect(service, method, request, timeout))

    async def _abandon(self, member: str) -> None:
        self._transport._stubs.pop((member, self._key), None)
        await self._transport._next_member(member, self._transport._channels.get(member))

    async def _read_and_connect(self, service: str, method: str, request: Message, timeout: float) -> Any:
        transport = self._transport
        response = await transport.unary(service, method, request, timeout=timeout)
        if ((member := transport.member), self._key) not in transport._stubs:
            options = (
                *transport._options,
                *FIXED_WINDOW,
                *(_NO_PROXY if member.startswith(LOOPBACK_PREFIXES) else ()),
            )
            channel = grpc.secure_channel(member, transport._credentials, options)
            transport._stubs[member, self._key] = ObjectsStub(channel)  # it connects at the next read
        return response


def read_directly(client: AsyncClient, thread: LoopThread, read: Callable[[AsyncClient], Coroutine[Any, Any, R]]) -> R:
    """Run a method of the client that awaits nothing but one read."""
    if type(client) is not AsyncClient or type(client.transport) is not GrpcTransport:
        return thread.run(read(client))
    try:
        read(client.over(cast(Any, _DirectReads(client.transport, thread)))).send(None)
    except StopIteration as finished:
        return finished.value
    raise AssertionError("a direct read needs no event loop")
