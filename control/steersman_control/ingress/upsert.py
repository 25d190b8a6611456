"""Writes the objects that the ingress controllers keep for themselves."""

from __future__ import annotations

from typing import Any

from steersman import AsyncClient
from steersman_common.notfound import or_none


async def upsert(client: AsyncClient, document: dict[str, Any]) -> None:
    """Merge a document into its object, or create the object. Lists are replaced. Raises ApiError.

    Unlike `apply`, this keeps no copy in an annotation, which would limit the object to 256 KiB.
    """
    kind, metadata = f"{document['apiVersion']}/{document['kind']}", document["metadata"]
    if await or_none(client.patch(kind, metadata["name"], document, metadata["namespace"], format="merge")) is None:
        await client.create(document)
