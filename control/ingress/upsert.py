"""Writes the objects that the ingress controllers keep for themselves."""

from __future__ import annotations

from typing import Any

from steersman import ApiError, AsyncClient


async def upsert(client: AsyncClient, document: dict[str, Any]) -> None:
    """Merge a document into its object, or create the object. Lists are replaced. Raises ApiError.

    Unlike `apply`, this keeps no copy in an annotation, which would limit the object to 256 KiB.
    """
    kind, metadata = f"{document['apiVersion']}/{document['kind']}", document["metadata"]
    try:
        await client.patch(kind, metadata["name"], document, metadata["namespace"], format="merge")
    except ApiError as error:
        if error.reason != "NotFound":
            raise
        await client.create(document)
