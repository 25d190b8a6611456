"""Lists the paths of the user's machine that a lab's pods wrote under a version whose nodes shared all paths.

Their applications have data there, so these paths stay on the machine (`steersman_node.volumes.labpaths.labdisk`). A
new lab has an empty list. An older lab has none until its API has answered, and until then its nodes share every path
as before.
"""

from __future__ import annotations

import json
import posixpath
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from steersman._files import write_atomically
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_common.volumes.local import PROVISIONED_BY
from steersman_common.volumes.mountpoints import normalized
from steersman_control.admission.podsecurity import TEMPLATES
from steersman_lab.topology import Host, LabError, Topology

FILE: Final = "shared-host-paths.json"  # in the lab's directory, with a copy in each node's /etc/steersman
OUTDATED: Final = f"{FILE}.outdated"  # the list from before a rollback
VARIABLE: Final = "STEERSMAN_LAB_SHARED_PATHS"  # tells the agent where its copy is. An older agent ignores it.


def save(topology: Topology, paths: Collection[str]) -> None:
    """Write the list. The lab's own file comes last, so that an interrupted call is repeated."""
    for file in (*(_copy_of(topology, host) for host in topology.workers), topology.directory / FILE):
        if file.parent.exists():
            write_atomically(file, json.dumps(sorted(paths)), durable=True)


def configure(topology: Topology, host: Host) -> None:
    """Give the list to a node that is about to boot."""
    listed = topology.directory / FILE
    last_boot = topology.host_directory(host) / "host.json"
    if last_boot.exists() and VARIABLE not in last_boot.read_text():
        with suppress(FileNotFoundError):  # an older version has run since, and may have written more paths
            listed.rename(topology.directory / OUTDATED)
    if listed.exists():
        write_atomically(_copy_of(topology, host), listed.read_bytes())
    else:
        _copy_of(topology, host).unlink(missing_ok=True)


def _copy_of(topology: Topology, host: Host) -> Path:
    return topology.host_directory(host) / "etc" / FILE


async def list_if_missing(topology: Topology, client: AsyncClient) -> list[str]:
    """Make an older lab's list from its volumes, pods and workloads, and return its paths. Raises LabError."""
    if (topology.directory / FILE).exists():
        return []
    outdated = topology.directory / OUTDATED
    paths: set[str] = set(json.loads(outdated.read_bytes())) if outdated.exists() else set()
    try:
        for volume in (await client.list("persistentvolumes")).items:
            paths.update(_of_volume(volume))
        for (group, plural), keys in {("", "pods"): (), **TEMPLATES}.items():
            for template in (await client.list(f"{plural}.{group}".rstrip("."))).items:
                for key in keys:
                    template = template.get(key) or {}
                paths.update(_of_pod(template))
    except ApiError as error:
        raise LabError(f"cannot list the host paths that the lab's pods write: {error}. Repeat the command") from error
    paths.discard("/")
    save(topology, paths)
    return sorted(paths)


def _of_volume(volume: Document) -> Iterator[str]:
    source = volume["spec"].get("hostPath") or volume["spec"].get("local")
    if source and PROVISIONED_BY not in volume["metadata"].get("annotations", {}):
        yield normalized(source["path"])


def _of_pod(pod: Document) -> Iterator[str]:
    if COMPOSE_PROJECT in (pod.get("metadata", {}).get("labels") or {}):
        return  # its bind mounts stay on the machine anyway
    spec = pod.get("spec", {})
    paths = {volume["name"]: volume["hostPath"]["path"] for volume in spec.get("volumes", ()) if "hostPath" in volume}
    for group in ("initContainers", "containers", "ephemeralContainers"):
        for container in spec.get(group, ()):
            for mount in container.get("volumeMounts", ()):
                if mount["name"] in paths and not mount.get("readOnly"):
                    path = normalized(paths[mount["name"]])
                    yield normalized(f"/{_fixed_part(mount)}") if path == "/" else path


def _fixed_part(mount: Document) -> str:
    """Return a mount's subPath, or the directories of its subPathExpr before the first variable."""
    text, variable, _ = (mount.get("subPath") or mount.get("subPathExpr") or "").partition("$(")
    return posixpath.dirname(text) if variable else text
