"""Downloads an image's manifests and blobs from other nodes, before the registry is asked. See ADR 040.

Other nodes never fail a pull: whatever they do not deliver comes from the registry. They do not authorize anything
either. The caller must first resolve the image at the registry, and must verify what it receives.

A node that stalls, or sends less than 200 kB/s, is given up for the registry.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
import ssl
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field
from functools import partial
from typing import Final, Protocol

from steersman.clock import Clock
from steersman.v1.node_pb2 import ImageSource
from steersman_common.images.errors import RegistryError
from steersman_common.images.manifests import MAX_MANIFEST_BYTES
from steersman_common.images.transport import Endpoint, Response, Timeouts, Transport
from steersman_node.runtime import metrics
from steersman_node.runtime.images.access import EVERYONE
from steersman_node.runtime.images.imagecache import STALL_S, Download

log = logging.getLogger("node.runtime.images.pull")

PATH: Final = "images"  # in the kubelet API
NOT_YET: Final = 202  # the body of such a response changes whenever the node has made progress
CANNOT_SERVE: Final = (404, 429, 503)  # the node lacks the content, is busy, or cannot check who is asking
TIMEOUTS: Final = Timeouts(connect_s=2.0, read_s=15.0)
FIRST_POLL_S, MAX_POLL_S = 0.05, 1.0
MIN_BYTES_PER_S: Final = 200_000  # for another node's download, and for its upload to this node
WAIT_GRACE_S, UPLOAD_GRACE_S = 60.0, 10.0  # in addition to the time that this rate allows
PEERS_PER_DOWNLOAD: Final = 3
AVOID_S: Final = 300.0  # how long a node that has failed is not asked again
MAX_AVOIDED: Final = 2  # this many failures suggest a firewall, so no node is asked


class _TooSlowError(Exception):
    """Another node works, but too slowly. That is no fault of the node: it may be sending to many others."""


class Tracker(Protocol):
    """The leader's record of which node has what. Implemented by `steersman_node.controlplane.imagetracker`."""

    def offer(self) -> None: ...
    async def find(self, key: int, avoid: Collection[str]) -> ImageSource | None: ...


def content_key(repository: str, digest: str, audience: str = EVERYONE) -> int:
    """Name a manifest or blob of a repository.

    A registry grants access by repository. With the digest alone, anyone could write it into a manifest of their own,
    and so get a layer that another node has pulled with its credentials. Nodes serve content to any node that knows
    its key, so only the image's audience can compute the key.
    """
    secret = "" if audience == EVERYONE else audience
    return int.from_bytes(hashlib.sha256(f"{repository}@{digest}{secret}".encode()).digest()[:8])


class Peers:
    """The other nodes. Create it in the event loop, and call its methods in threads. `warn` records an event."""

    def __init__(
        self, tracker: Tracker, tls: Callable[[], ssl.SSLContext], warn: Callable[[str], None], clock: Clock
    ) -> None:
        self.tls = tls
        self.clock = clock
        self._tracker = tracker
        self._warn = warn
        self._loop = asyncio.get_running_loop()
        self._failed_at: dict[str, float] = {}

    def find(self, key: int, tried: Collection[str]) -> ImageSource | None:
        """Return the next node to ask."""
        if len(avoided := self._avoided()) >= MAX_AVOIDED:
            return None
        return asyncio.run_coroutine_threadsafe(self._tracker.find(key, [*avoided, *tried]), self._loop).result()

    def _avoided(self) -> list[str]:
        oldest = self.clock.monotonic() - AVOID_S
        return [node for node, failed_at in self._failed_at.copy().items() if failed_at > oldest]

    def failed(self, peer: ImageSource, problem: str) -> None:
        """Report a node's failure, and avoid that node for a while."""
        self._failed_at[peer.node] = self.clock.monotonic()
        message = f'Cannot get images from node "{peer.node}", so they come from elsewhere: {problem}'
        if len(self._avoided()) >= MAX_AVOIDED:
            message += f". Several nodes have failed, so only registries are used for up to {AVOID_S / 60:g} minutes"
        log.warning("%s", message)
        self._loop.call_soon_threadsafe(self._warn, message)


@dataclass(slots=True)
class Transfer:
    """A manifest or blob that a pull needs.

    Attributes:
        position: how many bytes have arrived.
        is_expected: other nodes may wait for it. This is false after a failure, and while this node waits for another
            node itself, so that two nodes cannot wait for each other.
        suppliers: the nodes whose bytes have not been verified yet.
        skips_peers: an attempt has delivered it wrongly.
        is_complete: it is verified, and is in `manifest` or else in containerd.
    """

    digest: str
    position: int = 0
    is_expected: bool = True
    suppliers: list[ImageSource] = field(default_factory=list)
    skips_peers: bool = False
    is_complete: bool = False
    manifest: bytes = b""


