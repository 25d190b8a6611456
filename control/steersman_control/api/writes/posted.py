"""Admission for an object that is posted to a pod and never stored: a Binding or an Eviction."""

from __future__ import annotations

from typing import Any

from steersman.document import Document
from steersman_control import admission
from steersman_control.api.context import ApiContext


def addressed(document: Document, namespace: str, name: str) -> Document:
    """Return a copy of a posted object with the pod's namespace and name."""
    metadata = document.get("metadata")
    metadata = metadata if isinstance(metadata, dict) else {}
    return {**document, "metadata": {**metadata, "name": name, "namespace": namespace}}


async def admit_posted(context: ApiContext, request: admission.Request, responses: dict[bytes, Any]) -> None:
    """Pass a request through webhooks and policies, which may replace its document. Raises ApiError.

    `responses` caches the webhooks' responses for a write that is planned again.
    """
    webhooks = context.webhooks_for(request.resource)
    if webhooks is None:
        return
    view = context.admission_view(context.namespace_of(request.resource, request.subject))
    await webhooks.mutate(request, view, responses)
    await webhooks.validate(request, view, responses)
