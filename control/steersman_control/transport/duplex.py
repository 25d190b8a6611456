"""A client's bidirectional stream to a pod, shared by gRPC and REST."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Final, Protocol

from steersman.errors import ApiError, Cause
from steersman.v1.streams_pb2 import StreamFrame

BROKEN: Final = "lost the stream to the node: the node's agent or its control plane member disconnected"


class Duplex(Protocol):
    """An open, authorised stream. The caller must close it, so that the agent releases its resources."""

    async def send(self, frame: StreamFrame) -> None:
        """Send a frame to the agent, with back-pressure. The frame is dropped if the agent has closed the stream."""
        ...

    async def receive(self) -> StreamFrame | None:
        """The next frame; `exit` or `refused` is the last one with content, and None marks the end. Raises ApiError."""
        ...

    async def close(self) -> None: ...


def refusal(refused: Any) -> ApiError:
    """Convert an agent's `refused` frame to an ApiError."""
    causes = [Cause(refused.cause, refused.message)] if refused.cause else []
    return ApiError(refused.reason or "InternalError", refused.message, code=refused.code, causes=causes)


OpenStream = Callable[[StreamFrame], Awaitable[Duplex]]  # opens a stream to a node's agent
