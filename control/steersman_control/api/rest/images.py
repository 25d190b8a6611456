"""The cluster's image registry on the member's HTTPS port: the distribution protocol, version 2, under `/v2/`.

    docker push MEMBER:6443/web:v1          `docker login` first: any user, a token as the password
    steer image load, nodes' pulls          with their certificates

`imagepaths.py` defines the permissions. Writes are forwarded to the leader, which alone stores names; any member
answers reads. The names of repositories are those that pods use: `web` is docker.io/library/web. A namespace's images
have qualified names (`steersman_common.images.namespaces`), and reading such a name falls back to the cluster-wide image, as
a pod would.
"""

from __future__ import annotations

import base64
import binascii
import json
import re
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from functools import partial
from typing import Any, Final

import aiohttp
import msgspec
from aiohttp import web
from multidict import CIMultiDict

from steersman.errors import ApiError, bad_request
from steersman_common.images import reference
from steersman_common.transport import networkerrors
from steersman_control.api.authentication import unauthorized
from steersman_control.api.authorization import require
from steersman_control.api.context import ApiContext
from steersman_control.api.rest import bodies, imagepaths, responses
from steersman_control.api.rest.imagepaths import CATALOG_PATH, LIST_PATH, RepositoryPath
from steersman_control.api.rest.responses import Response
from steersman_control.ca.identity import Caller
from steersman_control.images.contents import ContentError, DigestError, RegistryFullError, Upload, is_digest
from steersman_control.images.eviction import copy_with_room, with_room
from steersman_control.images.manifests import LIMIT, ManifestError
from steersman_control.images.names import NamedImage
from steersman_control.images.peers import CONTENTS_PATH, COPIES_PATH
from steersman_control.images.quota import Charge, Quotas
from steersman_control.images.scopes import CLUSTER, Scope
from steersman_control.images.service import ImageRegistry, MissingContentError, NotKeptError, TooFewCopiesError
from steersman_control.store.interface import StoreError

ACTOR: Final = "Steersman-User"  # the caller on whose behalf a member forwards a request to the leader
FORWARDED_HEADERS: Final = ("Content-Type", "Content-Length", "Content-Range", "Accept")
VERSION: Final = {"Docker-Distribution-Api-Version": "registry/2.0"}
CHALLENGE: Final = 'Basic realm="Steersman registry: use any username, and a token as the password"'
ERROR_CODES: Final = {
    400: "NAME_INVALID",
    401: "UNAUTHORIZED",
    403: "DENIED",
    429: "TOOMANYREQUESTS",
    503: "UNAVAILABLE",
}
NAMESPACE_HINT: Final = (
    "this permission is for cluster-wide images. With the role `edit` or `admin` in a namespace, use "
    "`steer image -n NAMESPACE`"
)

_RANGE = re.compile(r"bytes=(\d+)-")


class RegistryError(Exception):
    """An error in the registry protocol: an HTTP status, a code and a message."""

    def __init__(self, status: int, code: str, message: str) -> None:
        super().__init__(message)
        self.status = status
        self.code = code


def _refusal(error: RegistryError) -> Response:
    """Format an error as the distribution protocol requires."""
    response = responses.document({"errors": [{"code": error.code, "message": str(error)}]}, error.status)
    response.headers.update(VERSION)
    if error.status == 401:
        response.headers["WWW-Authenticate"] = CHALLENGE
    return response


def with_token(headers: Mapping[str, str]) -> Mapping[str, str]:
    """Return the headers with the password of `docker login` turned into a bearer token. Raises ApiError."""
    scheme, _, encoded = headers.get("Authorization", "").partition(" ")
    if scheme.lower() != "basic":
        return headers
    try:
        token = base64.b64decode(encoded, validate=True).decode().partition(":")[2]
    except (binascii.Error, ValueError):
        raise unauthorized() from None
    updated = CIMultiDict(headers)
    updated["Authorization"] = f"Bearer {token}"
    return updated


def refused(error: ApiError) -> Response:
    """Convert an error of the API to a registry response."""
    return _refusal(RegistryError(error.code, ERROR_CODES.get(error.code, "UNKNOWN"), error.message))


