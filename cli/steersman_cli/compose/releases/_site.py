"""Asks a cluster whether it is a lab, whether this machine is one of its nodes, and what services have of their nodes.

This machine is a node if its machine ID and its boot ID both match that node's.
"""

from __future__ import annotations

import asyncio
import posixpath
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final
from urllib.parse import urlsplit

from steersman.client import AsyncClient
from steersman.config import ClusterConfig
from steersman.kubeconfig import server_of
from steersman.types import Node
from steersman.v1 import cluster_pb2
from steersman_cli.compose.conversion.origins import Current, HostPath, Site
from steersman_cli.compose.releases._states import FILES, Service
from steersman_common.nodes import machines
from steersman_common.notfound import ignoring
from steersman_common.wellknown import HOSTNAME

_LABS: Final = Path("/var/lib/steersman/lab")


async def read(client: AsyncClient, cluster: ClusterConfig) -> Site:
    """Return how this machine relates to a cluster. Raises ApiError."""
    machine = machines.this_machine()
    location, nodes = await asyncio.gather(_locate(client, machine), _nodes(client))
    if location is None:
        # Serves 0.9.0: its members cannot locate a machine.
        node = machines.node_of(machine, nodes or ())
        location = cluster_pb2.Location(is_lab=_is_lab_of_this_machine(cluster), node=node or "")
    labels = None if nodes is None else {node.name: dict(node.metadata.labels) for node in nodes}
    return Site(location.is_lab, None if location.is_lab else location.node or None, labels)


async def _locate(client: AsyncClient, machine: machines.Machine) -> cluster_pb2.Location | None:
    request = cluster_pb2.LocateRequest(machine_id=machine.machine_id, boot_id=machine.boot_id)
    with ignoring("MethodNotAllowed"):
        location: cluster_pb2.Location = await client.transport.unary("Cluster", "Locate", request)
        return location
    return None


async def _nodes(client: AsyncClient) -> Sequence[Node] | None:
    with ignoring("Forbidden"):
        return list(await client.list(Node))
    return None


def _is_lab_of_this_machine(cluster: ClusterConfig) -> bool:
    """Whether a cluster has proved to have a lab's CA. A lab that was restored from a backup has its cluster's CA too."""
    if urlsplit(server_of(cluster)).hostname not in ("127.0.0.1", "localhost"):
        return False
    for lab in _LABS.glob("*"):
        with suppress(OSError):
            if (lab / "pki/ca.crt").read_bytes().strip() == cluster.ca.read_bytes().strip():
                return True
    return False


def current(services: Mapping[str, Service]) -> dict[str, Current]:
    """Return the hostPaths that each service has, with their node."""
    return {name: _current(service) for name, service in services.items()}


def _current(service: Service) -> Current:
    spec = service.workload["spec"]["template"]["spec"]
    paths = {volume["name"]: volume["hostPath"]["path"] for volume in spec.get("volumes", ()) if "hostPath" in volume}
    mounts = {
        mount["mountPath"]: HostPath(mount["name"], paths[mount["name"]], not mount.get("readOnly"))
        for mount in spec["containers"][0].get("volumeMounts", ())
        if mount["name"] in paths
    }
    node = spec.get("nodeSelector", {}).get(HOSTNAME)
    nodes = {container.pod.spec.node_name for container in service.containers} - {""}
    if node is None and len(nodes) == 1 and service.kind != "daemonsets":
        node = nodes.pop()
    first_file = service.workload["metadata"].get("annotations", {}).get(FILES, "").partition(",")[0]
    return Current(mounts, frozenset(paths.values()), node, posixpath.dirname(first_file) or None)
