"""The follower's end of the relay, the gRPC stream that connects its node sessions to the leader."""

from __future__ import annotations

import asyncio
import itertools
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any, Final

import grpc.aio

from steersman.errors import DETAILS_KEY, ApiError, bad_request, unavailable
from steersman.v1 import node_pb2
from steersman_common.process.cancellation import cancel_all, is_cancelled
from steersman_control.sessions import relay_pb2, relay_pb2_grpc
from steersman_control.sessions.coordinator import Endpoint
from steersman_control.sessions.feed import Feeds
from steersman_control.sessions.relay import proxies
from steersman_control.sessions.relay.batches import Batches
from steersman_control.sessions.sessions import Sessions
from steersman_control.sessions.streams import POLL_INTERVAL_S, Frame, not_started
from steersman_control.transport.rpc import ReferralError

# The size limit for an agent's message. A larger message could exceed the leader's limit for a batch, which would break
# all other sessions.
MAX_MESSAGE_BYTES: Final = 8 << 20
TOO_LARGE: Final = f"the agent sent a message of more than {MAX_MESSAGE_BYTES >> 20} MiB"
CALL_TIMEOUT_S: Final = 10.0


async def locate(channel: grpc.aio.Channel, start: Frame) -> str:
    """Ask the leader for the address of the follower that serves a stream, or "" for itself. Raises ApiError."""
    with _raising_api_errors(not_started):
        location = await relay_pb2_grpc.SessionRelayStub(channel).Locate(start, timeout=CALL_TIMEOUT_S)
    return str(location.address)


async def ask(channel: grpc.aio.Channel, method: str, request: Any) -> Any:
    """Make one of the relay's unary calls. Raises ApiError."""
    with _raising_api_errors(unavailable):
        return await getattr(relay_pb2_grpc.SessionRelayStub(channel), method)(request, timeout=CALL_TIMEOUT_S)


def _is_api_error(error: grpc.aio.AioRpcError) -> bool:
    return any(key == DETAILS_KEY for key, _ in error.trailing_metadata() or ())


@contextmanager
def _raising_api_errors(unanswered: Callable[[str], ApiError]) -> Iterator[None]:
    """Turn a failed call into the leader's ApiError, or into the one that `unanswered` builds."""
    try:
        yield
    except grpc.aio.AioRpcError as error:
        if _is_api_error(error):
            raise ApiError.from_rpc(error) from None
        raise unanswered(f"the leader could not be reached: {error.details()}") from None
    except asyncio.CancelledError:
        if is_cancelled():
            raise
        raise unanswered("the leader has changed: try again") from None  # gRPC cancels the calls of a closed channel


class RelayClient:
    """A proxy for the leader's coordinator, for the lifetime of one stream."""

    def __init__(self, sessions: Sessions, feeds: Feeds, *, detours_only: bool = False) -> None:
        self._detours_only = detours_only
        self._sessions = sessions
        self._feeds = feeds
        self._outgoing: Batches[relay_pb2.FromSession] = Batches()
        self._counter = itertools.count(1)
        self._numbers: dict[Endpoint, int] = {}
        self._endpoints: dict[int, Endpoint] = {}
        self._opening: dict[int, asyncio.Future[None]] = {}  # sessions that wait for their Welcome

    async def run(self, channel: grpc.aio.Channel, is_current: Callable[[], bool]) -> None:
        """Relay messages until the stream ends or `is_current` returns False. Raises ApiError."""
        call = relay_pb2_grpc.SessionRelayStub(channel).Relay()
        work = self._read(call, is_current), self._write(call), _while(is_current)
        tasks = [asyncio.create_task(coroutine) for coroutine in work]
        try:
            done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                if not task.cancelled():  # gRPC cancels the calls of a closed channel
                    task.result()
        except grpc.aio.AioRpcError as error:
            raise ApiError.from_rpc(error) from None
        finally:
            self._sessions.detach(self)
            for number in self._opening:
                self._settle(number, unavailable("this member has lost its connection to the leader"))
            call.cancel()
            await cancel_all(*tasks)

    async def _write(self, call: Any) -> None:
        with suppress(asyncio.InvalidStateError, grpc.aio.AioRpcError):
            await call.write(relay_pb2.Upstream(detours_only=self._detours_only))
            while True:
                await call.write(relay_pb2.Upstream(messages=await self._outgoing.take()))
        await asyncio.Event().wait()  # the reader gets the reason why the call has ended

    async def _read(self, call: Any, is_current: Callable[[], bool]) -> None:
        attached = False
        # A late message from a deposed leader must not take the sessions away from the new leader.
        while (batch := await call.read()) is not grpc.aio.EOF and is_current():
            if batch.HasField("proxies"):
                proxies.apply(batch.proxies, self._feeds)
            if not attached:
                attached = True
                self._sessions.attach(self)
            for answer in batch.messages:
                if answer.session in self._endpoints:
                    self._deliver(answer)

    def _deliver(self, answer: relay_pb2.ToSession) -> None:
        endpoint = self._endpoints[answer.session]
        problem = _problem(answer) if answer.HasField("ended") else None
        if problem is None:
            endpoint.send(answer.message)
        else:
            endpoint.end(problem)
        self._settle(answer.session, problem)

    def _settle(self, number: int, problem: ApiError | None) -> None:
        """Complete a pending `open` call, or fail it with `problem`."""
        welcomed = self._opening.get(number)
        if welcomed is None or welcomed.done():
            return
        if problem is None:
            welcomed.set_result(None)
        else:
            welcomed.set_exception(problem)

    # --- the coordinator's methods ---

    async def open(self, endpoint: Endpoint) -> None:
        if endpoint.hello.ByteSize() > MAX_MESSAGE_BYTES:
            raise bad_request(TOO_LARGE)
        number = self._add(endpoint)
        request = relay_pb2.Open(hello=endpoint.hello, certificate_pem=endpoint.certificate)
        self._outgoing.put(relay_pb2.FromSession(session=number, open=request))
        self._opening[number] = asyncio.get_running_loop().create_future()
        try:
            await self._opening[number]
        except BaseException:
            self.close(endpoint)
            raise
        finally:
            del self._opening[number]

    def resume(self, endpoint: Endpoint, state: relay_pb2.Resume) -> None:
        if state.ByteSize() > MAX_MESSAGE_BYTES:
            endpoint.end(bad_request(TOO_LARGE))
        else:
            self._outgoing.put(relay_pb2.FromSession(session=self._add(endpoint), resume=state))

    def take(self, endpoint: Endpoint, message: node_pb2.AgentMessage) -> None:
        if message.ByteSize() > MAX_MESSAGE_BYTES:
            endpoint.end(bad_request(TOO_LARGE))
        elif (number := self._numbers.get(endpoint)) is not None:
            self._outgoing.put(relay_pb2.FromSession(session=number, message=message))

    def close(self, endpoint: Endpoint) -> None:
        if (number := self._numbers.pop(endpoint, None)) is not None:
            del self._endpoints[number]
            self._outgoing.put(relay_pb2.FromSession(session=number, closed=True))

    def _add(self, endpoint: Endpoint) -> int:
        number = self._numbers[endpoint] = next(self._counter)
        self._endpoints[number] = endpoint
        return number


def _problem(answer: relay_pb2.ToSession) -> ApiError:
    return ReferralError(answer.referral) if answer.referral else ApiError.from_proto(answer.ended)


async def _while(holds: Callable[[], bool]) -> None:
    while holds():
        await asyncio.sleep(POLL_INTERVAL_S)
