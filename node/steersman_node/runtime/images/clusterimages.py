"""Looks up images in the cluster's registry, which `steer image` fills and every control plane member serves.

This registry is asked first, so an image that was built here runs under its given name. A timeout does not mean "not
found": if no member responds, the node must not run an unrelated public image of the same name.
"""

from __future__ import annotations

import asyncio
import logging
import math
import ssl
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import lru_cache, partial
from weakref import WeakValueDictionary

from steersman.clock import Clock, Entropy
from steersman.types import EndpointSlice
from steersman_common.images.client import Client
from steersman_common.images.errors import Cause, RegistryError
from steersman_common.images.manifests import Manifest
from steersman_common.images.remote import RemoteImage
from steersman_common.images.transport import Endpoint
from steersman_common.wellknown import SERVICE_NAME_LABEL
from steersman_node.host.isolation import in_thread
from steersman_node.host.tls import load_key_pair
from steersman_node.runtime.images.reference import Reference
from steersman_node.runtime.images.sources import Source

log = logging.getLogger("node.runtime.images.pull")

NEXT_MEMBER_S = 0.5  # if a member does not respond in this time, the next member is asked too
FIND_S = 10.0  # the lookup timeout for a pull; an election takes a second or two
CHECK_S = 3.0  # the lookup timeout for an image that the node already has
SILENT_S = 30.0  # after a check times out, containers start without checks for this long
KEEP_S = 10.0  # how long an idle connection stays open; a handshake costs more than ten lookups
SHARE_S = 5.0  # how long an answer serves the pods that had arrived before its lookup
MAX_IDLE = 4  # idle connections; pods that start together look up two names for each image
SERVED_NAME = "kubernetes"  # the TLS server name, which every member's certificate contains


def member_addresses(slices: Iterable[EndpointSlice]) -> list[str]:
    """host:port of the members' HTTPS ports: the endpoints of the Service default/kubernetes."""
    return [
        f"[{address}]:{port.port}" if ":" in address else f"{address}:{port.port}"
        for endpoint_slice in slices
        if endpoint_slice.metadata.namespace == "default"
        and endpoint_slice.metadata.labels.get(SERVICE_NAME_LABEL) == "kubernetes"
        for port in endpoint_slice.ports
        for endpoint in endpoint_slice.endpoints
        for address in endpoint.addresses
    ]


@lru_cache(maxsize=1)
def client_tls(ca: bytes, certificate: bytes, key: bytes) -> ssl.SSLContext:
    """Return a TLS context for connections to members, with the node's client certificate."""
    context = ssl.create_default_context(cadata=ca.decode())
    load_key_pair(context, certificate, key)
    return context


@dataclass
class _Lookup:
    """The latest answer about a name, which concurrent callers share."""

    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    asked_at: float = -math.inf
    answer: Manifest | None = None


