"""The agent's side of the leader's image tracker: offers this node's content, and asks which node has other content."""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import Callable, Collection
from itertools import count
from typing import Final

from steersman.clock import Clock
from steersman.v1 import node_pb2

log = logging.getLogger(__name__)

ANSWER_S: Final = 2.0
SILENT_S: Final = 60.0  # after an unanswered query, pulls do not ask for this long
OFFER_PERIOD_S: Final = 600.0  # a session at a follower outlives its leader, and the new leader knows no offers


class TrackerClient:
    """Talks to the tracker over the session."""

    def __init__(self, send: Callable[[node_pb2.AgentMessage], bool], clock: Clock) -> None:
        self._keys: Callable[[], set[int]] = set
        self._send = send
        self._port = 0
        self._clock = clock
        self._listed: set[int] | None = None  # the keys for which the tracker lists this node, if that is certain
        self._ids = count(1)
        self._answers: dict[int, asyncio.Future[node_pb2.ImageSource]] = {}
        self._repeat_at = self._silent_until = -math.inf

    def serve_at(self, port: int, keys: Callable[[], set[int]]) -> None:
        """Begin to offer the content that `keys` names, because other nodes can now download it from this port."""
        self._keys = keys
        self._port = port
        self.offer()

    def offer(self) -> None:
        """Send this node's offer, if it has changed."""
        if self._port and (keys := self._keys()) != self._listed:
            self._listed = keys
            self._send(node_pb2.AgentMessage(image_offer=node_pb2.ImageOffer(port=self._port, keys=keys)))

    def session_began(self) -> None:
        """Start again with a tracker that knows nothing about this node."""
        self._repeat_at = self._silent_until = -math.inf

    def heartbeat_acked(self) -> None:
        """Repeat the offer if that is due."""
        if (now := self._clock.monotonic()) >= self._repeat_at:
            self._listed, self._repeat_at = None, now + OFFER_PERIOD_S
            self.offer()

    async def find(self, key: int, avoid: Collection[str]) -> node_pb2.ImageSource | None:
        """Return a node that has the content or is downloading it. None means that this node should download it."""
        query = node_pb2.ImageQuery(id=next(self._ids), key=key, avoid=avoid, port=self._port)
        if self._clock.monotonic() < self._silent_until or not self._send(node_pb2.AgentMessage(image_query=query)):
            return None
        self._listed = None  # the query may add this key
        answer = self._answers[query.id] = asyncio.get_running_loop().create_future()
        try:
            async with asyncio.timeout(ANSWER_S):
                source = await answer
        except TimeoutError:
            log.warning("the leader did not say which nodes have an image: using registries for %.0f s", SILENT_S)
            self._silent_until = self._clock.monotonic() + SILENT_S
            return None
        finally:
            del self._answers[query.id]
        return source if source.node else None

    def answered(self, source: node_pb2.ImageSource) -> None:
        """Take the leader's answer to a query."""
        if (answer := self._answers.get(source.id)) is not None and not answer.done():
            answer.set_result(source)
