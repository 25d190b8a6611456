"""A client for the cluster's built-in image registry, which every member serves on its HTTPS port.

with ClusterRegistry.of(config.load()) as registry:
    for image in registry.list():
        print(image.name, image.tag)

A user who may push cluster-wide images works with those. Any other user works with the images of the configuration's
namespace, and reads a cluster-wide image if the namespace has none of that name.
"""

from __future__ import annotations

import io
import json
import ssl
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, Final, NamedTuple
from urllib.parse import quote

import msgspec

from steersman import types
from steersman.config import ClusterConfig
from steersman.errors import ApiError
from steersman.kubeconfig import server_of
from steersman_common.cluster import versions
from steersman_common.clusterimages import failover, retries
from steersman_common.clusterimages.history import TagHistory
from steersman_common.images import errors, manifests, namespaces, refusals, transport
from steersman_common.images.reference import ImageNameError, Reference, parse
from steersman_common.network import ipfamilies
from steersman_common.notfound import ignoring
from steersman_common.transport import https

MANIFESTS: Final = (*manifests.INDEX_TYPES, *manifests.IMAGE_TYPES)
READ_TIMEOUT_S: Final = 60.0  # long, because a push waits until the members have copied the image
_MAX_LIST_BYTES: Final = 256 << 20
_REVIEWS: Final = "apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
_LOST_UPLOAD: Final = frozenset(("BLOB_UNKNOWN", "BLOB_UPLOAD_UNKNOWN", "MANIFEST_BLOB_UNKNOWN"))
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
    namespace: str = ""  # empty: cluster-wide
    in_use: tuple[str, ...] = ()  # the tag's current and replaced images that workloads name by digest


