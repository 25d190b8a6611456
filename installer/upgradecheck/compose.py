"""The check of Compose projects before a rollback."""

from __future__ import annotations

from collections.abc import AsyncIterator

from steersman.client import AsyncClient
from steersman.types import Service
from steersman_common.network.virtualaddresses import is_virtual
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_common.text.shell import shell_command


async def virtual_addresses(client: AsyncClient) -> AsyncIterator[str]:
    """Yield the command that restarts each project whose containers may hold an address that 0.9.0 does not forward."""
    projects = set()
    for service in await client.list(Service):
        if is_virtual(service) and COMPOSE_PROJECT in service.metadata.labels:
            projects.add((service.namespace, service.metadata.labels[COMPOSE_PROJECT]))
    for namespace, project in sorted(projects):
        yield shell_command("steer -n {} compose -p {} restart", namespace, project)
