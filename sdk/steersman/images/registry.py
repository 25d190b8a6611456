"""A client of the cluster's own image registry: the distribution protocol on any member's HTTPS port.

with Registry.of(config.load()) as registry:
    registry.put_blob(digest, size, file)
"""

from __future__ import annotations

import http.client
import json
import ssl
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from typing import Any, Final, NamedTuple
from urllib.parse import quote, urlsplit

from steersman.config import ClusterConfig, ConfigError
from steersman.errors import ApiError
from steersman.images.reference import Reference
from steersman.kubeconfig import server_of

MANIFESTS: Final = (
    "application/vnd.oci.image.index.v1+json",
    "application/vnd.docker.distribution.manifest.list.v2+json",
    "application/vnd.oci.image.manifest.v1+json",
    "application/vnd.docker.distribution.manifest.v2+json",
)
SILENT_S: Final = 60.0  # no answer for so long: a push waits until the members have copied the image


class Held(NamedTuple):
    """An image that the registry has."""

    name: str
    tag: str
    digest: str
    size: int
    platforms: tuple[str, ...]
    pushed: str
    by: str


class Registry:
    """One connection; reopened when it is lost between two calls."""

    def __init__(self, server: str, tls: ssl.SSLContext) -> None:
        parts = urlsplit(server)
        self.host, self.port = parts.hostname or "", parts.port or 443
        self._connection = http.client.HTTPSConnection(self.host, self.port, timeout=SILENT_S, context=tls)

    @classmethod
    def of(cls, cluster: ClusterConfig) -> Registry:
        """The registry of a cluster. Raises ConfigError."""
        try:
            tls = ssl.create_default_context(cafile=str(cluster.ca))
            tls.load_cert_chain(str(cluster.certificate), str(cluster.key))
        except OSError as error:
            raise ConfigError(f"the certificates of cluster {cluster.name} cannot be used: {error}") from None
        return cls(server_of(cluster), tls)

    def __enter__(self) -> Registry:
        return self

    def __exit__(self, *_error: object) -> None:
        self._connection.close()

    # --- reading ---

    def list(self) -> list[Held]:
        """All images."""
        _, _, data = self._ask("GET", "/v2/_images")
        return [
            Held(
                one["name"],
                one["tag"],
                one["digest"],
                one["size"],
                tuple(one["platforms"]),
                one["pushed"],
                one["by"],
            )
            for one in json.loads(data)
        ]

    def manifest(self, image: Reference, target: str = "") -> tuple[str, str, bytes]:
        """Media type, digest and bytes of a manifest. Raises ApiError NotFound."""
        path = f"/v2/{image.repository}/manifests/{target or image.target}"
        _, headers, data = self._ask("GET", path, headers={"Accept": ", ".join(MANIFESTS)})
        return headers["content-type"], headers["docker-content-digest"], data

    @contextmanager
    def blob(self, image: Reference, digest: str) -> Iterator[http.client.HTTPResponse]:
        """A layer or configuration, to be read. Raises ApiError."""
        response = self._send("GET", f"/v2/{image.repository}/blobs/{digest}", None, {})
        if response.status >= 400:
            raise _refusal(response.status, response.read())
        try:
            yield response
        finally:
            response.read()

    # --- writing ---

    def has_blob(self, image: Reference, digest: str) -> bool:
        """Whether some content is there already."""
        status, _, _ = self._ask("HEAD", f"/v2/{image.repository}/blobs/{digest}", ok=(404,))
        return status != 404

    def put_blob(self, image: Reference, digest: str, size: int, content: Iterable[bytes]) -> None:
        """Add a layer or configuration. Raises ApiError: before anything is sent, if there is no room for it."""
        _, begun, _ = self._ask("POST", f"/v2/{image.repository}/blobs/uploads/?size={size}")
        headers = {"Content-Type": "application/octet-stream", "Content-Length": str(size)}
        self._ask("PUT", f"{begun['location']}?digest={quote(digest)}", content, headers)

    def put_manifest(self, image: Reference, media_type: str, data: bytes, target: str = "") -> None:
        """Add a manifest; under a tag, its image has that name from then on. Raises ApiError."""
        path = f"/v2/{image.repository}/manifests/{target or image.target}"
        self._ask("PUT", path, data, {"Content-Type": media_type})

    def remove(self, image: Reference) -> None:
        """Forget a name. Raises ApiError NotFound."""
        self._ask("DELETE", f"/v2/{image.repository}/manifests/{image.target}")

    def _ask(
        self,
        method: str,
        path: str,
        body: Any = None,
        headers: Mapping[str, str] | None = None,
        ok: tuple[int, ...] = (),
    ) -> tuple[int, dict[str, str], bytes]:
        response = self._send(method, path, body, headers or {})
        data = response.read()
        if response.status >= 400 and response.status not in ok:
            raise _refusal(response.status, data)
        return response.status, {name.lower(): value for name, value in response.getheaders()}, data

    def _send(self, method: str, path: str, body: Any, headers: Mapping[str, str]) -> http.client.HTTPResponse:
        try:
            self._connection.request(method, path, body, dict(headers))
            return self._connection.getresponse()
        except (http.client.HTTPException, OSError) as error:
            self._connection.close()  # the next request reconnects
            why = str(error) or type(error).__name__
            raise ApiError("ServiceUnavailable", f"{self.host}:{self.port} does not answer: {why}") from None


def _refusal(status: int, data: bytes) -> ApiError:
    """What the registry says."""
    try:
        message = "; ".join(error["message"] for error in json.loads(data)["errors"])
    except (ValueError, KeyError, TypeError):
        message = data.decode(errors="replace").strip()[:300] or f"HTTP {status}"
    reason = {401: "Unauthorized", 403: "Forbidden", 404: "NotFound", 413: "RequestEntityTooLarge"}.get(
        status, "ServiceUnavailable" if status >= 500 else "BadRequest"
    )
    return ApiError(reason, message)
