"""Says why a node cannot keep replicated volumes, but only in a cluster where a claim asks for one."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.types import Node
from steersman_common.checks.findings import Finding, ok, warning
from steersman_common.volumes import failover
from steersman_common.volumes.classes import class_name
from steersman_storage import nodepages

CHECK: Final = "replication"
NODE_TIMEOUT_S: Final = 5.0


async def check(client: AsyncClient) -> list[Finding]:
    classes = (await client.list("storageclasses")).items
    if not is_wanted((await client.list("persistentvolumeclaims", "")).items, classes):
        return []
    nodes = (await client.list(Node)).items
    lacking = [node for node in nodes if failover.FEATURE not in node.status.declared_features]
    findings = list(await asyncio.gather(*(_of_node(client, node) for node in lacking)))
    if len(nodes) == 1:
        findings.append(warning(CHECK, "the cluster has one node, so no volume has a failover copy", "add a node"))
    return findings or [ok(CHECK, "all nodes can keep replicated volumes")]


def is_wanted(claims: Sequence[Document], classes: Sequence[Document]) -> bool:
    """The class alone shows no wish, because the cluster offers it unasked. A claim may name it before it exists."""
    is_replicated = {failover.CLASS: True}
    for storage_class in classes:
        is_replicated[storage_class["metadata"]["name"]] = failover.is_replicated_class(storage_class)
    return any(is_replicated.get(class_name(claim)) for claim in claims)


async def _of_node(client: AsyncClient, node: Node) -> Finding:
    problem = f"{node.name} cannot keep replicated volumes"
    status, reason = await nodepages.read(client, node.name, "btrfs", timeout_s=NODE_TIMEOUT_S)
    if status == 404:
        return warning(CHECK, f"{problem}: its agent is too old", f"upgrade it to {failover.SINCE} or newer")
    if status != 200:
        return warning(CHECK, f"{problem}, and does not say why: {reason}", failover.NEEDS_BTRFS)
    if not reason:
        fix = "run `sudo systemctl restart steersman-node` there. Its pods keep running"
        return warning(CHECK, f"{problem}: it got Btrfs after its agent had started", fix)
    return warning(CHECK, f"{problem}: {reason}", failover.NEEDS_BTRFS)
