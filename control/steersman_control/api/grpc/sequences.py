"""Serves `Objects.Sequence`: writes in order, without a round trip to the client between them.

Each write passes the chain of guards as a call of its own. So it is authorized, admitted, queued, audited and counted
exactly as if the client had sent it alone.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable
from contextlib import aclosing, suppress
from typing import Any, Final

from steersman.clock import Clock
from steersman.errors import ApiError, bad_request
from steersman.v1 import objects_pb2 as pb
from steersman_control.api.messages import BATCH_LIMIT
from steersman_control.registry.custom.definitions import DEFINITIONS
from steersman_control.store.interface import Store, StoreError
from steersman_control.transport.rpc import shortened
from steersman_control.watchdog.timeslice import TimeSlice

# No write starts after this time. The client can then show progress, and an interrupted command stops soon.
TURN_S: Final = 0.25
TURN_SHARE: Final = 0.1  # of a short timeout, so that the last write has nearly as much time as a call of its own
DEFINITION_WAIT_S: Final = 5.0
RESPONSE_BYTES: Final = 4 << 20  # no write starts once the results are this large
_NOT_ATTEMPTED: Final = ("ServiceUnavailable", "Unauthorized")  # the client needs another member, or a new token

Call = Callable[[str, Any], Awaitable[pb.WriteResponse]]  # a method's name and its request. Raises ApiError


async def run(
    request: pb.SequenceRequest, call: Call, clock: Clock, timeout_s: float = math.inf
) -> pb.SequenceResponse:
    """Carry out the first writes of a request, and at least one. Raises ApiError if none was carried out."""
    if len(request.writes) > BATCH_LIMIT:
        raise bad_request(f"a sequence may contain at most {BATCH_LIMIT} writes, not {len(request.writes)}")
    if not all(write.WhichOneof("write") for write in request.writes):
        raise bad_request("each write of a sequence must set one of create, update, patch, delete and apply")
    response = pb.SequenceResponse()
    deadline = clock.monotonic() + min(TURN_S, timeout_s * TURN_SHARE)
    time_slice = TimeSlice(clock)
    size = 0
    for write in request.writes:
        await time_slice.yield_if_due()  # a write that is refused or changes nothing may never wait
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


async def wait_for_new_kind(store: Store, response: pb.WriteResponse, timeout_s: float) -> None:
    """If a write has stored a new CustomResourceDefinition, wait until its controller has decided about it.

    The next write may be an object of that kind, and no round trip gives the controller time.
    """
    created = response.object
    is_definition = (created.api_version, created.kind) == (DEFINITIONS.api_version, DEFINITIONS.kind)
    if response.outcome != pb.WriteResponse.CREATED or not is_definition:
        return
    key = DEFINITIONS.key("", created.name)
    with suppress(TimeoutError, StoreError):  # the definition is stored, so its write has succeeded
        async with (
            asyncio.timeout(min(DEFINITION_WAIT_S, timeout_s / 2)),
            aclosing(store.watch(key, created.revision)) as changes,
        ):
            async for batch in changes:
                if any(event.key == key for event in batch.events):
                    return


def _opens_change(options: pb.WriteOptions, response: pb.WriteResponse) -> bool:
    """Whether a write may have stored something without a cause. The client names it as the cause of the others."""
    if options.dry_run or options.cause.revision:
        return False
    return response.outcome != pb.WriteResponse.UNCHANGED or response.repeated
