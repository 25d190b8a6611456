"""Forwards the calls that only the leader can serve.

The leader handles such calls itself. Any other member sends them over a persistent channel, with its own certificate
and the caller's identity. The leader trusts that identity because it comes from a member. Writes of single objects
share a stream (`forwarding_client`), while large or rare requests are unary calls. Without a leader, a call waits for
an election, within its deadline and `LEADERLESS_S`.

A call is retried if it certainly had no effect: there was no leader, or the leader was never reached. A call whose
response was lost may have taken effect. It is retried only if it is idempotent: reads, deletes, applies, patches that
set values, and creates, which the next leader recognizes by their `request_id`. Other calls fail with Timeout, and the
client has to check the outcome.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

import grpc
import grpc.aio
from google.protobuf.message import Message

from steersman.clock import Clock, Entropy
from steersman.errors import DETAILS_KEY, ApiError
from steersman.transport import CHANNEL_OPTIONS
from steersman.v1 import cluster_pb2_grpc, encryption_pb2_grpc, objects_pb2_grpc, scheduling_pb2_grpc
from steersman.v1 import objects_pb2 as pb
from steersman_common.process.cancellation import is_cancelled
from steersman_control.api.errors import no_leader
from steersman_control.api.grpc.draining import Writes
from steersman_control.api.grpc.forwarding_client import CALL_BYTES, RESPONSES, BrokenError, ForwardingClient
from steersman_control.api.leadership import Leadership
from steersman_control.ca.identity import Caller, forwarded_metadata, identified
from steersman_control.transport import metrics

DEFAULT_DEADLINE_S: Final = 30.0  # used if the client set no deadline
MARGIN_S: Final = 0.05  # subtracted from the deadline, so that the Timeout error still reaches the client
OLD_CHANNEL_S: Final = 30.0  # how long calls under way may still use the channel to a former leader
# How long a call waits at a member that knows no leader. Elections take about a second. After this long, the member is
# probably partitioned or was removed without noticing, so the caller should try another member.
LEADERLESS_S: Final = 5.0
FIRST_PAUSE_S, MAX_PAUSE_S = 0.02, 0.5  # the backoff between retries; an election takes about a second

Local = Callable[[Any, Caller], Awaitable[Any]]
Addresses = Callable[[str], str]  # a member's name -> its gRPC address; "" when not known yet

_STUBS: Final[Mapping[str, Any]] = {
    "Objects": objects_pb2_grpc.ObjectsStub,
    "Cluster": cluster_pb2_grpc.ClusterStub,
    "Encryption": encryption_pb2_grpc.EncryptionStub,
    "Scheduling": scheduling_pb2_grpc.SchedulingStub,
}
_CREATES: Final = frozenset(("Create",))
_REPEATABLE: Final = frozenset(
    (
        "Get",
        "List",
        "Create",
        "Apply",
        "Delete",
        "Status",
        "ListJoinTokens",
        "Announce",
        "EncryptionStatus",
        "ReportEncryption",
        "RotateEncryption",
        "RevokeJoinToken",
        "ListUsers",
        "CaStatus",
        "ListPodRanges",
        "AddPodRange",
        "GetBackupSchedule",
        "SetBackupSchedule",
        "RunBackupSchedule",
        "RecoverNode",
        "GetNodeRecovery",
        "RevokeUser",
        "Members",
        "AddMember",
        "PromoteMember",
        "Offers",
        "Fit",
    )
)


class LeaderClient:
    """The channel to the current leader. `writes` counts the calls in flight."""

    def __init__(
        self,
        leadership: Leadership,
        addresses: Addresses,
        credentials: Callable[[], grpc.ChannelCredentials],
        clock: Clock,
        entropy: Entropy,
    ) -> None:
        self.writes = Writes(clock)
        self._leadership = leadership
        self._addresses = addresses
        self._credentials = credentials
        self._clock = clock
        self._entropy = entropy
        self._address = ""
        self._has_old_certificate = False
        self._channel: grpc.aio.Channel | None = None
        self._client: ForwardingClient | None = None
        self._stubs: dict[str, Any] = {}
        self._retiring: set[asyncio.Task[None]] = set()
        self._closing: list[asyncio.Future[None]] = []  # channels to former leaders

    async def call(
        self,
        service: str,
        method: str,
        request: Message | Callable[[], Message],
        caller: Caller,
        local: Local,
        timeout: float | None,
    ) -> Any:
        """Run a call on the leader, which may be this member. Raises ApiError.

        `request`: the message, or a function that builds it, for callers whose `local` does not need it.
        """
        with self.writes:
            return await self._call(service, method, request, caller, local, timeout)

    async def _call(
        self,
        service: str,
        method: str,
        request: Message | Callable[[], Message],
        caller: Caller,
        local: Local,
        timeout: float | None,
    ) -> Any:
        leader_seen_at = self._clock.monotonic()
        deadline = leader_seen_at + (DEFAULT_DEADLINE_S if timeout is None else timeout) - MARGIN_S
        if method in _CREATES:
            caller = caller if caller.request_id else identified(caller, self._entropy.uid())
        pause, repeated = FIRST_PAUSE_S, False
        while True:
            changed = self._leadership.changed
            try:
                if self._leadership.is_self:
                    return _marked(await local(request, caller), repeated)
                if caller.via:
                    raise no_leader(self._leadership.leader)  # forwarded here by mistake: the forwarding member retries
                if not isinstance(request, Message):
                    request = request()
                return _marked(await self._forward(service, method, request, caller, deadline), repeated)
            except ApiError as error:
                if repeated and _was_done(method, request, error):
                    return pb.WriteResponse(outcome=pb.WriteResponse.DELETED, repeated=True)
                problem = error
            except BrokenError as broken:
                repeated = repeated or not broken.never_sent
                if not broken.never_sent and not _is_repeatable(method, request):
                    raise _uncertain(method) from None
                problem = no_leader(self._leadership.leader, str(broken))
            if problem.reason != "ServiceUnavailable" or caller.via:
                raise problem  # a member that forwarded here tries again itself
            if self.writes.stopping and not repeated:
                raise problem  # it had no effect, so the client can try another member
            pause = await self._pause(changed, pause, min(deadline, leader_seen_at + LEADERLESS_S), problem)
            if self._leadership.leader:
                leader_seen_at = self._clock.monotonic()

    async def _pause(self, changed: asyncio.Event, pause: float, deadline: float, problem: ApiError) -> float:
        """Back off before a retry, or until the leader changes. Return the next pause.

        Raises `problem` if the deadline would pass.
        """
        remaining_s = deadline - self._clock.monotonic()
        wait = pause * (0.5 + self._entropy.jitter() / 2)
        if wait >= remaining_s:
            raise problem
        with suppress(TimeoutError):
            async with asyncio.timeout(wait):
                await changed.wait()
        return min(pause * 2, MAX_PAUSE_S)

    async def _forward(self, service: str, method: str, request: Message, caller: Caller, deadline: float) -> Any:
        remaining_s = deadline - self._clock.monotonic()
        if remaining_s <= 0:
            raise ApiError("Timeout", f"{method} timed out waiting for a leader", retry_after=1)
        try:
            if method in RESPONSES and request.ByteSize() <= CALL_BYTES:
                repeatable = _is_repeatable(method, request)
                response = await self._forwarding_client().call(
                    method, request, caller, remaining_s, repeatable=repeatable
                )
            else:
                response = await self._call_unary(service, method, request, caller, remaining_s)
        except ApiError as problem:
            metrics.FORWARDED.labels(method, problem.reason).inc()
            raise
        except BrokenError:
            metrics.FORWARDED.labels(method, "ServiceUnavailable").inc()
            raise
        metrics.FORWARDED.labels(method, "OK").inc()
        return response

    async def _call_unary(self, service: str, method: str, request: Message, caller: Caller, remaining_s: float) -> Any:
        """Make a unary call to the leader. Raises ApiError, BrokenError."""
        call = getattr(self._stub(service), method)
        metadata = forwarded_metadata(caller, caller.request_id)
        try:
            return await call(request, timeout=remaining_s, metadata=metadata)
        except asyncio.CancelledError:
            if is_cancelled():
                raise
            # gRPC raises CancelledError when the channel is closed during a call. If it propagated, our own caller
            # would get no response.
            raise BrokenError("the connection to the leader was closed", never_sent=False) from None
        except grpc.aio.AioRpcError as error:
            problem = ApiError.from_rpc(error)
            has_details = any(key == DETAILS_KEY for key, _ in error.trailing_metadata() or ())
            if has_details or problem.reason != "ServiceUnavailable":
                raise problem from None
            text = f"{error.debug_error_string() or ''} {error.details() or ''}".lower()
            never_sent = "failed to connect" in text or "connection refused" in text
            raise BrokenError(f"the leader could not be reached: {error.details()}", never_sent=never_sent) from None

    def channel(self) -> grpc.aio.Channel | None:
        """Return the channel to the leader; None when this member leads, or none is known."""
        if self._leadership.is_self:
            return None
        try:
            return self._leader_channel()
        except ApiError:
            return None

    def new_channel(self, address: str, options: Sequence[tuple[str, int]] = CHANNEL_OPTIONS) -> grpc.aio.Channel:
        """Open a channel to any member, with this member's current certificate."""
        return grpc.aio.secure_channel(address, self._credentials(), options=options)

    def credentials_changed(self) -> None:
        """Replace the channel once its connection breaks. It would reconnect with the certificate that it was made with."""
        self._has_old_certificate = True

    async def close(self) -> None:
        """Close the channel."""
        client, channel = self._client, self._channel
        self._channel, self._client, self._stubs = None, None, {}
        for task in self._retiring:
            task.cancel()
        if client is not None:
            await client.close()
        if channel is not None:
            with suppress(Exception):
                await channel.close()

    def _leader_channel(self) -> grpc.aio.Channel:
        leader = self._leadership.leader
        if leader == self._leadership.name:
            raise no_leader("", "this member is becoming the leader")
        address = self._addresses(leader) if leader else ""
        if not address:
            raise no_leader("", f"the address of {leader} is not known yet" if leader else "")
        if (
            self._channel is None
            or address != self._address
            or (self._has_old_certificate and self._channel.get_state() is not grpc.ChannelConnectivity.READY)
        ):
            self._retire_channel()
            self._address, self._has_old_certificate = address, False
            self._channel = self.new_channel(address)
        return self._channel

    def _retire_channel(self) -> None:
        """Close the channel to a former leader once its calls have ended."""
        if self._channel is not None:
            self._closing = [task for task in self._closing if not task.done()]
            self._closing.append(asyncio.ensure_future(self._channel.close(OLD_CHANNEL_S)))
        self._channel, self._client, self._stubs = None, None, {}

    def _forwarding_client(self) -> ForwardingClient:
        channel = self._leader_channel()
        if self._client is None or self._client.broken:
            self._client = ForwardingClient(channel)
            task = asyncio.ensure_future(self._retire_deposed(self._client, self._leadership.leader))
            self._retiring.add(task)
            task.add_done_callback(self._retiring.discard)
        return self._client

    async def _retire_deposed(self, client: ForwardingClient, leader: str) -> None:
        """Retire a client when its leader is deposed. A partitioned leader would hold the calls until their deadlines."""
        while True:
            changed = self._leadership.changed
            if client.broken or self._leadership.leader not in ("", leader):
                break
            await changed.wait()
        await client.retire()

    def _stub(self, service: str) -> Any:
        channel = self._leader_channel()
        stub = self._stubs.get(service)
        if stub is None:
            stub = self._stubs[service] = _STUBS[service](channel)
        return stub


def _is_repeatable(method: str, request: object) -> bool:
    if method == "Patch":
        assert isinstance(request, pb.PatchRequest)
        return request.format != pb.PatchRequest.JSON  # repeating a JSON patch could append an item twice
    return method in _REPEATABLE


def _was_done(method: str, request: object, error: ApiError) -> bool:
    """Return whether a retried call's error shows that the first attempt succeeded."""
    return method == "Delete" and error.reason == "NotFound" and isinstance(request, pb.DeleteRequest)


def _marked(answer: Any, repeated: bool) -> Any:
    """Tell the client that a write was repeated, because the answer may then not show what it has changed."""
    if repeated and isinstance(answer, pb.WriteResponse):
        answer.repeated = True
    return answer


def _uncertain(method: str) -> ApiError:
    return ApiError(
        "Timeout",
        f"the leader was lost during {method}: it may or may not have completed. Check the result before retrying",
    )
