"""Warns about the typed fields of a write request that had no effect, and say something else than the write did.

A request can name its object several times: in its own fields, in the typed fields of its `Object`, and in the JSON
document. Only one of them counts. A field that agrees gets no warning, so a client can send back an Object that it has
read. Neither does the `namespace` of a Create or an Apply, which is only a default. REST has no such fields.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple

from google.protobuf.message import Message

from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_control.registry import IGNORE, Registry, codec


class _Ignored(NamedTuple):
    """A field of a request, with the value that it had and the value that the write used."""

    field: str
    sent: str | int
    used: Any
    advice: str


def add_warnings(kinds: Registry, request: Message, response: Any) -> None:
    """Add warnings to the response of a write call."""
    if isinstance(request, pb.BatchRequest):
        for write, result in zip(request.writes, response.results, strict=True):
            if result.HasField("response"):
                add_warnings(kinds, getattr(write, str(write.WhichOneof("write"))), result.response)
        return
    for ignored in _ignored_fields(kinds, request, response):
        if ignored.sent and str(ignored.sent) != ignored.used:
            used = f', and "{ignored.used}" was used' if ignored.used else ""
            response.warnings.append(f'{ignored.field}: "{ignored.sent}" was ignored{used}: {ignored.advice}')


def _ignored_fields(kinds: Registry, request: Message, response: Any) -> Iterator[_Ignored]:
    match request:
        case pb.CreateRequest():
            yield from _of_type(kinds, request.type, "type")
            yield from _of_object(request, response.object)
            yield _Ignored("name", request.name, response.object.name, "set metadata.name in object.json")
        case pb.UpdateRequest():
            yield from _of_type(kinds, request.type, "type")
            yield from _of_update(kinds, request, response.object)
        case pb.ApplyRequest():
            yield from _of_object(request, response.object)
        case pb.PatchRequest() | pb.DeleteRequest():
            yield from _of_type(kinds, request.type, "type")
        case pb.DeleteCollectionRequest():
            yield from _of_type(kinds, request.list.type, "list.type")


def _of_object(
    request: pb.CreateRequest | pb.UpdateRequest | pb.ApplyRequest, written: pb.Object
) -> Iterator[_Ignored]:
    sent = request.object
    if not any((sent.api_version, sent.kind, sent.namespace, sent.name, sent.uid, sent.revision)):
        return  # the usual case needs no parsing
    document, _ = codec.parse(sent.json, IGNORE)
    metadata = document.get("metadata")
    metadata = metadata if isinstance(metadata, dict) else {}
    for field, value, used, path in (
        ("api_version", sent.api_version, document.get("apiVersion") or written.api_version, "apiVersion"),
        ("kind", sent.kind, document.get("kind") or written.kind, "kind"),
        ("namespace", sent.namespace, written.namespace, "metadata.namespace"),
        ("name", sent.name, written.name, "metadata.name"),
        ("uid", sent.uid, metadata.get("uid"), "metadata.uid"),
        ("revision", sent.revision, metadata.get("resourceVersion"), "metadata.resourceVersion"),
    ):
        yield _Ignored(f"object.{field}", value, used, f"set {path} in object.json")


def _of_update(kinds: Registry, request: pb.UpdateRequest, written: pb.Object) -> Iterator[_Ignored]:
    expected = set()
    if request.subresource == "scale":
        parent = _kind(kinds, request.type) if request.HasField("type") else request.object.kind
        if request.object.kind == parent:
            expected |= {"object.api_version", "object.kind"}
    if request.options.HasField("cause"):
        expected.add("object.namespace")  # the Python SDK always sends a cause, and its default namespace here
    for ignored in _of_object(request, written):
        if ignored.field not in expected:
            yield ignored
    if not request.HasField("type"):
        yield _Ignored("namespace", request.namespace, written.namespace, "it is read only together with type")
        yield _Ignored("name", request.name, written.name, "it is read only together with type")


def _of_type(kinds: Registry, sent: pb.Type, field: str) -> Iterator[_Ignored]:
    if not sent.kind or not sent.resource:
        return
    advice = "set either kind or resource"
    used = _kind(kinds, sent)
    yield _Ignored(f"{field}.kind", sent.kind, used, advice)
    if _kind(kinds, pb.Type(api_version=sent.api_version, resource=sent.resource)) != used:
        yield _Ignored(f"{field}.resource", sent.resource, used, advice)


def _kind(kinds: Registry, sent: pb.Type) -> str:
    """Return the kind that a Type selects. The write has succeeded, so a Type that selects none is no error."""
    try:
        return kinds.find(api_version=sent.api_version, kind=sent.kind, name=sent.resource).kind
    except ApiError:
        return sent.kind or sent.resource
