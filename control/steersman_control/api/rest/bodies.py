"""Reads request bodies within size and time limits, and converts YAML and protobuf to JSON.

YAML becomes JSON node by node, so that keys that occur twice still occur twice in the JSON, where decoding finds them.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Any, Final

import msgspec
import yaml
from aiohttp import web

from steersman import goyaml
from steersman.errors import ApiError, bad_request, too_large
from steersman.v1 import objects_pb2 as pb
from steersman_control.api import audit
from steersman_control.api.limits import BODY_BYTES
from steersman_control.api.rest import protobuf
from steersman_control.api.rest.negotiation import JSON_TYPE, PROTOBUF_TYPE, YAML_TYPE
from steersman_control.api.rest.request import Request
from steersman_control.registry.codec import VALUE_LIMIT

BODY_LIMIT: Final = BODY_BYTES
BODY_TIMEOUT_S: Final = 30.0  # the time for the whole body to arrive, so that a slow client cannot hold a request open
YAML_DEPTH: Final = 100
YAML_NODES: Final = 2 * VALUE_LIMIT  # keys are nodes too
MAX_INLINE_YAML_BYTES: Final = 32 << 10  # longer YAML takes milliseconds to read, and is read in a thread
ALIAS_BUDGET_BYTES: Final = 64 << 10  # JSON that aliases may expand to, in addition to eight times the body
YAML_TYPES: Final = (YAML_TYPE, "application/x-yaml", "text/yaml", "application/vnd.kubernetes.yaml")
APPLY_TYPE: Final = "application/apply-patch+yaml"
PATCH_FORMATS: Final = {
    "application/json-patch+json": pb.PatchRequest.JSON,
    "application/merge-patch+json": pb.PatchRequest.MERGE,
    "application/strategic-merge-patch+json": pb.PatchRequest.STRATEGIC,
    APPLY_TYPE: pb.PatchRequest.APPLY,
}


async def read(request: Request) -> bytes:
    """Read the whole body. Raises ApiError 413, 408, 415."""
    if request.headers.get("Content-Encoding", "identity") != "identity":
        raise ApiError(
            "UnsupportedMediaType",
            "compressed request bodies are not supported: send the body without Content-Encoding",
        )
    if request.body is not None:
        return request.body
    stream = request.stream()
    length = stream.content_length
    if length is not None and length > BODY_LIMIT:
        raise _too_large(f"{length} bytes")
    if not stream.can_read_body:
        return b""
    try:
        async with deadline():
            return await stream.read()
    except web.HTTPRequestEntityTooLarge:
        raise _too_large("more") from None


@asynccontextmanager
async def deadline() -> AsyncIterator[None]:
    """Limit the time for reading a body, so that a slow client cannot keep its seat. Raises ApiError 408."""
    try:
        async with asyncio.timeout(BODY_TIMEOUT_S):
            yield
    except TimeoutError:
        raise ApiError(
            "Timeout", f"the request body was not received within {BODY_TIMEOUT_S:g} s", code=408, retry_after=1
        ) from None


def _too_large(size: str) -> ApiError:
    return too_large(f"Request entity too large: limit is {BODY_LIMIT} bytes, the body has {size}")


async def read_object(request: Request) -> bytes:
    """Read a body that holds an object, as JSON. Raises ApiError 400, 413, 415."""
    media = media_of(request)
    if media in ("", JSON_TYPE):
        body = await read(request)
    elif media in YAML_TYPES:
        body = await read(request)
        body = await _from_yaml(body) if body else body
    elif media == PROTOBUF_TYPE:
        body = await read(request)
        body = protobuf.to_json(body) if body else body
    elif request.method != "DELETE" or (body := await read(request)):  # the type of an absent body does not matter
        raise _media_type_error(media, JSON_TYPE, YAML_TYPE, PROTOBUF_TYPE)
    audit.note_request(body)
    return body


async def read_patch(request: Request, *, strict: bool = False) -> bytes:
    """Read a patch in any format. If `strict`, YAML must not repeat a key. Raises ApiError 400, 413, 408, 415."""
    body = await read(request)
    if media_of(request) == APPLY_TYPE and not _is_json_object(body):
        body = await _from_yaml(body, strict=strict)  # the media type says YAML, but most clients send JSON
    audit.note_request(body)
    return body


def _is_json_object(body: bytes) -> bool:
    """Tell JSON from a YAML flow mapping, which also begins with a brace."""
    if not body.lstrip().startswith(b"{"):
        return False
    try:
        msgspec.json.decode(body, type=msgspec.Raw)
    except msgspec.DecodeError:
        return False
    except RecursionError:
        pass  # decoding reports it
    return True


async def _from_yaml(body: bytes, *, strict: bool = False) -> bytes:
    if len(body) > MAX_INLINE_YAML_BYTES:
        return await asyncio.to_thread(json_of_yaml, body, strict=strict)
    return json_of_yaml(body, strict=strict)


def media_of(request: Request) -> str:
    """Return the body's media type without parameters, or "" if there is none."""
    content_type = request.headers.get("Content-Type", "")
    return content_type if content_type == JSON_TYPE else content_type.partition(";")[0].strip().lower()