class ClusterImages:
    """Looks images up in the cluster's registry.

    Args:
        members: returns the current addresses of the control plane's members.
        tls: returns the TLS context. It is called for each lookup, because certificates are renewed.
    """

    def __init__(
        self, members: Callable[[], Sequence[str]], tls: Callable[[], ssl.SSLContext], clock: Clock, entropy: Entropy
    ) -> None:
        self._members = members
        self._tls = tls
        self._clock = clock
        self._entropy = entropy
        # By image name; an entry lives while a caller waits for it, and for SHARE_S after an answer.
        self._lookups: WeakValueDictionary[str, _Lookup] = WeakValueDictionary()
        self._silent_until: float | None = None
        self._idle: dict[Client, asyncio.TimerHandle] = {}  # the clients that responded, the latest last

    def close(self) -> None:
        """Close the connections that are kept for the next lookups."""
        for client in list(self._idle):
            self._close_idle(client)

    def _close_idle(self, client: Client) -> None:
        self._idle.pop(client).cancel()
        client.close()

    def _take_idle(self) -> Client | None:
        if not self._idle:
            return None
        client, expiry = self._idle.popitem()
        expiry.cancel()
        return client

    def _keep_idle(self, client: Client) -> None:
        if len(self._idle) == MAX_IDLE:
            self._close_idle(next(iter(self._idle)))
        self._idle[client] = asyncio.get_running_loop().call_later(KEEP_S, self._close_idle, client)

    async def find(self, reference: Reference, timeout_s: float | None = None) -> Source | None:
        """Return an image's source, or None if the cluster has no such image.

        Raises:
            RegistryError: no member gave a definite answer.
        """
        timeout_s = timeout_s or FIND_S
        clients: list[Client] = []
        errors: list[RegistryError] = []
        answer = None
        try:
            async with asyncio.timeout(timeout_s):
                clients = await self._clients()
                answer = await _first_answer(clients, reference, errors)
        except TimeoutError:
            pass
        finally:
            for client in clients:
                if answer is None or client is not answer[0]:
                    client.close()
        if answer is None:
            reason = errors[-1] if errors else f"no control plane member responded within {timeout_s:g}s"
            raise RegistryError(
                f"{Cause.CLUSTER.value}: {reason}", Cause.CLUSTER, status=errors[-1].status if errors else 0
            )
        self._silent_until = None
        member, top = answer
        self._keep_idle(member)
        if top is None:
            return None
        readers = [Client(client.endpoint) for client in sorted(clients, key=lambda client: client is not member)]
        return Source(RemoteImage(reference.repository, readers), top.digest, top=top)

    async def _clients(self) -> list[Client]:
        """Return a client for each member: an idle one first, the others in random order to spread the load."""
        while not (members := self._members()):  # a newly started agent receives the members' addresses shortly
            await asyncio.sleep(0.05)
        tls = self._tls()
        urls = [f"https://{member}/v2" for member in sorted(members, key=lambda _: self._entropy.jitter())]
        clients = []
        if (idle := self._take_idle()) is not None:
            if idle.endpoint.url in urls and idle.endpoint.tls() is tls:
                urls.remove(idle.endpoint.url)
                clients.append(idle)
            else:
                idle.close()
        return clients + [Client(Endpoint(url, tls=lambda: tls, server_name=SERVED_NAME, direct=True)) for url in urls]

    async def lacks(self, reference: Reference, since: float | None = None) -> bool:
        """Whether the cluster confirms that it has no such image. False if it does not respond."""
        return await self.newest(reference, since) is None and self._silent_until is None

    async def newest(self, reference: Reference, since: float | None = None) -> Manifest | None:
        """Return an image's current manifest, or None if the cluster lacks the image or does not respond.

        The answer is from a lookup that began at `since` or later, by default now. So pods that arrive together share one.
        """
        name = str(reference)
        since = self._clock.monotonic() if since is None else since
        lookup = self._lookups.setdefault(name, _Lookup())
        async with lookup.lock:
            now = self._clock.monotonic()
            if self._silent_until is not None and now < self._silent_until:
                return None
            if lookup.asked_at < since:
                try:
                    source = await self.find(reference, CHECK_S)
                except RegistryError as error:
                    log.warning("cannot check for a newer %s: %s", name, error)
                    # A 403 affects only one namespace, whose last pod on this node was just deleted.
                    if error.status != 403:
                        self._silent_until = self._clock.monotonic() + SILENT_S
                    return None
                lookup.asked_at, lookup.answer = now, source.top if source is not None else None
                asyncio.get_running_loop().call_later(SHARE_S, lambda: lookup)  # keeps the entry alive
        return lookup.answer


async def _first_answer(
    clients: Sequence[Client], reference: Reference, errors: list[RegistryError]
) -> tuple[Client, Manifest | None] | None:
    """Query the members with staggered requests, until one returns the manifest or a 404."""

    def ask(client: Client) -> tuple[Client, Manifest | None]:
        try:
            return client, client.manifest(reference.repository, reference.target)
        except RegistryError as error:
            if error.status == 404:
                return client, None
            raise

    unasked = list(clients)
    pending: set[asyncio.Task[tuple[Client, Manifest | None]]] = set()
    try:
        while unasked or pending:
            if unasked:
                pending.add(asyncio.create_task(in_thread(partial(ask, unasked.pop(0)))))
            timeout_s = NEXT_MEMBER_S if unasked else None
            done, _ = await asyncio.wait(pending, timeout=timeout_s, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                pending.remove(task)
                try:
                    return task.result()
                except RegistryError as error:
                    errors.append(error)
        return None
    finally:
        for task in pending:
            if not task.cancel():
                with suppress(RegistryError):
                    task.result()
