"""Responses: bytes with a status, and their headers.

Documents are sent compact unless `pretty` was asked for; browsers, curl and wget, which people use directly, get them
indented. Long ones are compressed when the client accepts gzip.
"""

from __future__ import annotations

import asyncio
import gzip
import re
from collections.abc import Iterable, Mapping
from typing import Any, Final

import msgspec
import yaml
from aiohttp import hdrs, web
from multidict import CIMultiDict

from steersman._causes import NODE_SIMULATED
from steersman.errors import ApiError
from steersman_control.api.audit import note_response
from steersman_control.api.rest import protobuf
from steersman_control.api.rest.negotiation import (
    JSON_TYPE,
    PLAIN,
    PROTOBUF_TYPE,
    YAML_TYPE,
    Representation,
    representation_of,
)
from steersman_control.api.rest.request import Request

# In bytes, as in Kubernetes. Compressing a smaller body takes more time than it saves on a fast network.
GZIP_ABOVE: Final = 128 << 10
# As in Kubernetes. Lists shrink to a tenth at 100 MB/s, and higher levels would block the event loop for longer.
GZIP_LEVEL: Final = 1
WARNING_LIMIT: Final = 256  # characters per warning, if they do not all fit
WARNINGS_LIMIT: Final = 4096  # characters in all warnings together, which is as much as proxies allow
INTERACTIVE_AGENTS: Final = ("curl", "Wget", "Mozilla/5.0")
CACHE_CONTROL: Final = "no-cache, private"


class Response:
    """A complete response.

    Attributes:
        body: as the headers describe it.
        needs_compression: whether it is to be compressed before it is sent.
        phrase: replaces the usual text in the status line of a refused upgrade.
    """

    __slots__ = ("body", "headers", "needs_compression", "phrase", "status")

    def __init__(
        self, body: bytes, headers: CIMultiDict[str], status: int = 200, *, needs_compression: bool = False
    ) -> None:
        self.body = body
        headers.setdefault(hdrs.CACHE_CONTROL, CACHE_CONTROL)
        self.headers = headers
        self.status = status
        self.needs_compression = needs_compression
        self.phrase: str | None = None

    async def compress(self) -> None:
        """Compress the body in a thread."""
        self.needs_compression = False
        self.body = await asyncio.to_thread(gzip.compress, self.body, GZIP_LEVEL, mtime=0)
        self.headers["Content-Encoding"] = "gzip"

    def response(self) -> web.Response:
        """Convert to aiohttp's response type."""
        return web.Response(body=self.body, status=self.status, reason=self.phrase, headers=self.headers)


def document(body: Any, status: int = 200, *, indent: bool = False) -> Response:
    """Return a JSON response. Set `indent` for documents that people read directly."""
    encoded = msgspec.json.encode(body)
    if indent:
        encoded = msgspec.json.format(encoded)
    return Response(encoded, CIMultiDict({"Content-Type": JSON_TYPE}), status)


def of_error(error: ApiError, request: Request | None = None, query: Mapping[str, str] | None = None) -> Response:
    """Return an error as Kubernetes' Status, in the representation that the request asks for.

    ServiceUnavailable gets no `Retry-After` header, because the server has already waited for the leader or the node's
    session. The header would make kubectl silently retry ten times, for more than a minute. Programs can read the delay
    from the Status.
    """
    status = error.to_document()
    if request is None:
        response = document(status, error.code)
        response.body += b"\n"
    else:
        try:
            representation = representation_of(request.headers.get("Accept", ""), protobuf=True)
        except ApiError:
            representation = PLAIN  # an error is sent even to a client that accepts no available representation
        response = of_status(request, query or {}, status, representation, error.code)
    if error.retry_after and error.reason != "ServiceUnavailable":
        response.headers["Retry-After"] = str(error.retry_after)
    if any(cause.reason == NODE_SIMULATED for cause in error.causes):
        response.phrase = error.message  # WebSocket clients show only the status line
    return response