class ImageRoutes:
    """Authorizes and serves the requests to the registry."""

    def __init__(self, context: ApiContext, registry: ImageRegistry) -> None:
        self._context = context
        self._registry = registry
        self._quotas = Quotas(registry, self._annotations)

    def _annotations(self, namespace: str) -> Mapping[str, str]:
        stored = self._context.namespace(namespace)
        return (stored[1]["metadata"].get("annotations") or {}) if stored else {}

    def _authorize(self, request: web.Request, path: str, caller: Caller) -> None:
        """Check the caller's permission for a request. Raises ApiError."""
        if imagepaths.is_root(path):
            return
        try:
            access = imagepaths.required_access(request.method, path, request.query.get("namespace", ""))
        except reference.ImageNameError as error:
            raise bad_request(str(error)) from None
        try:
            require(self._context.authorizer, caller, access)
        except ApiError as error:
            raise ApiError(error.reason, f"{error.message}: {NAMESPACE_HINT}") if access.path else error from None

    async def answer(self, request: web.Request, path: str, caller: Caller) -> web.StreamResponse | Response:
        """Answer one request. Raises ApiError."""
        self._authorize(request, path, caller)
        try:
            return await self._answer(request, path, caller)
        except RegistryError as error:
            return _refusal(error)
        except (RegistryFullError, TooFewCopiesError) as error:
            return _refusal(RegistryError(413 if isinstance(error, RegistryFullError) else 503, "DENIED", str(error)))
        except DigestError as error:
            return _refusal(RegistryError(400, "DIGEST_INVALID", str(error)))
        except MissingContentError as error:
            return _refusal(RegistryError(404, "MANIFEST_BLOB_UNKNOWN", str(error)))
        except NotKeptError as error:
            return _refusal(RegistryError(409, "MANIFEST_UNKNOWN", str(error)))
        except ManifestError as error:
            return _refusal(RegistryError(400, "MANIFEST_INVALID", str(error)))
        except (StoreError, ContentError) as error:
            return _refusal(RegistryError(503, "UNAVAILABLE", f"{error}: try again"))

    async def _answer(self, request: web.Request, path: str, caller: Caller) -> web.StreamResponse:
        if imagepaths.is_root(path):
            return web.json_response({}, headers=VERSION)
        if path.startswith((CONTENTS_PATH, COPIES_PATH)):
            return await self._for_member(request, path, caller)
        if path == LIST_PATH:
            images = await self._visible_images(caller, request.query.get("namespace", ""))
            missing = await self._registry.missing(images)
            return _json([self._listed(image) | {"missing": image.digest in missing} for image in images])
        if path == CATALOG_PATH:
            return _json({"repositories": sorted({image.name for image in await self._visible_images(caller, "")})})
        location = imagepaths.repository_path(path)
        if location is None:
            raise RegistryError(404, "NAME_UNKNOWN", f"{path} is not a registry API path")
        is_read = request.method in ("GET", "HEAD")
        if not is_read and not self._context.leadership.is_self:
            return await self._forward_to_leader(request, caller)
        if not is_digest(location.target):  # reading by digest works without a quorum
            await self._context.barrier.wait()
        scope = self._registry.scope(location.namespace)
        if location.namespace and not scope.uid and not is_read:
            raise RegistryError(404, "NAME_UNKNOWN", f'namespaces "{location.namespace}" not found')
        return await self._in_repository(request, location, scope, caller)

    async def _in_repository(
        self, request: web.Request, location: RepositoryPath, scope: Scope, caller: Caller
    ) -> web.StreamResponse:
        actor = (request.headers.get(ACTOR, "") if caller.is_member else "") or caller.user
        match location.part, request.method:
            case "tags", "GET":
                tags = [image.tag for image in self._registry.images(location.name)]
                if not tags:
                    raise RegistryError(404, "NAME_UNKNOWN", f"image {location.name} not found")
                return _json({"name": location.name, "tags": tags})
            case "referrers", "GET":
                return _json(
                    {"schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": []}
                )
            case "manifests", "GET" | "HEAD":
                # A node requests the namespaced and the cluster-wide name separately, because it must know which image
                # it gets.
                return await self._manifest(location, scope, fall_back=not caller.node)
            case "manifests", "PUT":
                return await self._put_manifest(request, scope, location.name, location.target, actor)
            case "manifests", "DELETE":
                return await self._remove(location, actor)
            case "_history", "GET":
                return await self._history(location, scope)
            case "_history", "PUT":
                return await self._roll_back(location, scope, request.query.get("digest", ""), actor)
            case "blobs", "GET" | "HEAD":
                if not await self._is_readable(location, scope):
                    raise RegistryError(404, "BLOB_UNKNOWN", f"blob {location.target} was not found on any member")
                return await self._contents(request, location.target)
            case "blobs/uploads", _:
                return await self._upload(request, scope, location.name, location.target)
        raise RegistryError(405, "UNSUPPORTED", f"method {request.method} is not allowed for {location.part}")

    # --- reading ---

    async def _visible_images(self, caller: Caller, namespace: str) -> list[NamedImage]:
        """Return the cluster-wide images, with those of one namespace or of all namespaces that the caller may list."""
        await self._context.barrier.wait()

        def is_listed(owner: str) -> bool:
            if namespace:
                return owner == namespace
            return self._context.authorizer.refusal(caller, imagepaths.in_namespace("list", owner)) is None

        return [image for image in self._registry.images() if not image.namespace or is_listed(image.namespace)]

    def _listed(self, image: NamedImage) -> dict[str, Any]:
        """Return a tag's record, with those of its images that workloads name by digest."""
        used = filter(self._registry.usage.by_workload, (image, *self._registry.kept(image)))
        return msgspec.to_builtins(image) | {"inUse": [entry.digest for entry in used]}

    async def _is_readable(self, location: RepositoryPath, scope: Scope) -> bool:
        """Return whether the digest in a path exists and belongs to a scope.

        A follower asks the leader about recent uploads.
        """
        if not await self._registry.has(location.target):
            return False
        if await self._registry.belongs_to(scope, location.target, location.name):
            return True
        if self._context.leadership.is_self:
            return False
        async with self._ask_leader("HEAD", f"/v2/{location.name}/blobs/{location.target}") as response:
            if response.status not in (200, 404):
                raise RegistryError(503, "UNAVAILABLE", f"the leader answered with HTTP {response.status}: try again")
            return response.status == 200

    async def _manifest(self, location: RepositoryPath, scope: Scope, *, fall_back: bool) -> web.Response:
        """Serve a manifest by tag or digest. With `fall_back`, a namespaced name also finds the cluster-wide image."""
        name, digest = location.cluster_name, location.target
        if is_digest(digest):
            exists = await self._is_readable(location, scope)
            if exists and location.namespace and not fall_back:
                exists = not await self._is_readable(location._replace(name=name), CLUSTER)
        else:
            image = self._tagged(location, scope, fall_back=fall_back)
            digest = image.digest if image else ""
            exists = bool(digest)
            if exists and not await self._registry.has(digest):  # a 404 would send nodes to the public registry
                raise RegistryError(
                    503, "UNAVAILABLE", f"no reachable member has the content of {name}:{location.target}"
                )
        if not exists:
            raise _not_found(location)
        manifest, data = await self._registry.manifest(digest)
        headers = {**VERSION, "Docker-Content-Digest": digest, "Content-Type": manifest.media_type}
        return web.Response(body=data, headers=headers)

    def _tagged(self, location: RepositoryPath, scope: Scope, *, fall_back: bool) -> NamedImage | None:
        for repository in (location.name, location.cluster_name)[: 1 + fall_back]:
            image = self._registry.names.get(repository, location.target)
            if image is not None and scope.can_use(image):
                return image
        return None

    async def _history(self, location: RepositoryPath, scope: Scope) -> web.Response:
        """Serve the record of the tag that a pod would use, with the digests to which it can be pointed back."""
        image = self._tagged(location, scope, fall_back=True)
        if image is None:
            raise _not_found(location)
        kept = self._registry.kept(image)
        missing = await self._registry.missing(kept)
        digests = [entry.digest for entry in kept if entry.digest not in missing]
        return _json(msgspec.to_builtins(image) | {"kept": digests})

    async def _contents(self, request: web.Request, digest: str) -> web.StreamResponse:
        contents = self._registry.contents
        size = await contents.size(digest) or 0
        range_match = _RANGE.fullmatch(request.headers.get("Range", ""))
        offset = min(int(range_match[1]), size) if range_match else 0
        headers = {
            **VERSION,
            "Docker-Content-Digest": digest,
            "Content-Type": "application/octet-stream",
            "Content-Length": str(size - offset),
            "Accept-Ranges": "bytes",
        }
        if range_match:
            headers["Content-Range"] = f"bytes {offset}-{size - 1}/{size}"
        response = web.StreamResponse(status=206 if range_match else 200, headers=headers)
        await response.prepare(request)
        if request.method != "HEAD":
            async for chunk in contents.read(digest, offset):
                await response.write(chunk)
        await response.write_eof()
        return response

    # --- writing: the leader ---

    async def _put_manifest(
        self, request: web.Request, scope: Scope, name: str, target: str, actor: str
    ) -> web.Response:
        data = bytearray()
        async with bodies.deadline():
            async for chunk in request.content.iter_any():
                data += chunk
                if len(data) > LIMIT:
                    message = f"the manifest is larger than the limit of {LIMIT >> 20} MiB"
                    raise RegistryError(413, "SIZE_INVALID", message)
        expected_digest = target if is_digest(target) else ""

        async def store() -> str:
            charge = await self._quotas.admit(scope, is_new=False)
            charge(len(data))
            media_type = request.headers.get("Content-Type", "")
            return await self._registry.put_manifest(scope, bytes(data), media_type, expected_digest)

        digest = await with_room(self._registry, scope, store)
        if not expected_digest:
            try:
                reference.parse(f"{name}:{target}")
            except reference.ImageNameError as error:
                raise RegistryError(400, "TAG_INVALID", str(error)) from None
            await self._registry.name(scope, name, target, digest, actor)
        headers = {**VERSION, "Docker-Content-Digest": digest, "Location": f"/v2/{name}/manifests/{target}"}
        return web.Response(status=201, headers=headers)

    async def _roll_back(self, location: RepositoryPath, scope: Scope, digest: str, actor: str) -> web.Response:
        image = self._tagged(location, scope, fall_back=False)
        if image is None:
            raise _not_found(location)
        await self._registry.roll_back(scope, image, digest, actor)
        return _json({})

    async def _remove(self, location: RepositoryPath, actor: str) -> web.Response:
        tags = self._registry.images(location.name)
        images = [image for image in tags if location.target in (image.tag, image.digest)]
        replaced = [entry for image in tags for entry in self._registry.kept(image) if entry.digest == location.target]
        if not images and not replaced:
            raise _not_found(location)
        async with self._registry.writing:
            await self._registry.forget(replaced, actor)
        await self._registry.remove(images, actor)
        return web.Response(status=202, headers=VERSION)

    async def _upload(self, request: web.Request, scope: Scope, name: str, upload_id: str) -> web.Response:
        contents = self._registry.contents
        if request.method == "POST" and not upload_id:
            mounted = request.query.get("mount", "")
            if mounted and await self._registry.can_use(scope, mounted):
                self._registry.recent.add(scope, [mounted])
                await contents.touch(mounted)
                return _created(name, mounted)
            # `steer` declares the size, so that a refusal comes before the content is sent.
            declared_size = request.query.get("size", "")
            expected = int(declared_size) if declared_size.isdecimal() else request.content_length or 0

            async def start() -> Upload:
                await self._quotas.admit(scope, expected)
                return await contents.start_upload(expected, scope.namespace)

            upload = await with_room(self._registry, scope, start)
            if "digest" not in request.query:
                return _accepted(name, upload)
        else:
            existing = contents.find_upload(upload_id)
            if existing is None or existing.namespace != scope.namespace:
                raise RegistryError(404, "BLOB_UPLOAD_UNKNOWN", "the upload is unknown or has expired: start it again")
            upload = existing
        match request.method:
            case "GET":
                return _accepted(name, upload, 204)
            case "DELETE":
                await upload.abort()
                return web.Response(status=204, headers=VERSION)
            case "PATCH" | "PUT" | "POST":
                await self._append_body(request, scope, upload)
                if request.method == "PATCH":
                    return _accepted(name, upload)
                digest = await upload.finish(request.query.get("digest", ""))
                self._registry.recent.add(scope, [digest])
                return _created(name, digest)
        raise RegistryError(405, "UNSUPPORTED", f"method {request.method} is not allowed for uploads")

    async def _append_body(self, request: web.Request, scope: Scope, upload: Upload) -> None:
        """Append a request's body to an upload. An interrupted body ends the upload: it is unknown how much arrived."""
        charge: Charge | None = None

        async def append(piece: bytes) -> None:
            nonlocal charge
            charge = charge or await self._quotas.admit(scope, is_new=False)
            try:
                charge(len(piece))
                await upload.add(piece)
            except RegistryFullError:
                charge = None  # an eviction changes what the namespace uses
                raise

        try:
            async for piece in request.content.iter_chunked(256 << 10):
                await with_room(self._registry, scope, partial(append, piece))
        except BaseException:
            await upload.abort()
            raise

    # --- between members ---

    async def _forward_to_leader(self, request: web.Request, caller: Caller) -> web.StreamResponse:
        """Forward a request to the leader and return its response."""
        headers = {name: request.headers[name] for name in FORWARDED_HEADERS if name in request.headers} | {
            ACTOR: caller.user
        }
        body = request.content if request.can_read_body else None
        async with self._ask_leader(request.method, request.raw_path, body, headers) as response:
            response_headers = {
                name: value for name, value in response.headers.items() if name.lower() not in ("server", "date")
            }
            return web.Response(status=response.status, body=await response.read(), headers=response_headers)

    @asynccontextmanager
    async def _ask_leader(
        self, method: str, path: str, body: Any = None, headers: Mapping[str, str] | None = None
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        leader = self._context.leadership.leader
        try:
            async with self._registry.peers.request(leader, method, path, body, headers) as response:
                yield response
        except (OSError, aiohttp.ClientError, TimeoutError) as error:
            reason = networkerrors.describe(error)
            raise RegistryError(503, "UNAVAILABLE", f"cannot reach the leader: {reason}: try again") from None

    async def _for_member(self, request: web.Request, path: str, caller: Caller) -> web.StreamResponse:
        """Serve the endpoints through which members copy blobs from each other."""
        if not caller.is_member:
            raise RegistryError(403, "DENIED", "only control plane members may use this endpoint")
        if path == COPIES_PATH:
            body = await request.json()
            if body.get("erase"):
                await self._context.barrier.wait()  # this member's tags may still refer to the blobs
                await self._registry.erase(set(body["erase"]))
            scope = self._registry.scope(body.get("namespace", ""))
            await copy_with_room(self._registry, scope, body["from"], body["digests"])
            return _json({})
        digest = path.removeprefix(CONTENTS_PATH)
        if not is_digest(digest) or await self._registry.contents.size(digest) is None:
            raise RegistryError(404, "BLOB_UNKNOWN", "the blob was not found on this member")
        return await self._contents(request, digest)


def _not_found(location: RepositoryPath) -> RegistryError:
    where = f' in namespace "{location.namespace}"' if location.namespace else ""
    return RegistryError(404, "MANIFEST_UNKNOWN", f"image {location.cluster_name}:{location.target} not found{where}")


def _created(name: str, digest: str) -> web.Response:
    headers = {**VERSION, "Docker-Content-Digest": digest, "Location": f"/v2/{name}/blobs/{digest}"}
    return web.Response(status=201, headers=headers)


def _accepted(name: str, upload: Upload, status: int = 202) -> web.Response:
    headers = {
        **VERSION,
        "Location": f"/v2/{name}/blobs/uploads/{upload.id}",
        "Range": f"0-{max(upload.size - 1, 0)}",
        "Docker-Upload-Uuid": upload.id,
    }
    return web.Response(status=status, headers=headers)


def _json(document: Any) -> web.Response:
    return web.Response(text=json.dumps(document), content_type="application/json", headers=VERSION)
