"""Logs the writes that a request performs on its caller's behalf, such as those of an undo."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_control.api.audit.messages import OBJECT_METHODS, attributes_of
from steersman_control.api.audit.trail import Entry, begin_part
from steersman_control.ca.identity import Caller
from steersman_control.registry import Registry


async def audited_batch(
    write: Callable[[pb.BatchRequest], Awaitable[pb.BatchResponse]],
    caller: Caller,
    registry: Registry,
    batch: pb.BatchRequest,
) -> pb.BatchResponse:
    """Carry out a batch, with one entry for each write under the current request's audit ID. Raises ApiError."""
    entries: dict[int, Entry] = {}  # by position in the batch; the policy may leave writes out
    for position, (attributes, body) in enumerate(attributes_of(OBJECT_METHODS["Batch"], batch, caller, registry)):
        if (entry := begin_part(attributes)) is not None:
            entry.request = body
            entries[position] = entry
    try:
        response = await write(batch)
    except BaseException as error:  # the writes may still have been committed
        for entry in entries.values():
            entry.fail(error)
        raise
    for position, entry in entries.items():
        result = response.results[position]
        if result.HasField("error"):
            entry.finish(ApiError.from_proto(result.error))
        else:
            entry.complete(201 if entry.attributes.verb == "create" else 200, result.response.object.json)
    return response
