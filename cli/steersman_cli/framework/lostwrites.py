"""Finds a write whose reply was lost.

The transport or a forwarding member repeats such a write, and the second reply says only that nothing has changed, or
that the object is gone. The object's history still has the first attempt, on whichever member answers now.
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from datetime import timedelta
from typing import Any, Final

from google.protobuf.message import Message

from steersman.clock import parse_time
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb

Call = Callable[[str, Message], Awaitable[Any]]  # a method of the service Objects, and its request

MARGIN_S: Final = 1.0  # for the members' clocks. With more, the user's previous command could be taken for this one
_WHO_AM_I: Final = b'{"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}'


async def lost_write(
    call: Call, request: Message, answer: Any, elapsed_s: Callable[[], float]
) -> pb.HistoryEntry | None:
    """Return what an earlier attempt of a request has written, or None if nothing is found.

    `answer` is the reply to the last attempt, or None after an error. `elapsed_s` counts from the first attempt.
    """
    if isinstance(request, pb.PatchRequest | pb.DeleteRequest):
        subject = pb.HistoryRequest(type=request.type, namespace=request.namespace, name=request.name)
    elif isinstance(answer, pb.WriteResponse):
        stored = answer.object
        kind = pb.Type(api_version=stored.api_version, kind=stored.kind)
        subject = pb.HistoryRequest(type=kind, namespace=stored.namespace, name=stored.name)
    else:
        return None
    try:
        now = parse_time((await call("Moment", pb.MomentRequest())).time)
        since = now - timedelta(seconds=elapsed_s() + MARGIN_S)
        review = await call("Create", pb.CreateRequest(object=pb.Object(json=_WHO_AM_I)))
        history = await call("History", subject)
    except ApiError:
        return None
    actor = f"user:{json.loads(review.object.json)['status']['userInfo']['username']}"
    own = [entry for entry in history.entries if entry.cause.actor == actor and parse_time(entry.time) >= since]
    return max(own, key=lambda entry: entry.revision, default=None)
