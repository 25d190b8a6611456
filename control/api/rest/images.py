"""The cluster's image registry on the member's HTTPS port: the distribution protocol, version 2, under `/v2/`.

    docker push MEMBER:6443/web:v1          `docker login` first: any user, a token as the password
    steer image load, nodes' pulls          with their certificates

Who may do what is decided by roles with `nonResourceURLs: [/v2/*]`: reading is `get`, pushing also `post`, `put` and
`patch`. Nodes may read. Writes are forwarded to the leader, which alone stores names; any member answers reads. The names
of repositories are those that pods use: `web` is docker.io/library/web.
"""

from __future__ import annotations

import base64
import binascii
import json
import re
from collections.abc import Mapping
from typing import Any, Final

import aiohttp
import msgspec
from aiohttp import web
from multidict import CIMultiDict

from control.api.authentication import unauthorized
from control.api.context import ApiContext
from control.identity import Caller
from control.images.contents import Arrival, ContentError, DigestError, RegistryFullError, is_digest
from control.images.manifests import LIMIT, ManifestError
from control.images.peers import CONTENTS_PATH, COPIES_PATH
from control.images.service import ImageRegistry, MissingContentError, TooFewCopiesError
from control.store.interface import StoreError
from steersman.errors import ApiError
from steersman.images import reference

ROOT: Final = "/v2/"
LIST_PATH: Final = "/v2/_images"  # every name with its size: what `steer image list` shows
ACTOR: Final = "Steersman-User"  # the caller on whose behalf a member forwards a request to the leader
PASSED_ON: Final = ("Content-Type", "Content-Length", "Content-Range", "Accept")
VERSION: Final = {"Docker-Distribution-Api-Version": "registry/2.0"}
CHALLENGE: Final = 'Basic realm="Steersman registry: use any username, and a token as the password"'

_PLACE = re.compile(
    r"/v2/(?P<name>.+?)/(?P<part>tags/list|(?:manifests|referrers|blobs/uploads|blobs)/(?P<target>[^/]*))"
)
_RANGE = re.compile(r"bytes=(\d+)-")


class RegistryError(Exception):
    """An error in the registry protocol: an HTTP status, a code and a message."""

    def __init__(self, status: int, code: str, message: str) -> None:
        super().__init__(message)
        self.status = status
        self.code = code


def _refusal(error: RegistryError) -> web.Response:
    """An error as clients of registries read it."""
    headers = dict(VERSION)
    if error.status == 401:
        headers["WWW-Authenticate"] = CHALLENGE
    body = {"errors": [{"code": error.code, "message": str(error)}]}
    return web.json_response(body, status=error.status, headers=headers)


def is_image_path(path: str) -> bool:
    """Whether a path belongs to the registry."""
    return path.startswith(ROOT) or path == "/v2"


def with_token(headers: Mapping[str, str]) -> Mapping[str, str]:
    """The headers with the password of `docker login` turned into a bearer token. Raises ApiError."""
    scheme, _, encoded = headers.get("Authorization", "").partition(" ")
    if scheme.lower() != "basic":
        return headers
    try:
        token = base64.b64decode(encoded, validate=True).decode().partition(":")[2]
    except (binascii.Error, ValueError):
        raise unauthorized() from None
    found = CIMultiDict(headers)
    found["Authorization"] = f"Bearer {token}"
    return found


def refused(error: ApiError) -> web.Response:
    """The refusal of a caller."""
    code = "UNAUTHORIZED" if error.code == 401 else "DENIED"
    return _refusal(RegistryError(error.code, code, error.message))


