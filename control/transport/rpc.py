"""Authentication, error handling and metrics for all gRPC services of a member.

An `ApiError` becomes a gRPC status code, with the Status object in its details. Any other exception is logged and
returned as an internal error, so clients never see a traceback. A peer that disconnects during a call is not an error.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import Any, Final, NoReturn, Protocol
from weakref import WeakKeyDictionary

import grpc.aio

from control.ca.identity import Caller, SubjectCache, forwarded_caller, from_auth_context
from control.transport import bridged, metrics
from steersman.clock import Clock
from steersman.errors import DETAILS_KEY, ApiError

log = logging.getLogger(__name__)

# A call's metadata: keys in lower case; values are strings or, for keys that end with -bin, bytes.
Metadata = Sequence[tuple[str, Any]]

AUTHORIZATION_KEY: Final = "authorization"  # metadata: "Bearer " and a token
LEADER_KEY: Final = "steersman-leader"  # trailing metadata: the gRPC address of the member that leads
# Trailing metadata is limited to 8 KiB; the message is sent three times, percent-encoded once.
MESSAGE_LIMIT: Final = 1_000  # bytes, percent-encoded
NAME_LIMIT: Final = 300  # bytes, percent-encoded; an object name has up to 253
TRAILER_LIMIT: Final = 4_000  # bytes


_cancelled_calls: WeakKeyDictionary[asyncio.Task[Any], ApiError] = (
    WeakKeyDictionary()
)  # calls that this member has cancelled


class RevocationChecks(Protocol):
    """See `control.api.authentication.revocation`."""

    def check(self, caller: Caller) -> None: ...
    async def admit(self, caller: Caller) -> None: ...
    def hold(self, request: object, caller: Caller, end: Callable[[ApiError], object]) -> None: ...
    def release(self, request: object) -> None: ...


class CallerResolver:
    """Identifies the caller of a gRPC call.

    Args:
        of_token: finds the holder of a bearer token; raises ApiError.
        acting: finds the user that a caller impersonates, from a call's metadata; raises ApiError.
        revocations: refuses revoked credentials, and ends their calls.
    """

    def __init__(
        self,
        subjects: SubjectCache | None = None,
        of_token: Callable[[str], Awaitable[Caller]] | None = None,
        acting: Callable[[Caller, Metadata], Caller] | None = None,
        revocations: RevocationChecks | None = None,
        unauthenticated: Callable[[Any, ApiError], None] | None = None,
    ) -> None:
        self._unauthenticated = unauthenticated  # called for each call whose credentials are refused
        self._revocations = revocations
        self._subjects = subjects or SubjectCache()
        self._of_token = of_token
        self._acting = acting

    def caller(self, context: Any) -> Caller:
        """Return the peer, or the user that it forwards for.

        Raises ApiError if the forwarded identity is not accepted, or the certificate is revoked.
        """
        caller = self._of_certificate(context)
        if self._revocations is not None and not caller.via:
            self._revocations.check(caller)
            _cancel_on_revocation(self._revocations, caller)
        return caller

    def _of_certificate(self, context: Any) -> Caller:
        peer = from_auth_context(context.auth_context(), self._subjects)
        try:
            return forwarded_caller(peer, tuple(context.invocation_metadata() or ()))
        except (PermissionError, ValueError) as error:
            raise ApiError("Forbidden", str(error)) from None

    async def admitted(self, context: Any) -> Caller:
        """The caller, or the user that it impersonates. Raises ApiError.

        On the gRPC port, every connection has a certificate, and a call that also sends a bearer token comes from the
        token's holder. On the REST port, a certificate is optional and has precedence, as for REST requests.
        """
        metadata: Metadata = tuple(context.invocation_metadata() or ())
        auth = context.auth_context()
        direct = bool(auth and auth.get("x509_pem_cert"))
        try:
            caller = await (
                self._direct_caller(context, metadata) if direct else self._bridged_caller(context, metadata)
            )
            if self._revocations is not None and not caller.via:  # a forwarded caller was already checked
                await self._revocations.admit(caller)
                _cancel_on_revocation(self._revocations, caller)
        except ApiError as error:
            if self._unauthenticated is not None and error.reason == "Unauthorized":
                self._unauthenticated(context, error)
            raise
        return caller if self._acting is None else self._acting(caller, metadata)

    async def _direct_caller(self, context: Any, metadata: Metadata) -> Caller:
        return await self._token_holder(metadata) or self._of_certificate(context)

    async def _bridged_caller(self, context: Any, metadata: Metadata) -> Caller:
        client = bridged.client_of(context)
        caller: Caller | None = self._subjects.caller(client.certificate) if client and client.certificate else None
        if caller is None or caller.is_anonymous:
            caller = await self._token_holder(metadata)
        if client is None or caller is None:
            raise ApiError("Unauthorized", "Unauthorized")
        client.authenticated = True
        return caller

    async def _token_holder(self, metadata: Metadata) -> Caller | None:
        if self._of_token is not None:
            for key, value in metadata:
                if key == AUTHORIZATION_KEY:
                    scheme, _, token = str(value).partition(" ")
                    if scheme.lower() != "bearer":
                        raise ApiError("Unauthorized", "Unauthorized")
                    return await self._of_token(token.strip())
        return None


def _cancel_on_revocation(revocations: RevocationChecks, caller: Caller) -> None:
    """End the current call if its credential is revoked. gRPC runs each call in its own task."""
    task = asyncio.current_task()
    assert task is not None
    revocations.hold(task, caller, partial(_cancel_call, task))
    task.add_done_callback(revocations.release)


def _cancel_call(task: asyncio.Task[Any], problem: ApiError) -> None:
    _cancelled_calls[task] = problem
    task.cancel()


def cancellation_error() -> ApiError | None:
    """If this member cancelled the current call, uncancel its task and return the error for the client."""
    task = asyncio.current_task()
    if task is None or task not in _cancelled_calls:
        return None
    task.uncancel()
    return _cancelled_calls.pop(task)


async def refuse(context: Any, error: ApiError, leader: str = "") -> NoReturn:
    """End a call with an error. `leader` is the address at which the client should retry."""
    error = shortened(error)
    trailer: list[tuple[str, str | bytes]] = [(DETAILS_KEY, error.trailer())]
    if leader:
        trailer.append((LEADER_KEY, leader))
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


async def unary(verb: str, context: Any, clock: Clock, answer: Callable[[], Awaitable[Any]]) -> Any:
    """Run a unary call, convert its errors and record its metrics."""
    started = clock.monotonic()
    code = "OK"
    try:
        return await answer()
    except ApiError as error:
        code, problem = error.reason, error
    except asyncio.CancelledError:
        if (revoked := cancellation_error()) is None:
            code = "Cancelled"
            raise
        code, problem = revoked.reason, revoked
    except Exception as failure:
        code, problem = "InternalError", internal_error(verb, failure)
    finally:
        metrics.observe("grpc", verb, code, clock.monotonic() - started)
    return await refuse(context, problem)


@asynccontextmanager
async def stream(verb: str, context: Any, leader: Callable[[], str] = str) -> AsyncIterator[None]:
    """Wrap a streaming call, convert its errors and record its metrics.

    `leader` returns the address to redirect to after a ServiceUnavailable error.
    """
    code = "OK"
    problem: ApiError | None = None
    metrics.STREAMS.labels(verb).inc()
    try:
        yield
    except ApiError as error:
        code, problem = error.reason, error
    except asyncio.CancelledError:
        if (problem := cancellation_error()) is None:
            code = "Cancelled"
            raise
        code = problem.reason
    except (grpc.aio.BaseError, asyncio.InvalidStateError) as error:
        code = "Cancelled"
        log.debug("the client of %s disconnected: %s", verb, error)
    except Exception as failure:
        code, problem = "InternalError", internal_error(verb, failure)
    finally:
        metrics.STREAMS.labels(verb).dec()
        metrics.REQUESTS.labels("grpc", verb, code).inc()
    if problem is not None:
        await refuse(context, problem, leader() if problem.reason == "ServiceUnavailable" else "")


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