def patch_format(request: Request) -> pb.PatchRequest.Format.ValueType:
    """Return the patch format of a PATCH request's body. Raises ApiError 415."""
    media = media_of(request)
    body_format = PATCH_FORMATS.get(media)
    if body_format is None:
        raise _media_type_error(media, *PATCH_FORMATS)
    return body_format


def _media_type_error(media: str, *supported: str) -> ApiError:
    return ApiError(
        "UnsupportedMediaType",
        f"the body of the request was in an unknown format ({media or 'no Content-Type'}) - "
        f"accepted media types include: {', '.join(supported)}",
    )


def json_of_yaml(data: bytes, *, strict: bool = False) -> bytes:
    """Convert a YAML document to JSON. Duplicate keys are kept, or refused if `strict`. Raises ApiError 400, 413."""
    try:
        loader = goyaml.Loader(data, YAML_NODES)
        try:
            node = loader.get_single_node()
            if node is None:
                return b"null"
            if strict:
                _refuse_repeated(node)
            out: list[bytes] = []
            _write(node, out, [min(BODY_LIMIT, ALIAS_BUDGET_BYTES + 8 * len(data))], 0)
        finally:
            loader.dispose()
    except (yaml.YAMLError, ValueError, UnicodeDecodeError) as error:
        message = " ".join(str(error).split())
        raise bad_request(f"the body is not valid YAML: {message}") from None
    except RecursionError:
        raise bad_request(f"the body is nested too deeply: at most {YAML_DEPTH} levels are accepted") from None
    return b"".join(out)


_encode: Final = msgspec.json.encode


def _refuse_repeated(root: Any) -> None:
    """Reject duplicate YAML keys.

    Raises ApiError 400 with the line of each duplicate, as Kubernetes' YAML reader does.
    """
    repeated: list[tuple[int, str]] = []
    seen: set[int] = set()  # with aliases, one node can be reached by many paths
    stack = [root]
    while stack:
        node = stack.pop()
        if id(node) in seen or isinstance(node, yaml.ScalarNode):
            continue
        seen.add(id(node))
        if isinstance(node, yaml.SequenceNode):
            stack += node.value
            continue
        keys: set[str] = set()
        for key, value in node.value:
            stack.append(value)
            name = goyaml.key(key)
            if name in keys and key.tag != goyaml.MERGE:
                repeated.append((key.start_mark.line + 1, name))
            keys.add(name)
    if repeated:
        lines = "".join(f'\n  line {line}: key "{name}" already set in map' for line, name in sorted(repeated))
        raise bad_request(f"error strict decoding YAML: error converting YAML to JSON: yaml: unmarshal errors:{lines}")


def _write(node: Any, out: list[bytes], budget: list[int], depth: int) -> None:
    """Append a node's JSON to `out`. `budget[0]` is the number of bytes left, which limits the expansion of aliases."""
    if depth > YAML_DEPTH:
        raise bad_request(f"the body is nested too deeply: at most {YAML_DEPTH} levels are accepted")
    if isinstance(node, yaml.MappingNode):
        out.append(b"{")
        for index, (key, value) in enumerate(_pairs(node, budget, depth)):
            out.append(b"," * bool(index) + _encode(goyaml.key(key)) + b":")
            _spend(budget, len(out[-1]))
            _write(value, out, budget, depth + 1)
        out.append(b"}")
    elif isinstance(node, yaml.SequenceNode):
        out.append(b"[")
        for index, value in enumerate(node.value):
            if index:
                out.append(b",")
            _write(value, out, budget, depth + 1)
        out.append(b"]")
    else:
        out.append(_encode(goyaml.scalar(node)))
    _spend(budget, len(out[-1]) + 2)


def _spend(budget: list[int], size: int) -> None:
    budget[0] -= size
    if budget[0] < 0:
        raise _too_large("more than that after expanding YAML aliases")


def _pairs(node: Any, budget: list[int], depth: int) -> list[tuple[Any, Any]]:
    """Return a mapping's pairs. A merge key (<<) applies at its position: it overrides earlier keys, but not later ones."""
    if depth > YAML_DEPTH:
        raise bad_request(f"the body is nested too deeply: at most {YAML_DEPTH} levels are accepted")
    pairs: list[tuple[Any, Any]] = node.value
    if all(key.tag != goyaml.MERGE for key, _ in pairs):
        return pairs
    pairs_by_key: dict[str, list[tuple[Any, Any]]] = {}  # by key; several if the key is repeated
    merged: set[str] = set()
    for key, value in pairs:
        if key.tag != goyaml.MERGE:
            name = goyaml.key(key)
            if name in merged:
                merged.remove(name)
                del pairs_by_key[name]
            pairs_by_key.setdefault(name, []).append((key, value))
            continue
        for source in reversed(value.value if isinstance(value, yaml.SequenceNode) else (value,)):
            if not isinstance(source, yaml.MappingNode):
                raise bad_request("the value of a YAML merge key (<<) must be a mapping or a list of mappings")
            _spend(budget, 2 * len(source.value))
            source_pairs = {goyaml.key(pair[0]): [pair] for pair in _pairs(source, budget, depth + 1)}
            merged |= source_pairs.keys()
            pairs_by_key |= source_pairs
    return [pair for duplicates in pairs_by_key.values() for pair in duplicates]