class ClusterRegistry:
    """A client for the cluster's built-in image registry. Every failure raises ApiError.

    Args:
        namespace: use the images of this namespace.
        fallback_namespace: use the images of this namespace if the user lacks the permission for cluster-wide images.
        other_servers: the other members' URLs, for when `server` is down or has no leader.
    """

    def __init__(
        self,
        server: str,
        tls: ssl.SSLContext,
        headers: transport.Headers | None = None,
        server_name: str = "",
        namespace: str = "",
        fallback_namespace: str = "",
        other_servers: Sequence[str] = (),
    ) -> None:
        endpoints = [
            transport.Endpoint(
                url.rstrip("/"), tls=lambda: tls, direct=True, headers=headers or {}, server_name=server_name
            )
            for url in (server, *other_servers)
        ]
        self._members = failover.Members(endpoints, READ_TIMEOUT_S)
        self._namespace, self._fallback_namespace = namespace, fallback_namespace
        self._permissions: dict[str, bool] = {}

    @property
    def host(self) -> str:
        """The host of the member that gets the next request."""
        return self._members.current.api.origin.host

    @property
    def port(self) -> int:
        """The port of that member."""
        return self._members.current.api.origin.port

    @classmethod
    def of(cls, cluster: ClusterConfig) -> ClusterRegistry:
        """The registry of a cluster. Raises ConfigError."""
        impersonation: dict[str, list[str]] = {}
        if cluster.login:
            for name, value in cluster.login.impersonation:
                impersonation.setdefault(name, []).append(value)
        server_name = cluster.login.server_name if cluster.login else ""
        headers = https.token_header(cluster) | impersonation
        tls = https.tls_context(cluster)
        others = failover.other_servers(cluster)
        return cls(server_of(cluster), tls, headers, server_name, cluster.image_namespace, cluster.namespace, others)

    def __enter__(self) -> ClusterRegistry:
        return self

    def __exit__(self, *_error: object) -> None:
        self._members.close()

    def _request(self, method: str, repository: str, path: str) -> transport.Response:
        return self._members.ask(lambda member: member.registry.request(method, repository, path))

    def _api_request(
        self, method: str, path: str, headers: Mapping[str, str] | None = None, body: bytes | None = None
    ) -> transport.Response:
        return self._members.ask(lambda member: member.api.request(method, "", path, headers, body))

    def _version(self) -> str:
        """Return the server's `gitVersion`. Raises RegistryError."""
        with self._api_request("GET", "version") as response:
            return str(json.loads(response.read(_MAX_LIST_BYTES))["gitVersion"])

    @contextmanager
    def _explaining(self) -> Iterator[None]:
        """Raise ApiError for a failed request. Kubernetes has no registry, and refuses its paths like unknown ones."""
        with _as_api_error():
            try:
                yield
            except errors.RegistryError as error:
                if error.status in (403, 404) and not error.codes:
                    self._require_steersman()
                raise

    def _require_steersman(self) -> None:
        try:
            version = self._version()
        except (errors.RegistryError, ValueError, LookupError, TypeError):
            return
        if not versions.own_part(version):
            raise ApiError(
                "MethodNotAllowed",
                f"the server at {ipfamilies.host_port(self.host, self.port)} is Kubernetes {version}, not Steersman, and has no "
                "image registry: select a Steersman cluster",
            )

    # --- namespaces ---

    def stored_name(self, image: Reference) -> Reference:
        """The name under which the registry stores this user's image: a qualified name if it goes to a namespace."""
        namespace = self._namespace_for(f"/v2/{image.repository}/manifests/")
        try:
            return namespaces.qualified(image, namespace)
        except ImageNameError as error:
            raise ApiError("BadRequest", f"a namespace cannot store {image.familiar}: {error}") from None

    def _repository(self, image: Reference) -> str:
        return self.stored_name(image).repository

    def _namespace_for(self, path: str) -> str:
        """Return the namespace whose images to use, or "" for the cluster-wide images.

        `path` is the cluster-wide URL path for which the user's permission is checked.
        """
        fallback = self._fallback_namespace
        if self._namespace or not fallback or self._may(nonResourceAttributes={"verb": "put", "path": path}):
            return self._namespace
        images = {"verb": "get", "group": namespaces.GROUP, "resource": namespaces.RESOURCE, "namespace": fallback}
        return fallback if self._may(resourceAttributes=images) else ""

    def _may(self, **spec: Mapping[str, str]) -> bool:
        review = json.dumps({"apiVersion": "authorization.k8s.io/v1", "kind": "SelfSubjectAccessReview", "spec": spec})
        if review not in self._permissions:
            headers = {"Content-Type": "application/json", "Accept": "application/json"}
            with self._explaining(), self._api_request("POST", _REVIEWS, headers, review.encode()) as response:
                self._permissions[review] = json.loads(response.read(_MAX_LIST_BYTES))["status"]["allowed"]
        return self._permissions[review]

    # --- reading ---

    def nodes(self) -> list[types.Node]:
        """List the cluster's nodes, which report their CPUs and how much of their disks must stay free."""
        return [types.Node.from_dict(node) for node in self.objects("api/v1/nodes")]

    def objects(self, path: str) -> Sequence[dict[str, Any]]:
        """List the objects at a path of the REST API."""
        items: Sequence[dict[str, Any]] = self.document(path)["items"]
        return items

    def document(self, path: str) -> Any:
        """Read the JSON document at a path of the REST API."""
        with self._explaining(), self._api_request("GET", path, {"Accept": "application/json"}) as response:
            return json.loads(response.read(_MAX_LIST_BYTES), object_hook=_without_nulls)

    def list(self) -> list[StoredImage]:
        """List the images that the user can see, by the names to use with this client.

        The images of namespaces other than this client's have qualified names.
        """
        namespace = self._namespace_for("/v2/_images")
        path = f"_images?namespace={quote(namespace)}" if namespace else "_images"
        with self._explaining(), self._request("GET", "", path) as response:
            images = json.loads(response.read(_MAX_LIST_BYTES))
        return [
            StoredImage(
                namespaces.unqualified(parse(image["name"])).repository if namespace else image["name"],
                image["tag"],
                image["digest"],
                image["size"],
                tuple(image["platforms"]),
                image["pushed"],
                image["by"],
                image.get("missing", False),
                image.get("namespace", ""),
                tuple(image.get("inUse", ())),
            )
            for image in images
        ]

    def manifest(self, image: Reference, target: str = "") -> tuple[str, str, bytes]:
        """Media type, digest and bytes of a manifest. Raises ApiError NotFound."""
        with self._explaining():
            repository = self._repository(image)
            manifest = self._members.ask(lambda member: member.registry.manifest(repository, target or image.target))
        return manifest.media_type, manifest.digest, manifest.data

    def has_image(self, image: Reference) -> bool:
        """Whether the registry has an image, by its digest or else by its tag."""
        with ignoring("NotFound"):
            return bool(self.manifest(image))
        return False

    def history(self, image: Reference) -> TagHistory:
        """Return a tag's history. Raises ApiError `NotFound`."""
        with self._explaining(), self._history_request("GET", image) as response:
            return msgspec.json.decode(response.read(_MAX_LIST_BYTES), type=TagHistory)

    def _history_request(self, method: str, image: Reference, query: str = "") -> transport.Response:
        return self._request(method, self._repository(image), f"_history/{image.tag}{query}")

    @contextmanager
    def blob(self, image: Reference, digest: str) -> Iterator[io.BufferedReader]:
        """Open a layer or configuration for reading. Raises ApiError."""
        with self._explaining():
            response = self._request("GET", self._repository(image), f"blobs/{digest}")
        with response:
            yield io.BufferedReader(_Body(response.chunks()))

    # --- writing ---

    def has_blob(self, image: Reference, digest: str) -> bool:
        """Whether the registry has a blob."""
        with self._explaining():
            repository = self._repository(image)
            try:
                return self._members.ask(lambda member: member.registry.has_blob(repository, digest))
            except errors.RegistryError as error:
                if error.status == 403:  # only the response to a GET explains a refusal
                    self._request("GET", repository, f"blobs/{digest}").close()
                raise

    def put_blob(self, image: Reference, digest: str, size: int, content: Iterable[bytes]) -> None:
        """Upload a layer or configuration. Raises ApiError, before sending anything if there is not enough space."""
        is_unread = True

        def read() -> Iterable[bytes]:
            nonlocal is_unread
            is_unread = False
            return content

        with self._explaining():
            repository = self._repository(image)
            self._members.ask(
                lambda member: member.registry.put_blob(repository, digest, size, read, query=f"?size={size}"),
                may_repeat=lambda: is_unread,
            )

    def put_manifest(self, image: Reference, media_type: str, data: bytes, target: str = "") -> None:
        """Upload a manifest. If the target is a tag, the tag then refers to this manifest. Raises ApiError."""
        with self._explaining():
            repository = self._repository(image)
            target = target or image.target
            self._members.ask(lambda member: member.registry.put_manifest(repository, target, media_type, data))

    def roll_back(self, image: Reference, digest: str) -> None:
        """Point a tag back to one of its kept images. Raises ApiError."""
        with self._explaining():
            refusals.drain(self._history_request("PUT", image, f"?digest={quote(digest)}"))

    def remove(self, image: Reference) -> None:
        """Remove a tag. Raises ApiError `NotFound`."""
        with self._explaining():
            refusals.drain(self._request("DELETE", self._repository(image), f"manifests/{image.target}"))


def _without_nulls(fields: dict[str, Any]) -> dict[str, Any]:
    """The REST API sends an unset time as null, and views expect it to be absent."""
    return {name: value for name, value in fields.items() if value is not None}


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
    except errors.RegistryError as error:
        reason = _REASONS.get(error.status, "BadRequest" if 400 <= error.status < 500 else "ServiceUnavailable")
        interrupted = error.status == 503 or bool(error.codes & _LOST_UPLOAD)
        raise (retries.PushInterruptedError if interrupted else ApiError)(reason, error.reason or str(error)) from None
