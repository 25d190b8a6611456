"""The chain of guards that every request passes, over REST and gRPC. `Chain.serve` states their order:

    authentication → revocation → impersonation → audit → metrics → flow control → authorization → handler

An interface describes a request to the chain as an `Exchange`, and only the chain calls the exchange's handler. A request
that a guard refuses is still audited and counted.

The chain authorizes a request if its route or its row in `methods.py` names the permission. The handlers of objects
authorize for themselves, because they also serve the member's own controllers, and the leader decides about a write.

Source: DefaultBuildHandlerChain in k8s.io/apiserver.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Awaitable, Iterable, Mapping
from typing import Final, Generic, TypeVar

from steersman.clock import Clock, Entropy
from steersman.errors import ApiError
from steersman_control.api.audit import Attributes, Auditor, Entry
from steersman_control.api.authentication import unauthorized
from steersman_control.api.authentication.impersonation import impersonated
from steersman_control.api.authentication.revocation import Revocations
from steersman_control.api.authorization import Access, Authorizer, require
from steersman_control.api.flowcontrol import Flow, FlowControl, Seat
from steersman_control.ca.identity import Caller, anonymous

R = TypeVar("R")

CLIENT_CLOSED_REQUEST: Final = 499  # the status code of a request whose client disconnected before the response
Operation = tuple[Attributes, bytes]  # what one audit entry describes, and the document that was sent


class RestartError(Exception):
    """The request will enter the chain again. `Exchange.route` may raise this, before anything has been recorded."""


class Exchange(ABC, Generic[R]):
    """One request on its way through the chain. Each interface implements the abstract methods.

    Attributes:
        audit_id: the ID in the audit log. The chain generates one, unless the interface has set it.
        caller: the authenticated user, and later the user that it impersonates. None before authentication.
        entries: the audit entries, by the position of their operation.
        flow: the request's flow, or None if the request takes no seat.
    """

    audit_id: str = ""
    caller: Caller | None = None
    entries: Mapping[int, Entry] = {}
    flow: Flow | None = None
    _seat: Seat | None = None
    _seated_at = 0.0
    _status = CLIENT_CLOSED_REQUEST

    @abstractmethod
    def authenticate(self) -> Awaitable[Caller]:
        """Return the holder of the request's credentials, who is anonymous if there are none. Raises ApiError."""

    @abstractmethod
    def is_public(self) -> bool:
        """Whether the request needs no credentials."""

    def needs_current_revocations(self) -> bool:
        """Whether the request waits for a member that has just started to catch up."""
        return True

    @abstractmethod
    def end(self, error: ApiError) -> None:
        """End the request, because its credential was revoked."""

    @abstractmethod
    def impersonation(self) -> Iterable[tuple[str, str]] | None:
        """Return the request's headers if they may ask for impersonation."""

    def requested_access(self) -> Access | None:
        """Return what the request asks for, for constrained impersonation. None if only its handler can tell."""
        return None

    @abstractmethod
    async def route(self, caller: Caller) -> None:
        """Find out what is requested. Raises ApiError, RestartError."""

    @abstractmethod
    def operations(self, caller: Caller) -> Iterable[Operation]:
        """Describe the request for the audit log. A refused request may not have been routed."""

    @abstractmethod
    def count_start(self) -> None:
        """Count the request as in flight."""

    @abstractmethod
    def classify(self, flows: FlowControl, caller: Caller) -> Flow | None:
        """Return the request's flow, or None if it takes no seat."""

    @abstractmethod
    def access(self) -> Access | None:
        """Return the permission that the request needs, or None if the handler decides."""

    @abstractmethod
    def handle(self, caller: Caller) -> Awaitable[R]:
        """Run the handler. Raises ApiError."""

    @abstractmethod
    def audit_response(self, response: R) -> None:
        """Complete the audit entries of a request that its handler has answered."""

    @abstractmethod
    def error_of(self, failure: BaseException) -> ApiError | None:
        """Return the error for the client, or None if the client has disconnected."""

    @abstractmethod
    def count_end(self, outcome: R | ApiError | None, seconds: float) -> None:
        """Count the request's response or error. `outcome` is None if the client has disconnected."""

    def response_started(self, status: int) -> None:
        """Call this when a long-running response starts."""
        self.release_seat()  # a running watch costs almost nothing
        self._status = status
        for entry in self.entries.values():
            entry.started(status)

    def hold_seat(self, seat: Seat, now: float) -> None:
        """Remember the seat that the request has taken."""
        self._seat = seat
        self._seated_at = now

    def release_seat(self) -> None:
        """Release the request's seat, if it holds one."""
        seat, self._seat = self._seat, None
        if seat is not None:
            seat.leave(self._seated_at)

    def audit_end(self) -> None:
        """Complete the audit entries of a stream that has ended, or of a request whose client has disconnected."""
        for entry in self.entries.values():
            entry.complete(self._status)


