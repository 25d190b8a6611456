"""Groups the writes of one kubectl command into one change, as `steer` does for its commands.

kubectl names its session in a header of each request (KEP-859). The first write of a session identifies the change, and
later writes record it as their cause. A session uses one connection, so only the member at its other end needs this
state.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Mapping
from typing import Final

from steersman.v1 import objects_pb2 as pb
from steersman_control.api.heads import head_of
from steersman_control.ca.identity import Caller

HEADER: Final = "Kubectl-Session"
SESSION_CACHE_SIZE: Final = 1_000  # the number of sessions to remember; a command takes only seconds
DONE: Final = (
    pb.WriteResponse.CREATED,
    pb.WriteResponse.CHANGED,
    pb.WriteResponse.DELETED,
    pb.WriteResponse.DELETING,
)


class KubectlSessions:
    """The first write of each session."""

    def __init__(self) -> None:
        self._first: OrderedDict[tuple[str, str], int] = OrderedDict()

    def joined(self, headers: Mapping[str, str], caller: Caller, options: pb.WriteOptions) -> pb.WriteOptions:
        """Return a write's options, with its session's first write as the cause."""
        session = headers.get(HEADER)
        first = self._first.get((caller.user, session)) if session else None
        if first is None:
            return options
        joined = pb.WriteOptions()
        joined.CopyFrom(options)  # the options passed in may be shared
        joined.cause.revision = first
        return joined

    def note(self, headers: Mapping[str, str], caller: Caller, response: pb.WriteResponse, *, dry_run: bool) -> None:
        """Remember the first write of a session."""
        session = headers.get(HEADER)
        if not session or dry_run or response.outcome not in DONE or (caller.user, session) in self._first:
            return
        if len(self._first) >= SESSION_CACHE_SIZE:
            self._first.popitem(last=False)
        # A creation returns only the document, which contains the revision.
        revision = response.object.revision or int(head_of(response.object.json).metadata.resource_version)
        self._first[caller.user, session] = revision