class ImageRoutes:
    """Answers what the router has let in."""

    def __init__(self, context: ApiContext, registry: ImageRegistry) -> None:
        self._context = context
        self._registry = registry

    async def answer(self, request: web.Request, path: str, caller: Caller) -> web.StreamResponse:
        """Answer one request."""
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
        except ManifestError as error:
            return _refusal(RegistryError(400, "MANIFEST_INVALID", str(error)))
        except (StoreError, ContentError) as error:
            return _refusal(RegistryError(503, "UNAVAILABLE", f"{error}: try again"))

    async def _answer(self, request: web.Request, path: str, caller: Caller) -> web.StreamResponse:
        if path in (ROOT, "/v2"):
            return web.json_response({}, headers=VERSION)
        if path.startswith((CONTENTS_PATH, COPIES_PATH)):
            return await self._for_member(request, path, caller)
        if request.method not in ("GET", "HEAD") and not self._context.leadership.is_self:
            return await self._by_leader(request, caller)
        if path == LIST_PATH:
            await self._context.barrier.wait()
            images = self._registry.names.list()
            missing = await self._registry.missing(images)
            return _json([msgspec.to_builtins(image) | {"missing": image.digest in missing} for image in images])
        if path == "/v2/_catalog":
            return _json({"repositories": sorted({image.name for image in self._registry.names.list()})})
        place = _PLACE.fullmatch(path)
        if place is None:
            raise RegistryError(404, "NAME_UNKNOWN", f"{path} is not a registry API path")
        try:
            name = reference.parse(place["name"]).repository
        except reference.ImageNameError as error:
            raise RegistryError(400, "NAME_INVALID", str(error)) from None
        actor = request.headers.get(ACTOR, "") if caller.is_member else ""
        return await self._in_repository(request, name, place["part"], place["target"] or "", actor or caller.user)

    async def _in_repository(
        self, request: web.Request, name: str, part: str, target: str, actor: str
    ) -> web.StreamResponse:
        match part.rpartition("/")[0], request.method:
            case "tags", "GET":
                await self._context.barrier.wait()
                tags = [image.tag for image in self._registry.names.list(name)]
                if not tags:
                    raise RegistryError(404, "NAME_UNKNOWN", f"image {name} not found")
                return _json({"name": name, "tags": tags})
            case "referrers", "GET":
                return _json(
                    {"schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": []}
                )
            case "manifests", "GET" | "HEAD":
                return await self._manifest(name, target)
            case "manifests", "PUT":
                return await self._put_manifest(request, name, target, actor)
            case "manifests", "DELETE":
                return await self._remove(name, target, actor)
            case "blobs", "GET" | "HEAD":
                if not await self._registry.has(target):
                    raise RegistryError(404, "BLOB_UNKNOWN", f"blob {target} was not found on any member")
                return await self._contents(request, target)
            case "blobs/uploads", _:
                return await self._upload(request, name, target)
        raise RegistryError(405, "UNSUPPORTED", f"method {request.method} is not allowed for {part.rpartition('/')[0]}")

    # --- reading ---

    async def _manifest(self, name: str, target: str) -> web.Response:
        digest = target
        if not is_digest(target):
            await self._context.barrier.wait()
            named = self._registry.names.get(name, target)
            digest = named.digest if named is not None else ""
            if digest and not await self._registry.has(digest):  # a 404 would send nodes to the public registry
                raise RegistryError(503, "UNAVAILABLE", f"no reachable member has the content of {name}:{target}")
        if not await self._registry.has(digest):
            raise RegistryError(404, "MANIFEST_UNKNOWN", f"image {name}:{target} not found")
        manifest, data = await self._registry.manifest(digest)
        headers = {**VERSION, "Docker-Content-Digest": digest, "Content-Type": manifest.media_type}
        return web.Response(body=data, headers=headers)

    async def _contents(self, request: web.Request, digest: str) -> web.StreamResponse:
        contents = self._registry.contents
        size = await contents.size(digest) or 0
        begin = _RANGE.fullmatch(request.headers.get("Range", ""))
        offset = min(int(begin[1]), size) if begin else 0
        headers = {
            **VERSION,
            "Docker-Content-Digest": digest,
            "Content-Type": "application/octet-stream",
            "Content-Length": str(size - offset),
            "Accept-Ranges": "bytes",
        }
        if begin:
            headers["Content-Range"] = f"bytes {offset}-{size - 1}/{size}"
        response = web.StreamResponse(status=206 if begin else 200, headers=headers)
        await response.prepare(request)
        if request.method != "HEAD":
            async for piece in contents.read(digest, offset):
                await response.write(piece)
        await response.write_eof()
        return response

    # --- writing: the leader ---

    async def _put_manifest(self, request: web.Request, name: str, target: str, actor: str) -> web.Response:
        data = bytearray()
        async for piece in request.content.iter_any():
            data += piece
            if len(data) > LIMIT:
                raise RegistryError(413, "SIZE_INVALID", f"the manifest is larger than the limit of {LIMIT >> 20} MiB")
        wanted = target if is_digest(target) else ""
        digest = await self._registry.put_manifest(bytes(data), request.headers.get("Content-Type", ""), wanted)
        if not wanted:
            try:
                reference.parse(f"{name}:{target}")
            except reference.ImageNameError as error:
                raise RegistryError(400, "TAG_INVALID", str(error)) from None
            await self._registry.name(name, target, digest, actor)
        headers = {**VERSION, "Docker-Content-Digest": digest, "Location": f"/v2/{name}/manifests/{target}"}
        return web.Response(status=201, headers=headers)

    async def _remove(self, name: str, target: str, actor: str) -> web.Response:
        named = [image for image in self._registry.names.list(name) if target in (image.tag, image.digest)]
        if not named:
            raise RegistryError(404, "MANIFEST_UNKNOWN", f"image {name}:{target} not found")
        await self._registry.remove(named, actor)
        return web.Response(status=202, headers=VERSION)

    async def _upload(self, request: web.Request, name: str, identity: str) -> web.Response:
        contents = self._registry.contents
        if request.method == "POST" and not identity:
            mounted = request.query.get("mount", "")
            if mounted and await self._registry.has(mounted):
                await contents.touch(mounted)
                return _created(name, mounted)
            # `steer` declares the size, so that a refusal comes before the content is sent.
            declared_size = request.query.get("size", "")
            arrival = await contents.arrival(
                int(declared_size) if declared_size.isdecimal() else request.content_length or 0
            )
            if "digest" not in request.query:
                return _accepted(name, arrival)
        else:
            found = contents.arriving(identity)
            if found is None:
                raise RegistryError(404, "BLOB_UPLOAD_UNKNOWN", "the upload is unknown or has expired: start it again")
            arrival = found
        match request.method:
            case "GET":
                return _accepted(name, arrival, 204)
            case "DELETE":
                await arrival.give_up()
                return web.Response(status=204, headers=VERSION)
            case "PATCH" | "PUT" | "POST":
                await _take(request, arrival)
                if request.method == "PATCH":
                    return _accepted(name, arrival)
                return _created(name, await arrival.finish(request.query.get("digest", "")))
        raise RegistryError(405, "UNSUPPORTED", f"method {request.method} is not allowed for uploads")

    # --- between members ---

    async def _by_leader(self, request: web.Request, caller: Caller) -> web.StreamResponse:
        """Forward a request to the leader and return its response."""
        leader = self._context.leadership.leader
        headers = {name: request.headers[name] for name in PASSED_ON if name in request.headers} | {ACTOR: caller.user}
        try:
            body = request.content if request.can_read_body else None
            async with self._registry.peers.request(leader, request.method, request.raw_path, body, headers) as answer:
                kept = {name: value for name, value in answer.headers.items() if name.lower() not in ("server", "date")}
                return web.Response(status=answer.status, body=await answer.read(), headers=kept)
        except (OSError, aiohttp.ClientError, TimeoutError) as error:
            why = str(error) or type(error).__name__
            raise RegistryError(503, "UNAVAILABLE", f"cannot reach the leader: {why}: try again") from None

    async def _for_member(self, request: web.Request, path: str, caller: Caller) -> web.StreamResponse:
        if not caller.is_member:
            raise RegistryError(403, "DENIED", "only control plane members may use this endpoint")
        if path == COPIES_PATH:
            body = await request.json()
            await self._registry.copy(body["from"], body["digests"])
            return _json({})
        digest = path.removeprefix(CONTENTS_PATH)
        if not is_digest(digest) or await self._registry.contents.size(digest) is None:
            raise RegistryError(404, "BLOB_UNKNOWN", "the blob was not found on this member")
        return await self._contents(request, digest)


async def _take(request: web.Request, arrival: Arrival) -> None:
    """Append a request's body to an upload. An interrupted body ends the upload, because it is unknown how much arrived."""
    try:
        async for piece in request.content.iter_chunked(256 << 10):
            await arrival.add(piece)
    except BaseException:
        await arrival.give_up()
        raise


def _created(name: str, digest: str) -> web.Response:
    headers = {**VERSION, "Docker-Content-Digest": digest, "Location": f"/v2/{name}/blobs/{digest}"}
    return web.Response(status=201, headers=headers)


def _accepted(name: str, arrival: Arrival, status: int = 202) -> web.Response:
    headers = {
        **VERSION,
        "Location": f"/v2/{name}/blobs/uploads/{arrival.id}",
        "Range": f"0-{max(arrival.size - 1, 0)}",
        "Docker-Upload-Uuid": arrival.id,
    }
    return web.Response(status=status, headers=headers)


def _json(document: Any) -> web.Response:
    return web.Response(text=json.dumps(document), content_type="application/json", headers=VERSION)
