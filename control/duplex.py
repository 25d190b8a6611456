"""A client's bidirectional stream to a pod, shared by gRPC and REST."""

from __future__ import annotations

from typing import Any, Final, Protocol

from steersman.errors import ApiError
from steersman.v1.streams_pb2 import StreamFrame

BROKEN: Final = "lost the stream to the node: the node's agent or its control plane member disconnected"


class Duplex(Protocol):
    """A stream that was opened and authorised. Close it: the agent then releases what it set up for the stream."""

    async def send(self, frame: StreamFrame) -> None:
        """Give a frame to the agent, as soon as it takes it; thrown away when its side has ended."""
        ...

    async def receive(self) -> StreamFrame | None:
        """The next frame; `exit` or `refused` is the last one with content, and None marks the end. Raises ApiError."""
        ...

    async def close(self) -> None: ...


def refusal(refused: Any) -> ApiError:
    """The error that an agent refused with."""
    return ApiError(refused.reason or "InternalError", refused.message, code=refused.code)
