"""Reads one image, and falls back through its registry's endpoints and credentials.

Endpoints are tried in order. At each endpoint, every set of credentials is tried, and then anonymous access. A failed
combination is not retried for the same image. If all fail, the reported error is from the last endpoint (the registry
itself) with the first credentials.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Generator, Iterator, Sequence
from typing import TypeVar

from steersman_common.images.client import BACKOFF_S, SHORT_TIMEOUTS, Client, Pauses
from steersman_common.images.errors import RegistryError
from steersman_common.images.hosts import Hosts
from steersman_common.images.logins import Credentials
from steersman_common.images.manifests import Manifest
from steersman_common.images.reference import Reference
from steersman_common.images.transport import Endpoint

log = logging.getLogger("steersman.images")
T = TypeVar("T")

MIRROR_RETRIES = 1  # retries for an endpoint that has a fallback


class RemoteImage:
    """An image in a repository that several clients can read. Calls block, and raise RegistryError.

    Args:
        resolvers: the clients that are trusted to say what a tag stands for. The default is all of them.

    Attributes:
        login: the credentials with which `resolve` succeeded; None for an anonymous request.
    """

    def __init__(self, repository: str, clients: Sequence[Client], resolvers: Sequence[Client] | None = None) -> None:
        self.login: Credentials | None = None
        self._repository = repository
        self._clients = clients
        self._resolvers = clients if resolvers is None else resolvers
        self._failed: set[Client] = set()
        self._manifests: dict[str, Manifest] = {}
        self._targets: dict[str, str] = {}  # digest -> the tag or digest that resolved to it

    @classmethod
    def of(
        cls,
        reference: Reference,
        hosts: Hosts,
        credentials: Sequence[Credentials] = (),
        *,
        impatient: bool = False,
        pauses: Pauses | None = None,
    ) -> RemoteImage:
        """Open the image that a reference names. With `impatient`, give up quickly if its registry is unreachable."""
        readable = hosts.endpoints(reference.domain, "pull")
        resolving = readable if reference.digest else hosts.endpoints(reference.domain, "resolve")
        endpoints = {endpoint.url: endpoint for endpoint in (*readable, *resolving)}
        clients = [
            Client(
                endpoint,
                login,
                first_contact=SHORT_TIMEOUTS if impatient else None,
                retries=len(BACKOFF_S) if endpoint.url == resolving[-1].url else MIRROR_RETRIES,
                pauses=pauses,
            )
            for endpoint in endpoints.values()
            for login in dict.fromkeys((*credentials, None))
        ]
        urls = [endpoint.url for endpoint in resolving]
        return cls(
            reference.path, clients, [client for url in urls for client in clients if client.endpoint.url == url]
        )

    def close(self) -> None:
        """Close all connections. Calls in other threads fail."""
        for client in self._clients:
            client.close()

    def __enter__(self) -> RemoteImage:
        return self

    def __exit__(self, *_error: object) -> None:
        self.close()

    @property
    def closed(self) -> bool:
        return self._clients[0].closed.is_set()

    def resolve(self, target: str) -> str:
        """The digest of the image's top manifest; see Client.resolve."""
        answer, self.login = self._try_clients(
            self._resolvers, lambda client: (client.resolve(self._repository, target), client.credentials)
        )
        if isinstance(answer, str):
            self._targets[answer] = target
            return answer
        self._manifests[answer.digest] = answer
        return answer.digest

    @property
    def endpoints(self) -> list[Endpoint]:
        """The endpoints that content may come from."""
        return list({client.endpoint.url: client.endpoint for client in self._clients}.values())

    def manifest(self, digest: str) -> Manifest:
        """A manifest by its digest."""
        if digest not in self._manifests:
            self._manifests[digest] = self._try_clients(self._clients, lambda client: self._fetch(client, digest))
        return self._manifests[digest]

    def _fetch(self, client: Client, digest: str) -> Manifest:
        try:
            return client.manifest(self._repository, digest)
        except RegistryError as error:
            tag = self._targets.get(digest, digest)
            if error.status != 404 or tag == digest:
                raise
        # Registries that build images on demand serve a manifest only by its tag.
        return Manifest.read(client.manifest(self._repository, tag).data, digest=digest)

    def blob(self, digest: str, size: int, offset: int = 0) -> Generator[bytes, None, None]:
        """The bytes of a blob from `offset` on. The receiver verifies the digest."""
        failures: list[tuple[Client, RegistryError]] = []
        for client in self._candidates(self._clients, failures):
            try:
                for chunk in client.blob(self._repository, digest, size, offset):
                    offset += len(chunk)
                    yield chunk
            except RegistryError as error:
                failures.append((client, error))
            else:
                self._record_failures(failures, client)
                return
        raise _error_to_report(failures)

    def _try_clients(self, clients: Sequence[Client], call: Callable[[Client], T]) -> T:
        failures: list[tuple[Client, RegistryError]] = []
        for client in self._candidates(clients, failures):
            try:
                result = call(client)
            except RegistryError as error:
                failures.append((client, error))
            else:
                self._record_failures(failures, client)
                return result
        raise _error_to_report(failures)

    def _candidates(self, clients: Sequence[Client], failures: list[tuple[Client, RegistryError]]) -> Iterator[Client]:
        """Yield the clients to try. The caller appends to `failures` while it iterates.

        An endpoint that has failed is tried with other credentials only if it denied access.
        """
        for client in [client for client in clients if client not in self._failed] or clients:
            if not any(other.endpoint is client.endpoint and not error.denied for other, error in failures):
                yield client

    def _record_failures(self, failures: Sequence[tuple[Client, RegistryError]], working: Client) -> None:
        """Remember what failed before `working` succeeded."""
        for client, error in failures:
            if client.endpoint is working.endpoint:
                self._failed.add(client)
            elif client not in self._failed:
                self._failed.update(other for other in self._clients if other.endpoint is client.endpoint)
                log.warning(
                    "reading %s from %s, because %s failed: %s", self._repository, working.origin, client.origin, error
                )


def _error_to_report(failures: Sequence[tuple[Client, RegistryError]]) -> RegistryError:
    """Return the last endpoint's first error, and log the errors of the other endpoints."""
    last = failures[-1][0].endpoint
    for client, error in failures:
        if client.endpoint is not last:
            log.warning("%s failed: %s", client.origin, error)
    return next(error for client, error in failures if client.endpoint is last)
