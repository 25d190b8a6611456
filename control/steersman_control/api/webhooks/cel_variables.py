"""The CEL variables of admission policies and match conditions, including `authorizer`."""

from __future__ import annotations

from typing import Any

from steersman.document import Document
from steersman_control import cel
from steersman_control.admission import Request, View
from steersman_control.api.authorization import Access
from steersman_control.api.context import ApiContext
from steersman_control.api.webhooks.matching import review_request
from steersman_control.ca.identity import Caller, service_account
from steersman_control.registry import Resource


def values_of(
    context: ApiContext, request: Request, view: View, sent: Resource, params: Document | None = None
) -> dict[str, Any]:
    """Return the variables' values. `steersman_control.registry.policies.environment` has their types.

    `sent` is the resource in the version that the client requested.
    """
    return {
        "object": request.document,
        "oldObject": request.old,
        "request": review_request(request, sent),
        "authorizer": _authorizer(context, request),
        "params": params,
        "namespaceObject": view.namespace,
    }


def _authorizer(context: ApiContext, request: Request) -> cel.Authorizer:
    def ask(check: cel.ResourceAttributes, verb: str) -> str | None:
        caller: Caller = request.caller if check.account is None else service_account(*check.account)
        if check.path:
            return context.authorizer.refusal(caller, Access(verb, path=check.path))
        access = Access(verb, check.group, check.resource, check.namespace, check.name, check.subresource)
        return context.authorizer.refusal(caller, access)

    resource = request.resource
    attributes = cel.ResourceAttributes(
        group=resource.group,
        resource=resource.plural,
        subresource=request.subresource,
        namespace=request.namespace,
        name=request.name,
    )
    return cel.Authorizer(ask, attributes)
