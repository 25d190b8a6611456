"""Records the outcome of a gRPC call in the audit log, as that of the equivalent REST request.

A batch has one entry for each write in it, all with the same audit ID.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_control.api.audit.messages import simulated_reads
from steersman_control.api.audit.trail import Entry, begin_part
from steersman_control.ca.identity import Caller
from steersman_control.registry import Registry

SIMULATED_METHOD: Final = "steersman.io/simulated-method"  # annotation of a read inside a simulation


def complete(entries: Mapping[int, Entry], method: str, request: Any, response: Any) -> None:
    """Complete the entries of a unary call. Their keys are the positions of their operations in the call."""
    if isinstance(response, pb.BatchResponse) and any(write.WhichOneof("write") for write in request.writes):
        pairs = zip(request.writes, response.results, strict=True)
        results = [result for write, result in pairs if write.WhichOneof("write")]
        for position, entry in entries.items():
            result = results[position]
            if result.HasField("error"):
                entry.fail(ApiError.from_proto(result.error))
            else:
                entry.complete(_status_code(entry, result.response), result.response.object.json)
        return
    for position, entry in entries.items():
        if method == "Bind" and request.placements and response.refused[position]:
            entry.fail(ApiError("Conflict", response.refused[position]))
        else:
            entry.complete(_status_code(entry, response), _response_body(entry, method, response))


def note_simulated(method: str, data: bytes, caller: Caller, registry: Registry, error: ApiError | None) -> None:
    """Log the objects that a call inside the current simulation read."""
    for attributes in simulated_reads(method, data, caller, registry):
        if (entry := begin_part(attributes)) is not None:
            entry.annotations[SIMULATED_METHOD] = method
            entry.finish(error)


def _status_code(entry: Entry, response: Any) -> int:
    if entry.attributes.verb == "create":
        return 201
    return 201 if getattr(response, "outcome", None) == pb.WriteResponse.CREATED else 200


def _response_body(entry: Entry, method: str, response: Any) -> bytes:
    if not entry.wants_response and method != "Create":  # which may generate the name
        return b""
    if method == "List":
        # A Table response has no items.
        return b'{"kind":"List","apiVersion":"v1","items":%b}' % (response.items or b"[]")
    return bytes(response.object.json) if hasattr(response, "object") else b""
