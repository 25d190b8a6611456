"""Describes a gRPC call as the equivalent REST request, so that one policy covers both interfaces.

Calls about objects name their kind, namespace and name; a batch is one entry for each of its writes. The other services
(cluster, streams, encryption) are logged as their rows in `control/api/methods.py` say. The URI of a call
is its method: `/steersman.v1.Objects/Get`.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final

from google.protobuf.message import DecodeError
from google.protobuf.message_factory import GetMessageClass

from control.api.audit.policy import Attributes
from control.api.heads import head_of
from control.api.messages import BATCH_LIMIT
from control.api.methods import GROUP, Method, method_of
from control.ca.identity import Caller
from control.registry import Registry
from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman.v1 import scheduling_pb2

POD_SUBRESOURCES: Final = ("binding", "eviction")  # a document posted to these has its own kind, and refers to a pod
_OBJECTS: Final = pb.DESCRIPTOR.services_by_name["Objects"].methods_by_name
OBJECT_METHODS: Final = {name: method_of(descriptor) for name, descriptor in _OBJECTS.items()}


def attributes_of(
    method: Method, request: Any, caller: Caller, registry: Registry, **client_attributes: Any
) -> Iterator[tuple[Attributes, bytes]]:
    """Yield the attributes and the request body of each audit entry of a call.

    `client_attributes` holds `user_agent` and `sources`.
    """
    if isinstance(request, pb.BatchRequest):
        for write in request.writes:
            operation = write.WhichOneof("write")
            if operation:
                single = OBJECT_METHODS[operation.capitalize()]
                yield from attributes_of(single, getattr(write, operation), caller, registry, **client_attributes)
        return
    action, path = method.audited_as, method.path
    assert action is not None
    if isinstance(request, scheduling_pb2.OffersRequest | scheduling_pb2.FitRequest | scheduling_pb2.BindRequest):
        pods = Attributes(caller, "list", path, "", "v1", "pods", **client_attributes)
        if not isinstance(request, scheduling_pb2.BindRequest):
            yield pods, b""
        for pod in getattr(request, "placements", ())[:BATCH_LIMIT]:  # a longer request is refused
            yield replace(pods, verb="create", subresource="binding", namespace=pod.namespace, name=pod.name), b""
        return
    is_dry_run = getattr(request, "dry_run", False)
    if action.resource:
        name, path = action.name_in(request), f"{path}?dryRun=All" if is_dry_run else path
        yield Attributes(caller, action.verb, path, GROUP, "v1", action.resource, name=name, **client_attributes), b""
        return
    verb = "get" if isinstance(request, pb.UndoRequest) and is_dry_run else action.verb
    target = _target_of(request, registry)
    if target is None:
        yield Attributes(caller, verb, path, **client_attributes), b""
        return
    resource, namespace, name = target
    yield (
        Attributes(
            caller,
            verb,
            path,
            resource.group,
            resource.version,
            resource.plural,
            getattr(request, "subresource", ""),
            namespace if resource.namespaced else "",
            name,
            **client_attributes,
        ),
        _body(request),
    )


def simulated_reads(method: str, data: bytes, caller: Caller, registry: Registry) -> Iterator[Attributes]:
    """Yield the reads of real objects that a call inside a simulation performs. `data` is its serialized request.

    A simulated write changes nothing, but its response shows the object.
    """
    descriptor = _OBJECTS.get(method)
    if descriptor is None:
        return
    try:
        request = GetMessageClass(descriptor.input_type).FromString(data)
    except DecodeError:
        return  # the simulation rejects the malformed request
    for attributes, _ in attributes_of(OBJECT_METHODS[method], request, caller, registry):
        if attributes.resource and attributes.verb != "create":
            verb = "list" if attributes.verb in ("list", "watch", "deletecollection") else "get"
            yield replace(attributes, verb=verb)


def _target_of(request: Any, registry: Registry) -> tuple[Any, str, str] | None:
    """Return the resource, namespace and name that a request targets, or None if they cannot be determined."""
    listing = request.list if isinstance(request, pb.DeleteCollectionRequest) else request
    kind: pb.Type | None = getattr(listing, "type", None)
    namespace, name = getattr(listing, "namespace", ""), getattr(listing, "name", "")
    document = head_of(request.object.json if hasattr(request, "object") else b"{}")
    metadata = document.metadata
    try:
        if getattr(request, "subresource", "") in POD_SUBRESOURCES:
            return registry.find(kind="Pod"), namespace or metadata.namespace or "default", name or metadata.name
        if kind is not None and (kind.kind or kind.resource):
            resource = registry.find(api_version=kind.api_version, kind=kind.kind, name=kind.resource)
            return resource, namespace or metadata.namespace or "", name or metadata.name
        if not hasattr(request, "object"):
            return None
        resource = registry.find(
            api_version=request.object.api_version or document.api_version or "",
            kind=request.object.kind or document.kind or "",
        )
        return resource, metadata.namespace or namespace or "default", metadata.name or name
    except ApiError:
        return None


def _body(request: Any) -> bytes:
    if isinstance(request, pb.PatchRequest):
        return request.patch
    return bytes(request.object.json) if hasattr(request, "object") else b""
