"""A client for the cluster's built-in image registry, which every member serves on its HTTPS port.

with ClusterRegistry.of(config.load()) as registry:
    for image in registry.list():
        print(image.name, image.tag)
"""

from __future__ import annotations

import io
import json
import ssl
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final, NamedTuple

from steersman import _https
from steersman.config import ClusterConfig
from steersman.config import ConfigError as ConfigError  # noqa: PLC0414 - released programs import it from here
from steersman.errors import ApiError
from steersman.images import _client, _errors, _manifests, _refusals, _transport
from steersman.images.reference import Reference
from steersman.kubeconfig import server_of

MANIFESTS: Final = (*_manifests.INDEX_TYPES, *_manifests.IMAGE_TYPES)
READ_TIMEOUT_S: Final = 60.0  # long, because a push waits until the members have copied the image
_MAX_LIST_BYTES: Final = 256 << 20
_REASONS: Final = {401: "Unauthorized", 403: "Forbidden", 404: "NotFound", 413: "RequestEntityTooLarge"}


class StoredImage(NamedTuple):
    """An image in the cluster's registry."""

    name: str
    tag: str
    digest: str
    size: int
    platforms: tuple[str, ...]
    pushed: str
    by: str
    missing: bool = False  # no member has its contents


class ClusterRegistry:
    """A client for the cluster's built-in image registry. Every failure raises ApiError."""

    def __init__(
        self, server: str, tls: ssl.SSLContext, headers: Mapping[str, str] | None = None, server_name: str = ""
    ) -> None:
        endpoint = _transport.Endpoint(
            f"{server.rstrip('/')}/v2", tls=lambda: tls, direct=True, headers=headers or {}, server_name=server_name
        )
        self._client = _client.Client(endpoint, timeouts=_transport.Timeouts(read_s=READ_TIMEOUT_S), retries=0)
        self.host, self.port = self._client.origin.host, self._client.origin.port

    @classmethod
    def of(cls, cluster: ClusterConfig) -> ClusterRegistry:
        """The registry of a cluster. Raises ConfigError."""
        impersonation = dict(cluster.login.impersonation) if cluster.login else {}
        server_name = cluster.login.server_name if cluster.login else ""
        headers = _https.token_header(cluster) | impersonation
        return cls(server_of(cluster), _https.tls_context(cluster), headers, server_name)

    def __enter__(self) -> ClusterRegistry:
        return self

    def __exit__(self, *_error: object) -> None:
        self._client.close()

    # --- reading ---

    def list(self) -> list[StoredImage]:
        """List all images."""
        with _as_api_error(), self._client.request("GET", "", "_images") as response:
            images = json.loads(response.read(_MAX_LIST_BYTES))
        return [
            StoredImage(
                image["name"],
                image["tag"],
                image["digest"],
                image["size"],
                tuple(image["platforms"]),
                image["pushed"],
                image["by"],
                image.get("missing", False),
            )
            for image in images
        ]

    def manifest(self, image: Reference, target: str = "") -> tuple[str, str, bytes]:
        """Media type, digest and bytes of a manifest. Raises ApiError NotFound."""
        with _as_api_error():
            manifest = self._client.manifest(image.repository, target or image.target)
        return manifest.media_type, manifest.digest, manifest.data

    @contextmanager
    def blob(self, image: Reference, digest: str) -> Iterator[io.BufferedReader]:
        """A layer or configuration, to be read. Raises ApiError."""
        with _as_api_error():
            response = self._client.request("GET", image.repository, f"blobs/{digest}")
        with response:
            yield io.BufferedReader(_Body(response.chunks()))

    # --- writing ---

    def has_blob(self, image: Reference, digest: str) -> bool:
        """Whether the registry has a blob."""
        with _as_api_error():
            return self._client.has_blob(image.repository, digest)

    def put_blob(self, image: Reference, digest: str, size: int, content: Iterable[bytes]) -> None:
        """Upload a layer or configuration. Raises ApiError, before sending anything if there is not enough space."""
        with _as_api_error():
            self._client.put_blob(image.repository, digest, size, lambda: content, query=f"?size={size}")

    def put_manifest(self, image: Reference, media_type: str, data: bytes, target: str = "") -> None:
        """Add a manifest; under a tag, its image has that name from then on. Raises ApiError."""
        with _as_api_error():
            self._client.put_manifest(image.repository, target or image.target, media_type, data)

    def remove(self, image: Reference) -> None:
        """Remove a tag. Raises ApiError `NotFound`."""
        with _as_api_error():
            _refusals.drain(self._client.request("DELETE", image.repository, f"manifests/{image.target}"))


class _Body(io.RawIOBase):
    """A response's body as a file."""

    def __init__(self, chunks: Iterator[bytes]) -> None:
        self._chunks = filter(None, chunks)
        self._unread = memoryview(b"")

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        with _as_api_error():
            self._unread = self._unread or memoryview(next(self._chunks, b""))
        count = min(len(buffer), len(self._unread))
        buffer[:count], self._unread = self._unread[:count], self._unread[count:]
        return count


@contextmanager
def _as_api_error() -> Iterator[None]:
    try:
        yield
    except _errors.RegistryError as error:
        reason = _REASONS.get(error.status, "BadRequest" if 400 <= error.status < 500 else "ServiceUnavailable")
        raise ApiError(reason, error.reason or str(error)) from None