class SharedPull:
    """One pull that takes content from other nodes, and that they can take content from. `on_close` is called once."""

    def __init__(self, repository: str, audience: str, peers: Peers, on_close: Callable[[SharedPull], None]) -> None:
        self.transfers: dict[int, Transfer] = {}  # by key
        self.suppliers: set[str] = set()  # the nodes that have sent anything
        self._resumed: set[str] = set()  # digests whose first bytes an earlier pull got, perhaps from a faulty node
        self._slow: set[str] = set()  # nodes that this pull does not ask again
        self._key = partial(content_key, repository, audience=audience)
        self._peers = peers
        self._on_close = on_close
        self._transport = Transport(Endpoint("https://nodes", tls=peers.tls, direct=True), TIMEOUTS)

    def close(self) -> None:
        """End the pull. Downloads in other threads fail."""
        self._transport.close()
        self._on_close(self)

    def _transfer(self, digest: str) -> Transfer:
        return self.transfers.setdefault(self._key(digest), Transfer(digest))

    def start_at(self, digest: str, offset: int) -> None:
        """Record how much of a blob containerd or the image cache already has."""
        if offset:
            self._resumed.add(digest)

    def read(self, digest: str, size: int, registry: Download, offset: int) -> Iterator[bytes]:
        """Yield content from `offset` on, from other nodes or else from `registry`. Blocks. `size` is 0 for a manifest."""
        key, transfer = self._key(digest), self._transfer(digest)
        transfer.position, transfer.is_expected = offset, True
        self.start_at(digest, offset)
        deadline = self._peers.clock.monotonic() + WAIT_GRACE_S + size / MIN_BYTES_PER_S
        tried = list(self._slow)  # they count towards the limit, which bounds the time that slow nodes can cost
        while not transfer.skips_peers and len(tried) < PEERS_PER_DOWNLOAD and (peer := self._peers.find(key, tried)):
            tried.append(peer.node)
            transfer.is_expected = False
            try:
                if (response := self._request(peer, key, transfer.position, deadline)) is not None:
                    yield from self._receive(peer, response, transfer, size or MAX_MANIFEST_BYTES)
                    return
            except _TooSlowError:
                log.warning("using the registry for %s, because node %s is too slow", digest, peer.node)
                self._slow.add(peer.node)
                break
            except RegistryError as error:
                if self._transport.closed.is_set():
                    raise
                self._peers.failed(peer, str(error))
            finally:
                transfer.is_expected = True
        try:
            for chunk in registry(transfer.position):
                transfer.position += len(chunk)
                yield chunk
        except RegistryError:
            transfer.is_expected = False
            raise

    def _request(self, peer: ImageSource, key: int, offset: int, deadline: float) -> Response | None:
        """Wait until a node has the content, and return its response, or None if it will not have it.

        Raises:
            _TooSlowError: the node makes no progress, or the deadline has passed.
            RegistryError: the node cannot be reached, or refuses.
        """
        url = f"https://{peer.address}/{PATH}?key={key}&offset={offset}"
        progress, progress_at, pause_s = b"", self._peers.clock.monotonic(), FIRST_POLL_S
        while (response := self._transport.send("GET", url, {})).status != 200:
            with response:
                body = response.read(4096)
            if response.status in CANNOT_SERVE:
                return None
            if response.status != NOT_YET:
                raise RegistryError(f"HTTP {response.status}: {body.decode(errors='replace').strip()}")
            if body != progress:
                progress, progress_at = body, self._peers.clock.monotonic()
            if self._peers.clock.monotonic() > min(progress_at + STALL_S, deadline):
                raise _TooSlowError
            self._transport.closed.wait(pause_s)
            pause_s = min(2 * pause_s, MAX_POLL_S)
        return response

    def _receive(self, peer: ImageSource, response: Response, transfer: Transfer, limit: int) -> Iterator[bytes]:
        deadline = self._peers.clock.monotonic() + UPLOAD_GRACE_S

        def check_rate(size: int) -> None:
            nonlocal deadline
            now = self._peers.clock.monotonic()
            deadline = min(deadline + size / MIN_BYTES_PER_S, now + UPLOAD_GRACE_S)
            if now > deadline:
                raise _TooSlowError

        with response:
            for chunk in response.chunks(check_rate):
                if transfer.position + len(chunk) > limit:
                    raise RegistryError(f"it sent more than {limit} bytes for {transfer.digest}")
                transfer.position += len(chunk)
                if peer not in transfer.suppliers:
                    transfer.suppliers.append(peer)
                    self.suppliers.add(peer.node)
                metrics.PEER_BYTES.inc(len(chunk))
                paused_at = self._peers.clock.monotonic()
                if chunk:
                    yield chunk
                deadline += self._peers.clock.monotonic() - paused_at  # this node's own disk took that time

    def verified(self, digest: str, manifest: bytes = b"") -> None:
        """Let other nodes have a manifest, or a blob that is now in containerd."""
        transfer = self._transfer(digest)
        transfer.manifest, transfer.suppliers = manifest, []
        transfer.is_complete = True

    def distrust(self, digest: str) -> bool:
        """Record that content did not arrive intact. Return whether another attempt, without other nodes, could help."""
        transfer = self._transfer(digest)
        has_failed_at_registry, is_resumed = not transfer.is_expected, digest in self._resumed
        if has_failed_at_registry or self._transport.closed.is_set() or not (transfer.suppliers or is_resumed):
            return False
        if not is_resumed:
            for peer in transfer.suppliers:
                self._peers.failed(peer, f"its copy of {digest} is damaged")
        transfer.suppliers, transfer.skips_peers = [], True
        return True
