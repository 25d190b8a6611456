"""Says why a node cannot keep replicated volumes, and which of them a full disk could cost writes.

It says nothing in a cluster where no claim asks for one.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

import msgspec

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.types import Node
from steersman.types.storage import PersistentVolume
from steersman_common.checks.findings import Finding, ok, warning
from steersman_common.text.shell import shell_command
from steersman_common.volumes import failover, local, margins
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
    by_node = defaultdict(list)
    for volume in (await client.list(PersistentVolume)).items:
        if failover.is_replicated(volume) and local.LAYOUT in volume.metadata.annotations:  # otherwise it has no data
            by_node[local.node_of(volume)].append(volume)
    for of_node in await asyncio.gather(*(_of_volumes(client, node, by_node[node]) for node in sorted(by_node))):
        findings.extend(of_node)
    return findings or [ok(CHECK, "all nodes can keep replicated volumes, and a full disk loses none of their writes")]


def is_wanted(claims: Sequence[Document], classes: Sequence[Document]) -> bool:
    """The class alone shows no wish, because the cluster offers it unasked. A claim may name it before it exists."""
    is_replicated = {failover.CLASS: True}
    for storage_class in classes:
        is_replicated[storage_class["metadata"]["name"]] = failover.is_replicated_class(storage_class)
    return any(is_replicated.get(class_name(claim)) for claim in claims)


async def _of_node(client: AsyncClient, node: Node) -> Finding:
    problem = f"{node.name} cannot keep replicated volumes"
    status, reason = await nodepages.read(client, node.name, "btrfs", timeout_s=NODE_TIMEOUT_S)
    if status != 200:
        return warning(CHECK, f"{problem}, and does not say why: {reason}", failover.NEEDS_BTRFS)
    if not reason:
        fix = "run `sudo systemctl restart steersman-node` there. Its pods keep running"
        return warning(CHECK, f"{problem}: it got Btrfs after its agent had started", fix)
    return warning(CHECK, f"{problem}: {reason}", failover.NEEDS_BTRFS)


async def _of_volumes(client: AsyncClient, node: str, volumes: Sequence[PersistentVolume]) -> list[Finding]:
    """Name each volume of a node that is not known to be safe."""
    status, page = await nodepages.read(client, node, margins.PAGE, timeout_s=NODE_TIMEOUT_S)
    protections = {}
    if status == 200:
        with suppress(msgspec.MsgspecError):
            protections = margins.decode(page)
    findings = []
    for volume in volumes:
        claim = volume.spec.claim_ref
        name = f"the claim {claim.namespace}/{claim.name}" if claim else f"the volume {volume.name}"
        risk = f"a full disk on {node} can lose writes of {name}"
        doubt = f"it is unknown whether {risk}"
        protection = protections.get(volume.name)
        if status == 404:  # Serves 0.9.0: its agent does not reserve the space
            findings.append(warning(CHECK, f"{risk}: its agent is too old", "upgrade that node"))
        elif status != 200:
            findings.append(warning(CHECK, f"{doubt}: {page}", shell_command("steer why node/{}", node)))
        elif protection is None:
            fix = shell_command("steer why pv/{}", volume.name)
            findings.append(warning(CHECK, f"{doubt}: its agent has not examined the volume", fix))
        elif protection.problem is not None:
            findings.append(warning(CHECK, f"{risk}: {protection.problem}", protection.fix or ""))
    return findings
