"""Offers and serves this node's images to other nodes: those that it has, and the parts of pulls in progress.

The caller decides which images and pulls are shared, and checks that a request comes from a node.
"""

from __future__ import annotations

import logging
from collections.abc import AsyncGenerator, Iterable
from typing import Final
from urllib.parse import parse_qsl

import grpc
import grpc.aio

from steersman_common.transport.httpserver import NOT_FOUND, PLAIN, Response, Stream
from steersman_node.runtime.client import Containerd, ignoring
from steersman_node.runtime.containerd import content_pb2
from steersman_node.runtime.images import reference
from steersman_node.runtime.images.peers import NOT_YET, Peers, SharedPull, Tracker, content_key
from steersman_node.runtime.interface import Image

log = logging.getLogger("node.runtime.images.pull")

UPLOADS_AT_ONCE: Final = 32  # enough for ten nodes with three layers each; further nodes look elsewhere
PIECE_BYTES: Final = 512 << 10  # read one at a time, so that gRPC buffers nothing for a slow node
BINARY: Final = "application/octet-stream"


class Sharing:
    """What this node shares."""

    def __init__(self, client: Containerd, tracker: Tracker, peers: Peers) -> None:
        self._client = client
        self._tracker = tracker
        self._peers = peers
        self._held: dict[int, str] = {}  # digests by key
        self._pulls: set[SharedPull] = set()
        self._uploads = 0

    def hold(self, images: Iterable[Image]) -> None:
        """Offer these images, and no others."""
        self._held = {
            content_key(image.repo_digest.partition("@")[0], digest, image.audience): digest
            for image in images
            for digest in image.contents
        }
        self._tracker.offer()

    def begin_pull(self, name: reference.Reference, audience: str) -> SharedPull:
        """Start a pull, which the caller must close."""
        pull = SharedPull(name.repository, audience, self._peers, self._end_pull)
        self._pulls.add(pull)
        return pull

    def _end_pull(self, pull: SharedPull) -> None:
        self._pulls.discard(pull)
        self._tracker.offer()

    def content_keys(self) -> set[int]:
        """Return the keys of the content that this node has or is downloading."""
        pulling = (key for pull in self._pulls for key, each in pull.transfers.copy().items() if each.is_expected)
        return {*self._held, *pulling}

    async def serve(self, query: str) -> Response:
        """Respond to a request of `SharedPull`."""
        try:
            parameters = dict(parse_qsl(query))
            key, offset = int(parameters["key"]), int(parameters["offset"])
        except (KeyError, ValueError):
            return Response(400, PLAIN, b"the parameters key and offset must be numbers\n")
        transfers = [pull.transfers[key] for pull in self._pulls if key in pull.transfers]
        complete = next((transfer for transfer in transfers if transfer.is_complete), None)
        if complete is not None and complete.manifest:
            return Response(200, BINARY, complete.manifest[offset:])
        digest = complete.digest if complete is not None else self._held.get(key)
        if digest is not None and 0 <= offset <= (size := await self._size(digest)):
            if self._uploads >= UPLOADS_AT_ONCE:
                return Response(503, PLAIN, b"too many uploads\n")
            return Response(200, BINARY, b"", stream=Stream(size - offset, self._upload(digest, offset, size)))
        if positions := [each.position for each in transfers if each.is_expected and not each.is_complete]:
            return Response(NOT_YET, PLAIN, b"downloading, %d bytes received\n" % sum(positions))
        return NOT_FOUND

    async def _size(self, digest: str) -> int:
        """The size of content in containerd, or -1 if it is missing or containerd does not respond."""
        request = content_pb2.InfoRequest(digest=digest)
        call = self._client.content.Info(request, metadata=self._client.metadata, timeout=5)
        response = await ignoring(call, *grpc.StatusCode)
        return -1 if response is None else int(response.info.size)

    async def _upload(self, digest: str, offset: int, size: int) -> AsyncGenerator[bytes, None]:
        self._uploads += 1
        try:
            for start in range(offset, size, PIECE_BYTES):
                yield await self._client.read_content(digest, start, min(PIECE_BYTES, size - start))
        except grpc.aio.AioRpcError as error:  # the response is short, so the other node continues elsewhere
            log.warning("cannot send %s to another node: %s", digest, error.details())
        finally:
            self._uploads -= 1