def of_status(
    request: Request, query: Mapping[str, str], status: Any, representation: Representation, code: int = 200
) -> Response:
    """Return a Status response. In JSON it ends with a newline, as in Kubernetes."""
    whole = Representation(media=representation.media)
    response = of_bytes(request, query, msgspec.json.encode(status), whole, status=code)
    if whole.media == JSON_TYPE and not response.body.endswith(b"\n"):
        response.body += b"\n"
    return response


def of_bytes(
    request: Request,
    query: Mapping[str, str],
    body: bytes,
    representation: Representation = PLAIN,
    *,
    status: int = 200,
    warnings: Iterable[str] = (),
) -> Response:
    """Build a response from JSON bytes, converted to the requested media type."""
    note_response(body)
    headers: CIMultiDict[str] = CIMultiDict({hdrs.CONTENT_TYPE: representation.media})
    if representation.media == YAML_TYPE:
        body = yaml.dump(msgspec.json.decode(body), Dumper=yaml.CSafeDumper, sort_keys=True).encode()
    elif representation.media == PROTOBUF_TYPE:
        body = protobuf.from_json(body)
    elif is_pretty(request, query):
        body = msgspec.json.format(body, indent=2) + b"\n"
    if warnings:
        add_warnings(headers, warnings)
    return _compressible(request, body, headers, status)


def cached(request: Request, body: bytes, media: str, digest: str = "", *, forever: bool = False) -> Response:
    """Return a cacheable response, or 304 if the client already has `digest`. `forever` marks it as immutable."""
    headers: CIMultiDict[str] = CIMultiDict({"Content-Type": media, "Vary": "Accept-Encoding, Accept"})
    if digest:
        headers["ETag"] = f'"{digest}"'
    if forever:
        headers["Cache-Control"] = "public, immutable, max-age=31536000"
    if digest and digest in request.headers.get("If-None-Match", ""):
        return Response(b"", headers, 304)
    return _compressible(request, body, headers)


def _compressible(request: Request, body: bytes, headers: CIMultiDict[str], status: int = 200) -> Response:
    """Return a response that is marked for compression if it is long and the client accepts gzip."""
    if len(body) <= GZIP_ABOVE or "gzip" not in request.headers.get("Accept-Encoding", ""):
        return Response(body, headers, status)
    headers.setdefault("Vary", "Accept-Encoding")
    return Response(body, headers, status, needs_compression=True)


def is_pretty(request: Request, query: Mapping[str, str]) -> bool:
    """Return whether to indent a response: by the `pretty` parameter, or else by the User-Agent."""
    pretty = query.get("pretty")
    if pretty is not None:
        return pretty not in ("0", "false", "False")
    return request.headers.get(hdrs.USER_AGENT, "").startswith(INTERACTIVE_AGENTS)


def add_warnings(headers: CIMultiDict[str], warnings: Iterable[str]) -> None:
    """Add RFC 7234 warnings with code 299. If they exceed the total limit, truncate each and drop any excess."""
    texts = list(dict.fromkeys(warnings))
    if sum(map(len, texts)) > WARNINGS_LIMIT:
        texts = [text if len(text) <= WARNING_LIMIT else text[: WARNING_LIMIT - 1] + "…" for text in texts]
    remaining = WARNINGS_LIMIT
    for text in texts:
        remaining -= len(text)
        if remaining < 0:
            return
        line = f'299 - "{_quoted(text)}"'
        if line not in headers.getall("Warning", ()):
            headers.add("Warning", line)


def warnings_of(headers: CIMultiDict[str]) -> list[str]:
    """Return the texts that `add_warnings` has added."""
    quoted = [line.removeprefix('299 - "').removesuffix('"') for line in headers.getall("Warning", ())]
    return [re.sub(r"\\(.)", r"\1", text) for text in quoted]


def _quoted(text: str) -> str:
    printable = text if text.isprintable() else "".join(char if char.isprintable() else " " for char in text)
    return printable.replace("\\", "\\\\").replace('"', '\\"')
