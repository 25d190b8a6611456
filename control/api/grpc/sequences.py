"""Serves `Objects.Sequence`: writes in order, without a round trip to the client between them.

Each write passes the chain of guards as a call of its own. So it is authorized, admitted, queued, audited and counted
exactly as if the client had sent it alone.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Final

from control.api.messages import BATCH_LIMIT
from control.transport.rpc import shortened
from steersman.clock import Clock
from steersman.errors import ApiError, bad_request
from steersman.v1 import objects_pb2 as pb

# No write starts after this time. The client can then show progress, and an interrupted command stops soon.
TURN_S: Final = 0.25
RESPONSE_BYTES: Final = 4 << 20  # no write starts once the results are this large
_NOT_ATTEMPTED: Final = ("ServiceUnavailable", "Unauthorized")  # the client needs another member, or a new token

Call = Callable[[str, Any], Awaitable[pb.WriteResponse]]  # a method's name and its request. Raises ApiError


async def run(request: pb.SequenceRequest, call: Call, clock: Clock) -> pb.SequenceResponse:
    """Carry out the first writes of a request, and at least one. Raises ApiError if none was carried out."""
    if len(request.writes) > BATCH_LIMIT:
        raise bad_request(f"a sequence may contain at most {BATCH_LIMIT} writes, not {len(request.writes)}")
    if not all(write.WhichOneof("write") for write in request.writes):
        raise bad_request("each write of a sequence must set one of create, update, patch, delete and apply")
    response = pb.SequenceResponse()
    deadline = clock.monotonic() + TURN_S
    size = 0
    for write in request.writes:
        operation = str(write.WhichOneof("write"))
        single = getattr(write, operation)
        try:
            result = response.results.add(response=await call(operation.capitalize(), single))
        except ApiError as error:
            if error.reason in _NOT_ATTEMPTED:
                if not response.results:
                    raise
                break
            result = response.results.add(error=shortened(error).to_proto())
            if request.stop_on_error:
                break
        else:
            if _opens_change(single.options, result.response):
                break
        size += result.ByteSize()
        if size >= RESPONSE_BYTES or clock.monotonic() >= deadline:
            break
    return response


def _opens_change(options: pb.WriteOptions, response: pb.WriteResponse) -> bool:
    """Whether a write may have stored something without a cause. The client names it as the cause of the others."""
    if options.dry_run or options.cause.revision:
        return False
    return response.outcome != pb.WriteResponse.UNCHANGED or response.repeated
