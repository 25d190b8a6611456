"""Protects the data that a running container keeps among its own files.

Versions up to 0.6.0 made no claim for an image's VOLUME, so its files are deleted with the container. The same
holds for a VOLUME that an image has gained since the last `up`. The files are not
copied to a claim: a copy of a running database can be corrupt, and the files are gone as soon as it stops. Instead,
such a container keeps running until its user gives up the files.
"""

from __future__ import annotations

import asyncio
import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Final

from steersman import streams
from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.types import Pod
from steersman_cli.compose.conversion import _imagevolumes
from steersman_cli.compose.conversion._claims import project_of
from steersman_cli.compose.releases import _inspection
from steersman_cli.compose.releases._states import Service, service_of

# In /proc/self/mountinfo: a directory that the agent made for a VOLUME of the image, and its path in the container.
_IMAGE_VOLUME: Final = re.compile(r"^\S+ \S+ \S+ \S*/volumes/\d+ (\S+)", re.MULTILINE)
UNKNOWN: Final = "its image's VOLUME directories, if it has any,"
INSPECTION_TIMEOUT_S: Final = 30.0  # the image is already on the node


def running_pods(service: Service) -> list[Pod]:
    return [
        container.pod
        for container in service.containers
        if container.status.state.running is not None and not container.pod.deleting
    ]


async def volumes_inside(client: AsyncClient, service: Service) -> list[str]:
    """Return the VOLUME directories that a service's running containers have no volume for, or UNKNOWN."""
    paths = []
    for pod in running_pods(service):
        mounts = await _output(client, pod, "cat", "/proc/self/mountinfo")
        if mounts is not None:
            paths += [path.replace(r"\040", " ") for path in _IMAGE_VOLUME.findall(mounts)]
        elif _imagevolumes.recorded(service.workload) is None:
            paths += await _inspected(client, service, pod)
    return list(dict.fromkeys(paths))


async def _inspected(client: AsyncClient, service: Service, pod: Pod) -> list[str]:
    """Ask a node for the volumes of a container that cannot run `cat`. Its image's tag may have moved since it started."""
    spec = service.workload["spec"]["template"]["spec"]
    main = pod.spec.containers[0]
    for image in filter(None, (pod.status.container_statuses[0].image_id, main.image)):
        container = spec["containers"][0] | {"image": image, "imagePullPolicy": "IfNotPresent"}
        with suppress(_inspection.InspectionError):
            volumes = await _inspection.on_node(
                client,
                pod.namespace,
                project_of(service.workload),
                spec | {"containers": [container]},
                node=pod.spec.node_name,
                timeout_s=INSPECTION_TIMEOUT_S,
            )
            return _imagevolumes.uncovered(volumes, (mount.mount_path for mount in main.volume_mounts))
    return [UNKNOWN]


async def with_files(client: AsyncClient, service: Service, paths: Iterable[str]) -> list[str]:
    """Return those of the paths that have files in a running container. A path that cannot be listed counts."""
    filled = []
    for path in paths:
        for pod in running_pods(service):
            if path == UNKNOWN or await _output(client, pod, "ls", "-A", path) != "":
                filled.append(path)
                break
    return filled


async def at_risk(client: AsyncClient, services: Mapping[str, Service]) -> dict[str, list[str]]:
    """Return the VOLUME directories whose files would be deleted with these services' containers, by service."""

    async def of_service(service: Service) -> list[str]:
        return await with_files(client, service, await volumes_inside(client, service))

    names = sorted(services)
    results = await asyncio.gather(*(of_service(services[name]) for name in names))
    return {name: paths for name, paths in zip(names, results, strict=True) if paths}


def refusal(services: Mapping[str, Service], risks: Mapping[str, Sequence[str]], action: str) -> str:
    """Explain why no service was changed. `action` is a word such as "Stopping"."""
    facts = "; ".join(_fact(name, paths) for name, paths in risks.items())
    remedy = _remedy([services[name] for name in risks])
    return f"{facts}. {action} the container would lose this data, so no service was changed. {remedy}"


def warning(service: Service, paths: Sequence[str]) -> str:
    """Explain why a container was left as it is."""
    fact = _fact(service_of(service.workload), paths)
    return f"{fact}. This data is lost when the container exits or its pod is deleted. {_remedy([service])}"


def _fact(name: str, paths: Sequence[str]) -> str:
    return f"service {name} keeps {', '.join(paths)} inside its container, which has no volume for it"


def _remedy(services: Sequence[Service]) -> str:
    stop = services[0].command("stop --discard-data {}", [service_of(service.workload) for service in services])
    execute, copy, up = map(services[0].command, ("exec", "cp", "up"))
    return (
        f"Save the data (a dump through `{execute}`, or `{copy}`), run `{stop}` and "
        f"`{up}`, and restore the data. The new container keeps it in a volume"
    )


async def _output(client: AsyncClient, pod: Pod, *command: str) -> str | None:
    """Return the output of a command in a pod, or None if the command fails."""
    try:
        result = await streams.run(client, pod.name, command, namespace=pod.namespace)
    except ApiError:
        return None
    return None if result.code else result.stdout.decode(errors="replace")
