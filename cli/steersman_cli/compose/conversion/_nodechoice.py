"""Chooses the node whose paths a service gets. Pure."""

from __future__ import annotations

from collections.abc import Iterable

from steersman.document import Document
from steersman.types import Node
from steersman.types.core import NodeSelector
from steersman_cli.compose.conversion import scheduling
from steersman_cli.compose.conversion.notes import Notes
from steersman_cli.compose.conversion.origins import Site
from steersman_common.pods.nodeselector import selects


def is_global(service: Document) -> bool:
    """Whether a service runs on every node, so that one node's claim cannot serve it."""
    return str((service.get("deploy") or {}).get("mode", "")).startswith("global")


def is_constrained(service: Document) -> bool:
    """Whether the file says on which nodes a service runs."""
    return _selector({"deploy": service.get("deploy")}) is not None


def allows(site: Site, service: Document, node: str) -> bool:
    """Whether a service's placement allows a node. If the nodes are unknown, that is left to the scheduler."""
    if site.nodes is None:
        return True
    if node not in site.nodes:
        return False
    selector = _selector(service)
    labelled = Node.from_dict({"metadata": {"name": node, "labels": dict(site.nodes[node])}})
    return selector is None or selects(selector, labelled)


def choose(site: Site, services: Iterable[Document], current: str | None = None) -> str | None:
    """Return the node for some services: their `current` one, else this machine, else the only one that they allow.

    If their node has left the cluster, the paths of another node would have other files. Only the user chooses that one.
    """
    services = list(services)
    for node in (current, site.node):
        if node is not None and all(allows(site, service, node) for service in services):
            return node
    if current is not None and not any(map(is_constrained, services)):
        return None
    allowed = [node for node in site.nodes or () if all(allows(site, service, node) for service in services)]
    return allowed[0] if len(allowed) == 1 else None


def _selector(service: Document) -> NodeSelector | None:
    affinity = scheduling.placement(service, {}, Notes("")).get("affinity", {}).get("nodeAffinity", {})
    required = affinity.get("requiredDuringSchedulingIgnoredDuringExecution")
    return NodeSelector.from_dict(required) if required else None
