"""Reads which VOLUME directories an image declares.

An image in the cluster's registry is read there (`_images`). For any other image, only a node knows what its name stands for,
because nodes have their own mirrors, logins and images. So a short-lived pod has a node pull the image and report its
volumes. The pod runs nothing.
"""

from __future__ import annotations

import asyncio
from typing import Final

import msgspec

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.types import Pod
from steersman_cli.compose.releases._states import POLL_S, Container
from steersman_common.notfound import ignoring
from steersman_common.pods.containeroptions import CONTAINER_OPTIONS, IMAGE_INSPECTED, ContainerOptions

INSPECTS: Final = "compose.steersman.io/inspects-image"  # label of such a pod: its project
_NO_COMMAND: Final = "/steersman-inspects-this-image"  # never run; an image may have no command of its own


class InspectionError(Exception):
    """An image's configuration cannot be read. The message says why."""


class PullError(InspectionError):
    """The node cannot get the image."""


def pod_of(project: str, spec: Document, node: str) -> Document:
    """Build the pod that inspects the image of a pod spec. It has that spec's placement, and prefers `node`."""
    main = spec["containers"][0]
    container = {key: main[key] for key in ("name", "image", "imagePullPolicy", "securityContext") if key in main}
    placement = dict(spec.get("affinity", {}).get("nodeAffinity", {}))
    if node:
        preference = {"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}
        placement["preferredDuringSchedulingIgnoredDuringExecution"] = [{"weight": 100, "preference": preference}]
    options = ContainerOptions(inspect_image=True, no_network=True)
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "generateName": f"{main['name'][:40]}-image-",
            "labels": {INSPECTS: project},
            "annotations": {CONTAINER_OPTIONS: msgspec.json.encode(options).decode()},
        },
        "spec": {
            "containers": [container | {"command": [_NO_COMMAND]}],
            "restartPolicy": "Never",
            "automountServiceAccountToken": False,
            "enableServiceLinks": False,
            "terminationGracePeriodSeconds": 1,
            "affinity": {"nodeAffinity": placement},
        },
    }


async def on_node(
    client: AsyncClient, namespace: str, project: str, spec: Document, *, node: str, timeout_s: float
) -> list[str]:
    """Return the volumes of a pod spec's image, as a node sees it. Raises InspectionError."""
    try:
        name = await _create(client, namespace, pod_of(project, spec, node), spec["containers"][0].get("resources"))
        try:
            return await _report(client, namespace, name, timeout_s)
        finally:
            with ignoring("NotFound"):
                await client.delete("pods", name, namespace, grace=0)
    except ApiError as error:
        raise InspectionError(f"the pod that inspects it failed: {error.message}") from None


async def _create(client: AsyncClient, namespace: str, pod: Document, resources: Document | None) -> str:
    """Create the pod, and return its name. It reserves the service's resources only if a quota demands that."""
    pod["metadata"]["namespace"] = namespace
    try:
        created = await client.create(pod)
    except ApiError as error:
        if error.reason != "Forbidden" or not resources:
            raise
        pod["spec"]["containers"][0]["resources"] = resources
        created = await client.create(pod)
    return str(created["metadata"]["name"])


async def _report(client: AsyncClient, namespace: str, name: str, timeout_s: float) -> list[str]:
    deadline = asyncio.get_running_loop().time() + timeout_s
    while True:
        container = Container(await client.get(Pod, name, namespace))
        ended, waiting = container.status.state.terminated, container.status.state.waiting
        if ended is not None and ended.reason == IMAGE_INSPECTED:
            try:
                return msgspec.json.decode(ended.message or "", type=list[str])
            except msgspec.DecodeError:
                raise InspectionError("it declares too many volumes") from None
        if container.state == "running":  # only a simulated node can run the command, and it has no images
            return []
        if container.start_error:
            is_pull = waiting is not None and "Image" in (waiting.reason or "")
            raise (PullError if is_pull else InspectionError)(container.start_error)
        if ended is not None:
            raise InspectionError(f"the container that reads it has {container.summary}")
        if asyncio.get_running_loop().time() > deadline:
            raise InspectionError(f"no node has read it after {timeout_s:g} s: {container.delay or container.summary}")
        await asyncio.sleep(POLL_S / 2)
