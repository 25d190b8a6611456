"""Finds the volumes that are sparse ext4 images, which lose written files when their disk fills.

A small image may be fully allocated, and then loses nothing. Only its node can confirm that, so an image is reported
unless its node does.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Final

from steersman.client import AsyncClient
from steersman.document import Document, annotations_of
from steersman_common.checks.findings import Finding, warning
from steersman_common.text.shell import shell_command
from steersman_common.volumes import builder, local
from steersman_common.volumes.data import State, is_provisioned, volume_state
from steersman_common.volumes.listing import Disks
from steersman_storage.volumes.listing import ask_nodes

CHECK: Final = "volumes"


async def check(client: AsyncClient) -> list[Finding]:
    images = [volume for volume in await client.list("persistentvolumes") if _is_live_image(volume)]
    return judge(images, await ask_nodes(client, set(map(_node_of, images)), ()))


def _is_live_image(volume: Document) -> bool:
    """Nothing writes to a volume that is released or lost."""
    return is_provisioned(volume) and builder.is_convertible(volume) and volume_state(volume) == State.LIVE


def _node_of(volume: Document) -> str:
    return annotations_of(volume)[local.SELECTED_NODE]


def judge(images: Sequence[Document], answers: Mapping[str, Disks | str]) -> list[Finding]:
    """Return a warning for each image that is, or may be, sparse. `answers` has each node's disks, or an error."""
    findings = []
    for volume in images:
        is_sparse = _is_sparse(volume, answers[_node_of(volume)])
        if is_sparse is not False:
            findings.append(_warning(volume, is_confirmed=bool(is_sparse)))
    return findings


def _is_sparse(volume: Document, answer: Disks | str) -> bool | None:
    """None if the node does not say."""
    if isinstance(answer, str):
        return None
    path = str(builder.path_of(volume))
    return next((entry.get("sparse") for entry in answer.volumes if entry["path"] == path), None)


def _warning(volume: Document, *, is_confirmed: bool) -> Finding:
    node, name = _node_of(volume), volume["metadata"]["name"]
    subject, command = f"the volume {name}", shell_command("steer volume move {} --to {}", name, node)
    if claim := volume["spec"].get("claimRef"):
        subject = f"the claim {claim['namespace']}/{claim['name']}"
        command = shell_command("steer volume move {} --to {}", claim["name"], node, namespace=claim["namespace"])
    state = "a sparse disk image" if is_confirmed else "a disk image that may be sparse"
    message = f"{subject} is {state}: if the disk of {node} fills suddenly, recently written files can be lost"
    return warning(CHECK, message, command)
