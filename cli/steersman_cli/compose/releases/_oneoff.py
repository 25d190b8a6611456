"""The one-off pods of `compose run`.

Each runs one container of a service. It is not restarted, and the service's DNS name does not resolve to it.
"""

from __future__ import annotations

import asyncio
import copy
from collections.abc import Callable
from dataclasses import replace

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.types import Pod
from steersman_cli.compose.conversion._claims import SERVICE
from steersman_cli.compose.conversion._services import published_ports
from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _states
from steersman_cli.compose.releases._states import ONE_OFF, POLL_S, Container
from steersman_cli.compose.releases._waiting import StartError
from steersman_cli.compose.releases.running import START_TIMEOUT_S
from steersman_common.pods import compose, composereleases
from steersman_common.pods.composereleases import Image


def with_overrides(project: Project, name: str, keys: Document) -> Project:
    """Return the project with the keys of one service replaced, and with the named volumes that the new keys mount."""
    named_volumes: Document = {
        mount["source"]: {} for mount in keys["volumes"] if mount["type"] == "volume" and mount.get("source")
    }
    deploy = dict(project.services[name].get("deploy") or {})
    deploy.pop("update_config", None)  # it concerns the service's releases, so `run` must not report it as ignored
    project = project.with_service(name, **keys, deploy=deploy)
    volumes = named_volumes | (project.document.get("volumes") or {})
    return replace(project, document=project.document | {"volumes": volumes}, one_off=name)


def pod_of(conversion: Conversion, service: str, *, name: str, stdin: bool) -> Document:
    """Build a one-off pod. It can run while the service's containers run. Convert the result of `with_overrides`."""
    workload = conversion.services[service][-1]
    template = copy.deepcopy(workload["spec"]["template"])
    metadata, spec = template["metadata"], template["spec"]
    metadata["labels"][ONE_OFF] = metadata["labels"].pop(SERVICE)
    metadata |= {"name": name} if name else {"generateName": f"{workload['metadata']['name'][:50]}-run-"}
    spec["restartPolicy"] = "Never"
    spec.get("affinity", {}).pop("podAntiAffinity", None)
    spec["containers"][0] |= {"stdin": stdin, "stdinOnce": stdin}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata | {"namespace": conversion.namespace}, "spec": spec}


async def use_released_image(client: AsyncClient, project: str, pod: Document, say: Callable[[str], None]) -> None:
    """Give a one-off pod the image that its service runs. A service that has no release keeps the file's image."""
    service = pod["metadata"]["labels"][ONE_OFF]
    released = await _released_image(client, project, pod["metadata"]["namespace"], service)
    if released is None:
        return
    name, digest = compose.image_of(pod)
    if released.name != name or (digest and released.digest != digest):
        say(
            f"Warning: this container gets the released image of service {service}, and not the present {name}. "
            "To try that one, use `run --build`"
        )
    pod["spec"]["containers"][0]["image"] = f"{released.name}@{released.digest}" if released.digest else released.name
    pod["metadata"]["annotations"].pop(compose.IMAGE_DIGEST, None)


async def _released_image(client: AsyncClient, project: str, namespace: str, service: str) -> Image | None:
    """A workload knows of a `rollout undo`, which writes no record. A Job is not run again by a rollback."""
    records = await client.list("configmaps", namespace, labels=composereleases.selector(project))
    release = composereleases.current(composereleases.summaries(records.items))
    recorded = release.images.get(service) if release else None
    live = (await _states.services(client, namespace, project)).get(service)
    if live is None or live.kind == "jobs":
        return recorded
    name, digest = compose.image_of(live.workload["spec"]["template"])
    if not digest and recorded is not None and recorded.name == name:
        return recorded  # it has the digest that a node has pulled
    return Image(name, digest or None)


async def create(client: AsyncClient, conversion: Conversion, service: str, pod: Document, *, local: bool) -> str:
    """Create the pod and publish its ports, which are deleted with it. Returns its name. Raises ApiError."""
    metadata = (await client.create(pod))["metadata"]
    owner = {"apiVersion": "v1", "kind": "Pod", "name": metadata["name"], "uid": metadata["uid"]}

    def owned(api_version: str, kind: str, object_name: str) -> Document:
        owned_metadata = {"name": object_name, "namespace": conversion.namespace, "ownerReferences": [owner]}
        return {"apiVersion": api_version, "kind": kind, "metadata": owned_metadata}

    ports = published_ports(
        metadata["name"],
        conversion.definitions[service],
        {ONE_OFF: service},
        owned,
        local=local,
    )
    await client.apply(ports, namespace=conversion.namespace, check=True)
    return str(metadata["name"])


async def wait(client: AsyncClient, namespace: str, name: str, condition: Callable[[Container], bool]) -> Container:
    """Wait until the pod's container meets a condition. Raises StartError, ApiError."""
    deadline = asyncio.get_running_loop().time() + START_TIMEOUT_S
    while True:
        container = Container(await client.get(Pod, name, namespace))
        if container.start_error or (container.state == "created" and asyncio.get_running_loop().time() > deadline):
            raise StartError(f"{name} cannot start: {container.start_error or container.delay or container.summary}")
        if condition(container):
            return container
        await asyncio.sleep(POLL_S)
