"""Finds the layout of the less common kinds, and reads their related objects. `describe pod` does not load it."""

from __future__ import annotations

from typing import Final

from steersman._client.reads import Reads
from steersman.document import Document
from steersman_cli.commands.objects.descriptions import access, batch, network, policies, storage
from steersman_cli.commands.objects.descriptions.page import (
    Page,
    generic_lines,
)
from steersman_common.notfound import ignoring
from steersman_common.wellknown import SERVICE_NAME_LABEL

SLICES: Final = "discovery.k8s.io/v1/EndpointSlice"
DESCRIBERS: Final = access.DESCRIBERS | batch.DESCRIBERS | network.DESCRIBERS | policies.DESCRIBERS | storage.DESCRIBERS


async def describe_other_kind(client: Reads, page: Page, document: Document) -> None:
    """Describe an object of a built-in kind. Raises ApiError."""
    name = document["metadata"]["name"]
    namespace = document["metadata"].get("namespace", "")
    match document["kind"]:
        case "Service":
            slices = await _readable(client, SLICES, namespace, f"{SERVICE_NAME_LABEL}={name}")
            network.describe_service(page, document, slices or [])
        case "Ingress":
            services = await _readable(client, "v1/Service", namespace)
            slices = await _readable(client, SLICES, namespace)
            network.describe_ingress(page, document, None if slices is None else services, slices or [])
        case "Namespace":
            quotas = await _readable(client, "v1/ResourceQuota", name)
            policies.describe_namespace(page, document, quotas, await _readable(client, "v1/LimitRange", name))
        case kind:
            DESCRIBERS.get(kind, generic_lines)(page, document)


async def _readable(client: Reads, kind: str, namespace: str, labels: str = "") -> list[Document] | None:
    """List objects, or return None if the user may not."""
    with ignoring("Forbidden"):
        return list((await client.list(kind, namespace, labels=labels)).items)
    return None
