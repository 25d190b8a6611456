"""Asks a cluster for the settings that decide how a project is converted."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from fnmatch import fnmatchcase

from steersman.client import AsyncClient
from steersman.config import ClusterConfig
from steersman.errors import ApiError
from steersman.types import KubeObject, Node
from steersman_cli.compose.convert import Conversion
from steersman_cli.compose.notes import Finding
from steersman_common.cluster import versions
from steersman_common.notfound import ignoring
from steersman_common.pods.containeroptions import RECENT_SINCE, valid_options_of
from steersman_storage.images.cluster_registry import ClusterRegistry


async def ignored_by_agents(client: AsyncClient, conversion: Conversion) -> list[Finding]:
    """Return the keys that some node's agent is too old for. A user who may not list the nodes gets none."""
    keys = [
        ("services", name, key)
        for name, documents in conversion.services.items()
        for key in valid_options_of(KubeObject.from_dict(documents[-1]["spec"]["template"])).recent_keys()
    ]
    if not keys:
        return []
    needed = versions.parse(RECENT_SINCE)
    outdated = []
    with ignoring("Forbidden"):
        agents = {
            node.name: versions.of_agent(node.status.node_info.kubelet_version) for node in await client.list(Node)
        }
        outdated = [name for name, version in agents.items() if version and version < needed]
    if not outdated:
        return []
    findings = []
    for path in keys:
        effect = ", where the service's traffic is blocked instead" if path[-1] == "network_mode" else ""
        reason = f"it needs version {RECENT_SINCE} on node {outdated[0]}{effect}: upgrade all nodes"
        findings.append(Finding(path, reason, ignored=True, unsafe=True))
    return findings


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
