"""Asks a cluster for the settings that decide how a project is converted."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from fnmatch import fnmatchcase

from steersman.client import AsyncClient
from steersman.config import ClusterConfig
from steersman.errors import ApiError
from steersman.types import Node
from steersman_common.clusterimages.cluster_registry import ClusterRegistry


async def allowed_sysctls(client: AsyncClient, cluster: ClusterConfig, names: Collection[str]) -> set[str]:
    """Return those of some unsafe sysctls that every ready node allows. Return none if the nodes cannot be asked."""
    try:
        nodes = [node.name for node in await client.list(Node) if node.ready]
        allowed = set(names) if nodes else set()
        for node in nodes:
            if not allowed:
                break
            patterns = await asyncio.to_thread(_patterns_of, cluster, node)
            allowed = {name for name in allowed if any(fnmatchcase(name, pattern) for pattern in patterns)}
    except (ApiError, OSError, ValueError):
        return set()
    return allowed


def _patterns_of(cluster: ClusterConfig, node: str) -> list[str]:
    """Read a node's --allowed-unsafe-sysctls. Raises ApiError."""
    with ClusterRegistry.of(cluster) as registry:
        configuration = registry.document(f"api/v1/nodes/{node}/proxy/configz")
    return list(configuration.get("kubeletconfig", {}).get("allowedUnsafeSysctls") or ())
