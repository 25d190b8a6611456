"""The client side of the stream that forwards writes to the leader in batches.

A unary gRPC call costs about 0.1 ms of CPU time at each end. A message on an open stream costs a third of that, however
many writes it holds. Calls that arrive while a message is being written are therefore batched into the next message,
and responses are batched in the same way.

A call is sent at once if no other call is in flight. Otherwise the next message waits briefly for more calls (`PACE_S`,
`FULL_BATCH_SIZE`), because at the leader it would have to wait for the next log entry anyway.

A client serves one leader, over a channel that it does not own. When its stream breaks, every call on it fails with
`BrokenError` (`never_sent` marks those that certainly were not done), and the owner creates a new client. When another
member leads, `retire` waits briefly for the old leader's responses, because it knows best how its calls ended.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Iterable, Mapping
from typing import Any, Final

import grpc
import grpc.aio
from google.protobuf.message import Message

from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_common.process.cancellation import cancel_all
from steersman_control.api import audit
from steersman_control.api import forwarding_pb2 as fpb
from steersman_control.api import forwarding_pb2_grpc as rpc
from steersman_control.ca.identity import Caller

# A request larger than this goes alone, as a unary call: small ones must not wait behind it.
CALL_BYTES: Final = 256 << 10
# The size of one batch. Parsing it blocks the leader's event loop for less than a millisecond.
MESSAGE_BYTES: Final = 1 << 20
CONNECT_TIMEOUT_S: Final = 2.0
# While calls are in flight, the next message is held until responses arrive, the batch is full, or PACE_S has passed.
# With 64 clients, this cut the messages to a fifth, and the members' CPU time per write by over 10%. Under such load, a
# write takes several ms anyway.
PACE_S: Final = 0.008
FULL_BATCH_SIZE: Final = 16
LINGER_S: Final = 0.5  # how long to wait for a former leader's last responses; short, because it may be dead
SILENCE_S: Final = 0.25  # a leader that is silent this long is probably dead. It is half the shortest election timeout

RESPONSES: Final[Mapping[str, type[Message]]] = dict.fromkeys(
    ("Create", "Update", "Apply", "Patch", "Delete"), pb.WriteResponse
)


class BrokenError(Exception):
    """The connection failed. `never_sent` means that no part of the call was sent."""

    def __init__(self, message: str, *, never_sent: bool) -> None:
        super().__init__(message)
        self.never_sent = never_sent


class ForwardingClient:
    """One stream to one leader."""

    def __init__(self, channel: grpc.aio.Channel) -> None:
        self._channel = channel
        self._number = 0
        self._written = 0  # the number of the newest call that may have been sent
        self._queue: deque[fpb.Call] = deque()
        self._waiting: dict[int, asyncio.Future[fpb.Answer]] = {}
        self._repeatable: set[int] = set()  # the waiting calls that can be retried on the next leader
        self._silent_since = 0.0  # the loop's time since which calls have been waiting without any answer
        self._wake = asyncio.Event()
        self._batch_ready = asyncio.Event()  # set when the queued calls need not wait for more
        self._paced_until = 0.0  # the next batch may be held until this time, by the event loop's clock
        self._ending = False
        self._loop = asyncio.get_running_loop()
        self._task = self._loop.create_task(self._run())

    @property
    def broken(self) -> bool:
        """Whether this stream has stopped accepting calls."""
        return self._ending

    async def call(
        self, method: str, request: Message, caller: Caller, timeout: float, *, repeatable: bool = False
    ) -> Any:
        """Send one write to the leader. Raises the leader's ApiError, or BrokenError."""
        if self._ending:
            raise BrokenError("the connection to the leader is closed", never_sent=True)
        self._number += 1
        number = self._number
        self._queue.append(
            fpb.Call(
                number=number,
                method=method,
                request=request.SerializeToString(),
                user=caller.user,
                groups=caller.groups,
                request_id=caller.request_id,
                timeout_ms=max(1, int(timeout * 1000)),
                uid=caller.uid,
                extra=[fpb.Attribute(name=name, values=values) for name, values in caller.extra.items()],
            )
        )
        self._wake.set()
        if len(self._queue) >= FULL_BATCH_SIZE:
            self._batch_ready.set()
        if not self._waiting:
            self._silent_since = self._loop.time()
        if repeatable:
            self._repeatable.add(number)
        answered = self._waiting[number] = self._loop.create_future()
        timer = self._loop.call_later(timeout, _time_out, answered, method)  # a third of what asyncio.timeout costs
        try:
            answer = await answered
        finally:
            timer.cancel()
            del self._waiting[number]
            self._repeatable.discard(number)
        for key, value in answer.annotations.items():
            audit.annotate(key, value)
        if answer.WhichOneof("result") == "error":
            raise ApiError.from_proto(pb.Status.FromString(answer.error))
        return RESPONSES[method].FromString(answer.response)

    async def retire(self) -> None:
        """Stop accepting calls, and wait briefly for the leader to answer the pending calls.

        A leader that has been silent for a while is probably dead, so repeatable calls do not wait for it.
        """
        self._ending = True
        is_silent = self._loop.time() - self._silent_since >= SILENCE_S
        given_up = [n for n in self._waiting if n > self._written or (is_silent and n in self._repeatable)]
        self._fail("the leader has changed", given_up)
        if self._waiting:
            await asyncio.wait(self._waiting.values(), timeout=LINGER_S)
        await self.close()

    async def close(self) -> None:
        """Close the stream, and fail the waiting calls."""
        await cancel_all(self._task)

    # --- the stream ---

    async def _run(self) -> None:
        reason = "the connection to the leader was closed"
        call = rpc.ForwardingStub(self._channel).Carry()
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                await call.wait_for_connection()
            reason = await _first_problem(self._write(call), self._read(call))
        except grpc.aio.AioRpcError as error:
            reason = f"the leader could not be reached: {error.details()}"
        except TimeoutError:
            reason = f"the leader could not be reached within {CONNECT_TIMEOUT_S:g} s"
        finally:
            self._ending = True
            call.cancel()
            self._fail(reason, self._waiting)

    async def _write(self, call: Any) -> None:
        while True:
            if not self._queue:
                self._wake.clear()
                await self._wake.wait()
            if self._written and len(self._waiting) > len(self._queue) and self._loop.time() < self._paced_until:
                await self._wait_for_batch()
            await call.write(self._next_batch())
            self._paced_until = self._loop.time() + PACE_S

    async def _wait_for_batch(self) -> None:
        """Wait until enough calls have gathered, or the time is up."""
        self._batch_ready.clear()
        if len(self._queue) < FULL_BATCH_SIZE:
            timer = self._loop.call_at(self._paced_until, self._batch_ready.set)
            try:
                await self._batch_ready.wait()
            finally:
                timer.cancel()

    def _next_batch(self) -> fpb.Calls:
        calls: list[fpb.Call] = []
        size = 0
        while self._queue and size < MESSAGE_BYTES:
            call = self._queue.popleft()
            if call.number in self._waiting:  # skip calls that were cancelled
                calls.append(call)
                size += len(call.request)
                self._written = call.number
        return fpb.Calls(calls=calls)

    async def _read(self, call: Any) -> None:
        while (message := await call.read()) is not grpc.aio.EOF:
            self._silent_since = self._loop.time()
            self._batch_ready.set()  # the leader has finished a round: the queued calls can join the next
            for answer in message.answers:
                answered = self._waiting.get(answer.number)
                if answered is not None and not answered.done():
                    answered.set_result(answer)

    def _fail(self, reason: str, numbers: Iterable[int]) -> None:
        """Fail these waiting calls with BrokenError."""
        for number in numbers:
            answered = self._waiting[number]
            if not answered.done():
                answered.set_exception(BrokenError(reason, never_sent=number > self._written))


def _time_out(answered: asyncio.Future[fpb.Answer], method: str) -> None:
    if not answered.done():
        message = f"the leader did not respond to {method} in time: it may or may not have completed"
        answered.set_exception(ApiError("Timeout", message, retry_after=1))


async def _first_problem(*directions: Awaitable[None]) -> str:
    """Run the two directions of a stream until either ends; return the reason.

    gRPC may end them by CancelledError, which a task group would take for a cancellation from outside.
    """
    tasks = [asyncio.ensure_future(direction) for direction in directions]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
        for task in tasks:
            if task.done() and not task.cancelled() and (error := task.exception()) is not None:
                return f"lost the connection to the leader: {_error_of(error)}"
        return "the leader closed the connection"
    finally:
        await cancel_all(*tasks)


def _error_of(error: BaseException) -> str:
    return (error.details() if isinstance(error, grpc.aio.AioRpcError) else str(error)) or type(error).__name__
