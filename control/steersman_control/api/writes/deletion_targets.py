"""Refuses a gRPC deletion whose fields name different objects. REST requests name their objects only once.

Other writes only warn about a field that they ignore (`steersman_control.api.grpc.ignored_fields`). A warning would come too late
for a deletion, because the ignored field may have been meant to spare an object.
"""

from __future__ import annotations

from steersman.errors import ApiError, bad_request
from steersman.v1 import objects_pb2 as pb
from steersman_control.api.context import ApiContext
from steersman_control.api.selection import Selection
from steersman_control.registry import Resource


def resource_to_delete(context: ApiContext, sent: pb.Type, field: str = "type") -> Resource:
    """Return the resource that a Type names. Raises ApiError if its kind and its resource name different ones."""
    resource = context.resource(sent)
    if sent.kind and sent.resource not in ("", sent.kind):  # the SDK sends "group/v1/Kind" in both fields
        by_kind = _find(context, pb.Type(api_version=sent.api_version, kind=sent.kind))
        by_name = _find(context, pb.Type(api_version=sent.api_version, resource=sent.resource))
        if by_kind is not None and by_name is not None and by_kind.kind != by_name.kind:
            raise bad_request(
                f'{field}.kind "{sent.kind}" and {field}.resource "{sent.resource}" name different kinds, '
                "so nothing was deleted: set either kind or resource"
            )
    return resource


def check_collection(
    context: ApiContext, request: pb.DeleteCollectionRequest, resource: Resource, selection: Selection
) -> None:
    """Raise ApiError 400 if the request's `delete` names other objects than its `list` selects."""
    deletion = request.delete
    if deletion.type.kind or deletion.type.resource:
        named = _find(context, deletion.type)
        if named is None or named.qualified != resource.qualified:
            raise _mismatch("type", deletion.type.kind or deletion.type.resource, "set the kind in list.type")
    if deletion.namespace not in ("", request.list.namespace):
        raise _mismatch("namespace", deletion.namespace, "set the namespace in list.namespace")
    if deletion.name not in ("", selection.name):
        raise _mismatch("name", deletion.name, "call Delete to delete one object")


def _find(context: ApiContext, sent: pb.Type) -> Resource | None:
    try:
        return context.resource(sent)
    except ApiError:
        return None


def _mismatch(field: str, value: str, advice: str) -> ApiError:
    return bad_request(f'delete.{field} "{value}" differs from what list selects, so nothing was deleted: {advice}')
