"""Creates a project's namespace."""

from __future__ import annotations

import asyncio

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman_cli.compose.conversion._claims import MANAGED_BY, PROJECT
from steersman_cli.compose.releases._removal import MANAGER_NAME
from steersman_cli.compose.releases._states import POLL_S


async def ensure(client: AsyncClient, namespace: str, project: str) -> None:
    """Create the namespace. If it is still terminating after `down`, wait until it is gone."""
    metadata = {"name": namespace, "labels": {MANAGED_BY: MANAGER_NAME, PROJECT: project}}
    while True:
        try:
            await client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": metadata})
        except ApiError as error:
            if error.reason == "Forbidden":  # a user with a role in an existing namespace can still use it
                await client.get("namespaces", namespace)
            elif error.reason != "AlreadyExists":
                raise
            elif await _is_terminating(client, namespace):
                await asyncio.sleep(POLL_S)
                continue
        return


async def _is_terminating(client: AsyncClient, name: str) -> bool:
    namespaces = (await client.list("namespaces", fields=f"metadata.name={name}")).items
    return all("deletionTimestamp" in namespace["metadata"] for namespace in namespaces)