class Chain:
    """The guards of one member. `auditor` is None if the audit log is off."""

    def __init__(
        self,
        *,
        revocations: Revocations,
        auditor: Auditor | None,
        flows: FlowControl,
        authorizer: Authorizer,
        clock: Clock,
        entropy: Entropy,
    ) -> None:
        self._revocations = revocations
        self._auditor = auditor
        self._flows = flows
        self._authorizer = authorizer
        self._now = clock.monotonic
        self._id_prefix = entropy.uid()[:-12]  # audit IDs are UUIDs that end in a counter
        self._id_count = 0

    async def serve(self, exchange: Exchange[R]) -> R:
        """Pass a request through the guards to its handler.

        Raises ApiError, or whatever showed that the client has disconnected.
        """
        started = self._now()
        is_audited = is_admitted = False
        if not exchange.audit_id:
            self._id_count += 1
            exchange.audit_id = f"{self._id_prefix}{self._id_count:012x}"
        try:
            # Authentication and revocation. The member that forwarded a request has done both.
            caller = await exchange.authenticate()
            if caller.is_anonymous:
                if not caller.via and not exchange.is_public():
                    raise unauthorized()
            elif not caller.via:
                if exchange.needs_current_revocations():
                    await self._revocations.admit(caller)
                else:
                    self._revocations.check(caller)
                self._revocations.hold(exchange, caller, exchange.end)
            exchange.caller = caller

            # Impersonation
            if (headers := exchange.impersonation()) is not None:
                caller = exchange.caller = impersonated(self._authorizer, caller, headers, exchange.requested_access())

            # Audit and metrics
            await exchange.route(caller)
            if self._auditor is not None:
                is_audited = True
                _begin_audit(self._auditor, exchange, caller)
            exchange.count_start()

            # Flow control
            flow = exchange.flow = exchange.classify(self._flows, caller)
            if flow is not None:
                seat = flow if flow.enter() else await self._flows.wait(flow)
                exchange.hold_seat(seat, flow.now())

            # Authorization
            if (access := exchange.access()) is not None:
                require(self._authorizer, caller, access)

            is_admitted = True
            response = await exchange.handle(caller)
        except RestartError:
            raise
        except BaseException as failure:
            error = exchange.error_of(failure)
            if self._auditor is not None and not is_audited:
                _begin_audit(self._auditor, exchange, exchange.caller or anonymous())
            _audit_failure(exchange, failure, error, is_admitted=is_admitted)
            exchange.count_end(error, self._now() - started)
            if error is None or error is failure:
                raise
            raise error from None
        finally:
            exchange.release_seat()
            self._revocations.release(exchange)
        if exchange.entries:
            exchange.audit_response(response)
        exchange.count_end(response, self._now() - started)
        return response


def _begin_audit(auditor: Auditor, exchange: Exchange[R], caller: Caller) -> None:
    """Start an entry for each operation that the policy does not omit."""
    entries = {}
    for position, (attributes, body) in enumerate(exchange.operations(caller)):
        entry = auditor.begin(attributes, exchange.audit_id)
        if entry is not None:
            entry.request = body
            entries[position] = entry
    exchange.entries = entries


def _audit_failure(exchange: Exchange[R], failure: BaseException, error: ApiError | None, *, is_admitted: bool) -> None:
    if error is None:
        exchange.audit_end()
        return
    for entry in exchange.entries.values():
        if not is_admitted:
            entry.refuse(error)
        else:
            entry.fail(failure if isinstance(failure, Exception) else error)
