"""Lets the blocking client read in its caller's thread, which is faster than passing each request between threads.

A read goes over a second, blocking connection, but only to a member that has just answered. Everything else, such as
retries, failover and renewing credentials, is left to the `GrpcTransport` in the loop's thread.
"""
# ruff: noqa: SLF001 - this is a part of GrpcTransport

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any, Final, TypeVar, cast

import grpc
from google.protobuf.message import Message

from steersman._client.thread import LoopThread
from steersman.client import AsyncClient
from steersman.errors import DETAILS_KEY, ApiError
from steersman.transport import _LOOPBACK_PREFIXES, _NO_PROXY, FIXED_WINDOW, GrpcTransport, _connection_error
from steersman.v1.objects_pb2_grpc import ObjectsStub

R = TypeVar("R")

_BLOCKING: Final = "blocking"  # in place of a service, for the stub of the blocking connection


class _DirectReads:
    """A transport for reads of objects. Its coroutine blocks instead of suspending."""

    def __init__(self, transport: GrpcTransport, thread: LoopThread) -> None:
        self._transport, self._thread = transport, thread

    async def unary(self, service: str, method: str, request: Message, *, timeout: float, idempotent: bool) -> Any:
        assert idempotent
        transport, member = self._transport, self._transport.member
        # `GrpcTransport` drops its stubs when it closes or replaces its channels. A dropped channel closes by itself.
        stub = transport._stubs.get((member, _BLOCKING))
        has_token = transport._tokens is None or transport._tokens.is_cached
        if stub is not None and has_token and not self._thread.deadlock():
            timeout, began = min(timeout, transport._limit_s), transport._clock.monotonic()
            try:
                metadata = transport._metadata_with(transport._token_now())
                return getattr(stub, method)(request, timeout=max(timeout, 0.001), metadata=metadata)
            except grpc.RpcError as error:
                problem = ApiError.from_rpc(error)
                if not any(key == DETAILS_KEY for key, _ in error.trailing_metadata() or ()):
                    problem = _connection_error(problem, member, timeout)
            if problem.reason not in ("ServiceUnavailable", "Timeout", "Unauthorized"):
                raise problem
            self._thread.run(self._abandon(member))
            if problem.reason == "Timeout":
                raise problem
            timeout -= round(transport._clock.monotonic() - began, 1)
        return self._thread.run(self._read_and_connect(service, method, request, timeout))

    async def _abandon(self, member: str) -> None:
        self._transport._stubs.pop((member, _BLOCKING), None)
        await self._transport._next_member(member, self._transport._channels.get(member))

    async def _read_and_connect(self, service: str, method: str, request: Message, timeout: float) -> Any:
        transport = self._transport
        response = await transport.unary(service, method, request, timeout=timeout)
        if ((member := transport.member), _BLOCKING) not in transport._stubs:
            options = (
                *transport._options,
                *FIXED_WINDOW,
                *(_NO_PROXY if member.startswith(_LOOPBACK_PREFIXES) else ()),
            )
            channel = grpc.secure_channel(member, transport._credentials, options)
            transport._stubs[member, _BLOCKING] = ObjectsStub(channel)  # it connects at the next read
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
