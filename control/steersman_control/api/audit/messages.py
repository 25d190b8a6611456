"""Describes a gRPC call as the equivalent REST request, so that one policy covers both interfaces.

Calls about objects name their kind, namespace and name; a batch is one entry for each of its writes. The other services
(cluster, streams, encryption) are logged as their rows in `control/steersman_control/api/methods.py` say. The URI of a call
is its method: `/steersman.v1.Objects/Get`.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Any, Final, NamedTuple

from google.protobuf.message import DecodeError
from google.protobuf.message_factory import GetMessageClass

from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman.v1 import scheduling_pb2
from steersman_control.api.audit.policy import Attributes
from steersman_control.api.heads import head_of
from steersman_control.api.messages import BATCH_LIMIT
from steersman_control.api.methods import GROUP, Action, Method, method_of
from steersman_control.ca.identity import Caller
from steersman_control.registry import Registry, Resource

POD_SUBRESOURCES: Final = ("binding", "eviction")  # a document posted to these has its own kind, and refers to a pod
_OBJECTS: Final = pb.DESCRIPTOR.services_by_name["Objects"].methods_by_name
OBJECT_METHODS: Final = {name: method_of(descriptor) for name, descriptor in _OBJECTS.items()}


class Entry(NamedTuple):
    """One audit entry of a call."""

    attributes: Attributes
    body: bytes = b""


class Target(NamedTuple):
    """The object or collection that a request is about."""

    resource: Resource
    namespace: str
    name: str


class _Fields:
    """The fields that have the same name and meaning in many request messages. Those that a message lacks are empty."""

    def __init__(self, request: Any) -> None:
        self.type: pb.Type | None = getattr(request, "type", None)
        self.object: pb.Object | None = getattr(request, "object", None)
        self.namespace: str = getattr(request, "namespace", "")
        self.name: str = getattr(request, "name", "")
        self.subresource: str = getattr(request, "subresource", "")
        self.dry_run: bool = getattr(request, "dry_run", False)


def attributes_of(
    method: Method, request: Any, caller: Caller, registry: Registry, **client_attributes: Any
) -> Iterator[Entry]:
    """Yield the audit entries of a call. `client_attributes` holds `user_agent` and `sources`."""
    action = method.row.audited_as
    assert action is not None
    call = Attributes(caller, action.verb, method.path, **client_attributes)
    if isinstance(request, pb.BatchRequest):
        for write in request.writes:
            if operation := write.WhichOneof("write"):
                single = OBJECT_METHODS[operation.capitalize()]
                yield from attributes_of(single, getattr(write, operation), caller, registry, **client_attributes)
    elif isinstance(request, scheduling_pb2.OffersRequest | scheduling_pb2.FitRequest | scheduling_pb2.BindRequest):
        yield from _of_scheduling(call, request)
    elif action.resource:
        yield _of_cluster(call, action, request)
    else:
        yield _of_objects(call, request, registry)


def _of_scheduling(
    call: Attributes, request: scheduling_pb2.OffersRequest | scheduling_pb2.FitRequest | scheduling_pb2.BindRequest
) -> Iterator[Entry]:
    """Log a look at the pending pods as a list, and each placement as a binding."""
    pods = replace(call, verb="list", group="", version="v1", resource="pods")
    if not isinstance(request, scheduling_pb2.BindRequest):
        yield Entry(pods)
        return
    for pod in request.placements[:BATCH_LIMIT]:  # a longer request is refused
        yield Entry(replace(pods, verb="create", subresource="binding", namespace=pod.namespace, name=pod.name))


def _of_cluster(call: Attributes, action: Action, request: Any) -> Entry:
    """Log a call about something that is no object, such as a member or a join token."""
    path = f"{call.path}?dryRun=All" if _Fields(request).dry_run else call.path
    name = action.name_in(request)
    return Entry(replace(call, path=path, group=GROUP, version="v1", resource=action.resource, name=name))


def _of_objects(call: Attributes, request: Any, registry: Registry) -> Entry:
    """Log a call about objects. Without a known kind, only its verb and path are logged."""
    if isinstance(request, pb.UndoRequest) and request.dry_run:
        call = replace(call, verb="get")
    fields = _Fields(request)
    try:
        target = _target_of(request, registry)
    except ApiError:
        target = None
    if target is None:
        return Entry(call)
    attributes = replace(
        call,
        group=target.resource.group,
        version=target.resource.version,
        resource=target.resource.plural,
        subresource=fields.subresource,
        namespace=target.namespace if target.resource.namespaced else "",
        name=target.name,
    )
    if isinstance(request, pb.PatchRequest):
        return Entry(attributes, request.patch)
    return Entry(attributes, b"" if fields.object is None else fields.object.json)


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


def _target_of(request: Any, registry: Registry) -> Target | None:
    """Return what a request is about, or None if it names no kind. Raises ApiError for an unknown kind."""
    fields = _Fields(request.list if isinstance(request, pb.DeleteCollectionRequest) else request)
    sent = fields.object
    head = head_of(b"{}" if sent is None else sent.json)
    name = fields.name or head.metadata.name
    namespace = fields.namespace or head.metadata.namespace
    if fields.subresource in POD_SUBRESOURCES:
        return Target(registry.find(kind="Pod"), namespace or "default", name)
    if (kind := fields.type) is not None and (kind.kind or kind.resource):
        resource = registry.find(api_version=kind.api_version, kind=kind.kind, name=kind.resource)
        return Target(resource, namespace or "", name)
    if sent is None:
        return None
    # A request with only an object is about that object, whatever its other fields say.
    resource = registry.find(api_version=sent.api_version or head.api_version or "", kind=sent.kind or head.kind or "")
    return Target(resource, head.metadata.namespace or fields.namespace or "default", head.metadata.name or fields.name)
