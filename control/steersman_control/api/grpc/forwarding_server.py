"""The leader's end of the streams on which other members forward writes (see `forwarding_client`).

Each write runs in its own task, like a separate call, with its own caller, deadline, outcome and metrics. A slow write
does not delay the others. Responses that are ready at the same time are sent in one message.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

import grpc.aio
from google.protobuf.message import Message

from steersman.clock import Clock
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_common.process.cancellation import cancel_all
from steersman_control.api import audit
from steersman_control.api import forwarding_pb2 as fpb
from steersman_control.api.grpc.draining import Writes
from steersman_control.api.handlers import Handlers
from steersman_control.ca.identity import Caller
from steersman_control.transport import metrics
from steersman_control.transport.rpc import Service, StreamWriter

log = logging.getLogger("control.api")

MESSAGE_BYTES: Final = 1 << 20  # the size limit of a batch of responses

Method = tuple[type[Message], Callable[[Any, Caller], Awaitable[Message]]]


class ForwardingServicer:
    """The service that other members call; `close` ends their streams once the pending calls are answered."""

    def __init__(self, handlers: Handlers, clock: Clock, writes: Writes) -> None:
        self._methods: Mapping[str, Method] = {
            "Create": (pb.CreateRequest, handlers.create),
            "Update": (pb.UpdateRequest, handlers.update),
            "Apply": (pb.ApplyRequest, handlers.apply),
            "Patch": (pb.PatchRequest, handlers.patch),
            "Delete": (pb.DeleteRequest, handlers.delete),
        }
        self._clock = clock
        self._writes = writes
        self._streams: set[_Stream] = set()
        self.service = Service(fpb.DESCRIPTOR.services_by_name["Forwarding"], self)

    async def Carry(self, _requests: Any, context: Any, peer: Caller) -> None:  # noqa: N802 - gRPC's name
        if not peer.is_member or peer.via:
            raise ApiError("Forbidden", f'user "{peer.user}" cannot forward requests: only control plane members can')
        stream = _Stream(self._methods, peer, self._clock, self._writes)
        self._streams.add(stream)
        try:
            await stream.serve(context)
        finally:
            self._streams.discard(stream)

    def close(self) -> None:
        """Stop reading calls. Open streams would otherwise delay the server's shutdown."""
        for stream in self._streams:
            stream.close()


class _Stream:
    """One member's stream."""

    def __init__(self, methods: Mapping[str, Method], peer: Caller, clock: Clock, writes: Writes) -> None:
        self._methods = methods
        self._writes = writes
        self._peer = peer
        self._clock = clock
        self._running: set[asyncio.Task[None]] = set()
        self._answers: list[fpb.Answer] = []
        self._wake = asyncio.Event()
        self._reading: asyncio.Task[None] | None = None

    def close(self) -> None:
        if self._reading is not None:
            self._reading.cancel()

    async def serve(self, context: Any) -> None:
        """Carry out incoming calls until the stream ends, then answer those still in flight."""
        self._reading = asyncio.create_task(self._read(context))
        writer = StreamWriter(context)
        writing = asyncio.create_task(self._write(writer))
        try:
            await asyncio.wait((self._reading, writing), return_when=asyncio.FIRST_COMPLETED)
            if self._running:
                await asyncio.wait(self._running)
            if not writing.done():  # else the peer is gone
                await cancel_all(writing)
                await writer.drained()
                while self._answers:
                    await writer.write(self._next_batch())
        finally:
            for task in (self._reading, writing, *self._running):
                task.cancel()
            await asyncio.gather(self._reading, writing, return_exceptions=True)
            await writer.drained()

    async def _read(self, context: Any) -> None:
        loop = asyncio.get_running_loop()
        while (message := await context.read()) is not grpc.aio.EOF:
            for call in message.calls:
                task = loop.create_task(self._handle(call))
                self._running.add(task)
                task.add_done_callback(self._running.discard)

    async def _write(self, writer: StreamWriter) -> None:
        while True:
            if not self._answers:
                self._wake.clear()
                await self._wake.wait()
            await writer.write(self._next_batch())

    def _next_batch(self) -> fpb.Answers:
        size = count = 0
        while count < len(self._answers) and size < MESSAGE_BYTES:
            size += len(self._answers[count].response)
            count += 1
        answers, self._answers = self._answers[:count], self._answers[count:]
        return fpb.Answers(answers=answers)

    async def _handle(self, call: fpb.Call) -> None:
        started = self._clock.monotonic()
        code = "OK"
        answer = fpb.Answer(number=call.number)
        audit_annotations = audit.gather()
        deadline = _Deadline(call.timeout_ms / 1000)
        try:
            answer.response = (await self._respond(call)).SerializeToString()
        except asyncio.CancelledError:
            if not deadline.passed:
                raise
            code = "Timeout"
            timeout_error = ApiError(
                "Timeout", f"{call.method} timed out: it may or may not have completed", retry_after=1
            )
            answer.error = timeout_error.to_proto().SerializeToString()
        except ApiError as error:
            code = error.reason
            answer.error = error.to_proto().SerializeToString()
        except Exception:
            log.exception("%s failed", call.method)
            code = "InternalError"
            problem = ApiError("InternalError", f"internal error in {call.method}: see the leader's log for details")
            answer.error = problem.to_proto().SerializeToString()
        finally:
            deadline.cancel()
        answer.annotations.update(audit_annotations)
        metrics.observe("grpc", call.method, code, self._clock.monotonic() - started)
        self._answers.append(answer)
        self._wake.set()

    async def _respond(self, call: fpb.Call) -> Message:
        method = self._methods.get(call.method)
        if method is None:
            raise ApiError(
                "MethodNotAllowed",
                f"the leader does not support the method {call.method}: it may be running an older version",
            )
        request_type, handler = method
        caller = Caller(
            call.user,
            frozenset(call.groups),
            via=self._peer.user,
            request_id=call.request_id,
            uid=call.uid,
            extra={attribute.name: tuple(attribute.values) for attribute in call.extra},
        )
        with self._writes:
            return await handler(request_type.FromString(call.request), caller)


class _Deadline:
    """Cancels the task that created it when the time is up. Much simpler than asyncio.timeout, at a third of the cost."""

    __slots__ = ("_task", "_timer", "passed")

    def __init__(self, seconds: float) -> None:
        self.passed = False
        self._task = asyncio.current_task()
        self._timer = asyncio.get_running_loop().call_later(seconds, self._expire)

    def cancel(self) -> None:
        """Cancel the timer."""
        self._timer.cancel()

    def _expire(self) -> None:
        assert self._task is not None
        self.passed = True
        self._task.cancel()
