"""Reduces the reply to a write, so that it shows no more than Kubernetes shows for the same verb.

Kubernetes answers a binding, an eviction and most completed deletions with a Status. REST does so too. gRPC returns the
object, so a caller who may not get the object receives only its identity.
"""

from __future__ import annotations

from typing import Final

import msgspec

from steersman.v1 import objects_pb2 as pb
from steersman_control.api.authorization import Access, Authorizer
from steersman_control.ca.identity import Caller
from steersman_control.registry import Resource
from steersman_control.registry.kinds.core import BINDINGS

STATUS_SUBRESOURCES: Final = frozenset(("binding", "eviction"))
# Kinds for which a completed deletion returns the last state, as in Kubernetes' registries (ReturnDeletedObject).
RETURN_DELETED_OBJECT: Final = frozenset(
    (
        "csidrivers.storage.k8s.io",
        "csinodes.storage.k8s.io",
        "deviceclasses.resource.k8s.io",
        "devicetaintrules.resource.k8s.io",
        "namespaces",
        "persistentvolumeclaims",
        "persistentvolumes",
        "pods",
        "podtemplates",
        "resourceclaims.resource.k8s.io",
        "resourceclaimtemplates.resource.k8s.io",
        "resourcequotas",
        "resourceslices.resource.k8s.io",
        "serviceaccounts",
        "services",
        "storageclasses.storage.k8s.io",
        "volumeattachments.storage.k8s.io",
        "volumeattributesclasses.storage.k8s.io",
    )
)


def is_status(resource: Resource, subresource: str, response: pb.WriteResponse) -> bool:
    """Whether Kubernetes answers a write with a Status instead of the object."""
    if subresource in STATUS_SUBRESOURCES or resource is BINDINGS:
        return True
    return response.outcome == pb.WriteResponse.DELETED and resource.qualified not in RETURN_DELETED_OBJECT


def reduced(
    authorizer: Authorizer, caller: Caller, resource: Resource, subresource: str, response: pb.WriteResponse
) -> pb.WriteResponse:
    """Return the response that a caller may see."""
    if not is_status(resource, subresource, response):
        return response
    written = response.object
    access = Access("get", resource.group, resource.plural, written.namespace, written.name)
    if authorizer.refusal(caller, access) is None:
        return response
    metadata = {"name": written.name, "namespace": written.namespace}
    uid = "" if subresource else written.uid  # the Status of a deletion has it
    identity = pb.Object(
        api_version=written.api_version,
        kind=written.kind,
        namespace=written.namespace,
        name=written.name,
        uid=uid,
        revision=written.revision,
        json=msgspec.json.encode({"apiVersion": written.api_version, "kind": written.kind, "metadata": metadata}),
    )
    return pb.WriteResponse(object=identity, outcome=response.outcome, warnings=response.warnings)
