"""Passes an attaching client to a container that waits for one (`firstclient`)."""

from __future__ import annotations

import asyncio

from steersman_node.runtime.interface import Attachment, FirstClient


class Arrivals:
    """The containers of this node that wait for a client."""

    def __init__(self) -> None:
        self.waiting: dict[tuple[str, str], asyncio.Future[FirstClient]] = {}  # by pod UID and container name

    def is_awaited(self, pod_uid: str, container: str) -> bool:
        arrival = self.waiting.get((pod_uid, container))
        return arrival is not None and not arrival.done()

    async def attach(self, pod_uid: str, container: str, *, stdin: bool) -> Attachment:
        """Start a container for which `is_awaited` holds, and return its streams. Raises RuntimeFailure."""
        attachment: asyncio.Future[Attachment] = asyncio.get_running_loop().create_future()
        self.waiting[pod_uid, container].set_result(FirstClient(stdin, attachment))
        try:
            return await attachment
        except asyncio.CancelledError:
            if not attachment.cancelled() and attachment.exception() is None:  # both happened at the same moment
                await attachment.result().close()
            raise
