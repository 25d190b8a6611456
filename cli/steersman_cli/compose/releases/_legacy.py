"""Handles the services that Steersman 0.2.0 started.

Their pods have no config hash, and the current conversion produces different pods. Bind mounts and anonymous volumes
had no claims, so `up` refuses to replace such a container while it holds data.
"""

from __future__ import annotations

from steersman.client import AsyncClient
from steersman.document import Document
from steersman_cli.compose.conversion import _binds, _pods
from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.releases import _unsaved
from steersman_cli.compose.releases._states import Service


def loses_restarts(old: Document, service: Document) -> bool:
    """Whether the workload `old` restarts a container only because 0.2.0 did so by default."""
    return old["kind"] == "Deployment" and not _pods.restart_policy(service)[0]


async def paths_at_risk(client: AsyncClient, old: Service, conversion: Conversion, name: str) -> list[str]:
    """Return the bind mounts and anonymous volumes whose data would be lost with the service's running containers."""
    new = conversion.services[name][-1]
    paths = _binds.unsaved_paths(old.workload, new, conversion.shared)
    emptied = _binds.emptied_paths(old.workload, new)
    return list(dict.fromkeys((*paths, *await _unsaved.with_files(client, old, emptied))))
