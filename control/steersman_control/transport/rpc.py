"""What the gRPC services of a member share: how they are declared, and how a call ends with an error.

An `ApiError` becomes a gRPC status code, with the Status object in its details. Any other exception is logged and
returned as an internal error, so clients never see a traceback.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Any, Final, NamedTuple, NoReturn

from google.protobuf.descriptor import MethodDescriptor, ServiceDescriptor

from steersman.errors import DETAILS_KEY, ApiError

log = logging.getLogger(__name__)

LEADER_KEY: Final = "steersman-leader"  # trailing metadata: the gRPC address of the member that leads
# Trailing metadata is limited to 8 KiB; the message is sent three times, percent-encoded once.
MESSAGE_LIMIT: Final = 1_000  # bytes, percent-encoded
NAME_LIMIT: Final = 300  # bytes, percent-encoded; an object name has up to 253
TRAILER_LIMIT: Final = 4_000  # bytes


class Service(NamedTuple):
    """A gRPC service. A server puts the chain of guards in front of each method (`steersman_control.api.grpc.exchange`).

    Attributes:
        servicer: has a method `(request, context, caller)` for each of the service's. A method that streams its responses
            either yields them or writes them to the context. Methods raise ApiError.
        on_unauthorized: by method, what to do with a call's context before its credentials are refused. It may raise
            another ApiError.
        only: the methods to serve, if not all of them.
    """

    descriptor: ServiceDescriptor
    servicer: object
    on_unauthorized: Mapping[str, Callable[[Any], Awaitable[object]]] = {}
    only: tuple[str, ...] = ()

    @property
    def methods(self) -> list[MethodDescriptor]:
        """The methods that are served."""
        return [method for method in self.descriptor.methods if not self.only or method.name in self.only]


class ReferralError(ApiError):
    """Refuses a session, and names the member that the agent should connect to."""

    def __init__(self, address: str, message: str = "", retry_after: int = 0) -> None:
        super().__init__(
            "ServiceUnavailable", message or f"the member at {address} serves this node", retry_after=retry_after
        )
        self.address = address


async def refuse(context: Any, error: ApiError) -> NoReturn:
    """End a call with an error."""
    address = error.address if isinstance(error, ReferralError) else ""
    error = shortened(error)
    trailer: list[tuple[str, str | bytes]] = [(DETAILS_KEY, error.trailer())]
    if address:
        trailer.append((LEADER_KEY, address))
    await context.abort(error.grpc_code, error.message, tuple(trailer))
    raise AssertionError("abort raises")


def shortened(error: ApiError) -> ApiError:
    """Shorten an error so that it fits into the trailing metadata."""
    message, causes = _truncate(error.message, MESSAGE_LIMIT), error.causes
    while True:
        short = ApiError(
            error.reason,
            message,
            code=error.code,
            group=_truncate(error.group, NAME_LIMIT),
            kind=_truncate(error.kind, NAME_LIMIT),
            name=_truncate(error.name, NAME_LIMIT),
            causes=causes,
            retry_after=error.retry_after,
        )
        if not causes or len(short.trailer()) <= TRAILER_LIMIT:
            return short
        causes = causes[: len(causes) // 2]


def _truncate(text: str, limit: int) -> str:
    """Truncate a string to `limit` percent-encoded bytes, and mark the cut with an ellipsis."""
    left = limit
    for index, character in enumerate(text):
        left -= 1 if " " <= character <= "~" and character != "%" else 3 * len(character.encode(errors="replace"))
        if left < 0:
            return text[:index] + "…"
    return text


def internal_error(verb: str, failure: Exception) -> ApiError:
    """The error that clients get for an internal failure, which is logged here."""
    log.error("%s failed", verb, exc_info=failure)
    return ApiError("InternalError", f"internal error in {verb}: see this member's log for details")


class StreamWriter:
    """Writes the messages of a call from a task that may be cancelled.

    If a call ends while a message is being sent, gRPC loses its status and the peer waits forever. So a cancelled
    `write` continues in the background, and the caller must await `drained` before it ends the call. The write finishes
    when the peer reads the message, or when keepalive detects that the peer is gone.
    """

    def __init__(self, context: Any) -> None:
        self._context = context
        self._pending_write: asyncio.Future[None] | None = None

    async def write(self, message: Any) -> None:
        sending = self._pending_write = asyncio.ensure_future(self._context.write(message))
        # A call that is cancelled again never reaches `drained`, and asyncio would log the unread error.
        sending.add_done_callback(lambda write: write.cancelled() or write.exception())
        await asyncio.wait([sending])  # not `shield`, which logs that error since Python 3.14
        sending.result()

    async def drained(self) -> None:
        """Wait until nothing is being sent."""
        if self._pending_write is not None:
            with suppress(Exception):
                await self._pending_write
