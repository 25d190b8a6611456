"""What the playbook records on a Node, so that a repeated run can finish the work of an interrupted one.

The API server records who has set each field. The playbook undoes a cordon or a label only if it has set that itself.
So a node stays cordoned if its owner has cordoned it, also between two runs.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Collection, Mapping
from typing import Final

from steersman.client import AsyncClient
from steersman.document import Document
from steersman_cli.commands.admin.drain import mark_unschedulable
from steersman_common.nodes.nodelabels import EXCLUDED
from steersman_storage.updates import update_object

MANAGER: Final = "steer-reboot"
# Until the host's turn is over: how many ready pods each of its workloads had before, as JSON.
WAITS_FOR: Final = "steersman.io/reboot-waits-for"
# Until the end of the run: the Deployments whose pods were evicted, as JSON.
MOVED: Final = "steersman.io/reboot-moved"


async def change_node(client: AsyncClient, name: str, change: Callable[[Document], None]) -> Document:
    """Change a Node as the playbook's field manager, and return the result."""
    options = client.options()
    options.field_manager = MANAGER
    return (await update_object(client, "v1/Node", name, "", change, options=options)).after


def ready_before(node: Document) -> dict[str, int]:
    return dict(json.loads(_annotations(node).get(WAITS_FOR, "{}")))


def moved(node: Document) -> set[str]:
    return set(json.loads(_annotations(node).get(MOVED, "[]")))


def is_unfinished(node: Document) -> bool:
    return WAITS_FOR in _annotations(node) or _has_set(node, "spec", "unschedulable")


def is_cordoned_by_owner(node: Document) -> bool:
    return bool(node.get("spec", {}).get("unschedulable")) and not _has_set(node, "spec", "unschedulable")


def begin(node: Document, ready: Mapping[str, int], deployments: Collection[str]) -> None:
    """Cordon a node, and record its workloads. An interrupted turn's counts stay, because it has evicted pods since."""
    annotations = {
        WAITS_FOR: json.dumps({**ready, **ready_before(node)}, sort_keys=True),
        MOVED: json.dumps(sorted(moved(node).union(deployments))),
    }
    node["metadata"].setdefault("annotations", {}).update(annotations)
    mark_unschedulable(node, unschedulable=True)


def exclude_from_load_balancers(node: Document) -> None:
    node["metadata"].setdefault("labels", {}).setdefault(EXCLUDED, "")


def release(node: Document) -> None:
    """Undo the playbook's own cordon and label."""
    if _has_set(node, "spec", "unschedulable"):
        mark_unschedulable(node, unschedulable=False)
    if _has_set(node, "metadata", "labels", EXCLUDED):
        del node["metadata"]["labels"][EXCLUDED]


def end_turn(node: Document) -> None:
    _annotations(node).pop(WAITS_FOR, None)


def forget_moves(node: Document) -> None:
    _annotations(node).pop(MOVED, None)


def _annotations(node: Document) -> dict[str, str]:
    annotations: dict[str, str] = node["metadata"].get("annotations", {})
    return annotations


def _has_set(node: Document, *path: str) -> bool:
    """Whether the playbook alone manages a field."""
    managers = set()
    for entry in node["metadata"].get("managedFields", ()):
        fields = entry.get("fieldsV1", {})
        for name in path[:-1]:
            fields = fields.get(f"f:{name}", {})
        if f"f:{path[-1]}" in fields:
            managers.add(entry.get("manager"))
    return managers == {MANAGER}
