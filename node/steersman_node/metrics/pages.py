"""The agent's HTTP endpoints, by path.

    metrics             the agent's own series            healthz    "ok", or why not
    metrics/cadvisor    containers, pods, the machine     pods       the pods assigned to this node (PodList)
    metrics/resource    CPU and memory                    configz    how this agent is set up
    metrics/probes      how containers' probes went       stats/summary    CPU, memory, disks as a document
    metrics/envoy       requests by route, of the proxy for Ingresses and Gateways; empty while there are none
    readiness           whether the node is Ready, and the self-test's result, for `steer doctor` on this host
    volumes             the local volumes on this node's disks; `?parent=DIRECTORY` names more places to search

The control plane authorizes the requests that come through it or through the kubelet API. The loopback listener has no
authentication, and serves only the pages that show no object's content (`PUBLIC`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import parse_qs

import msgspec
from prometheus_client import REGISTRY, generate_latest

from steersman_common.transport.httpserver import NOT_FOUND, PLAIN, Request, Response
from steersman_node.host.isolation import in_thread
from steersman_node.metrics import cadvisor, exposition, resource, summary
from steersman_node.metrics.agent import NodeMetrics
from steersman_node.metrics.summary import Rates
from steersman_node.metrics.usage import Reader
from steersman_node.runtime.interface import RuntimeFailure

JSON: Final = "application/json"
PUBLIC: Final = frozenset(
    (
        "metrics",
        "metrics/cadvisor",
        "metrics/envoy",
        "metrics/probes",
        "metrics/resource",
        "stats/summary",
        "healthz",
        "readiness",
    )
)
TRUE: Final = ("true", "1")


async def _empty_page() -> bytes:
    return b""


@dataclass(frozen=True, slots=True)
class PageSources:
    """The sources of the pages' content, other than readings.

    Attributes:
        problem: why the node cannot run pods, "" when it can.
        pods: the documents of the node's pods.
        configuration: the agent's settings as a KubeletConfiguration.
        identity: the machine's IDs and versions, for `cadvisor.render`.
        claims: the series of volume claims.
        storage: the series of the disks and the trash.
        proxy: Envoy's metrics.
        volumes: the Summary API's VolumeStats for the claims of a pod ("namespace/name").
        stored: the local volumes on the node's disks, given more directories to search. It may wait for a disk.
        room: what a backup's repository must leave free on the disk with an ID. It may wait for a disk.
        spare: the device of a directory, and the bytes that a restore may write there. It may wait for a disk.
        unreadable: by directory, why `stored` cannot search it.
        failover_copies: the failover copies on those disks. It may wait for a disk.
        btrfs_obstacle: why the node cannot keep replicated volumes. It may run a program.
        margins: by replicated volume, whether a full disk could lose its writes. It may wait for a disk.
        hand_made: the names of the hand-made volumes that have data on the node's disks. It may wait for a disk.
        in_place: by volume, whether its directory in place exists. It may wait for a disk.
        readiness: what the agent knows about its node's health.
    """

    node: str
    problem: Callable[[], str]
    pods: Callable[[], list[bytes]]
    configuration: Callable[[], Mapping[str, Any]]
    identity: Mapping[str, str]
    claims: Callable[[], bytes] = bytes
    volumes: Callable[[str], Sequence[Mapping[str, Any]]] = lambda _pod: ()
    proxy: Callable[[], Awaitable[bytes]] = _empty_page
    failover_copies: Callable[[], Sequence[object]] = lambda: ()
    btrfs_obstacle: Callable[[], str] = str
    margins: Callable[[], Mapping[str, msgspec.Struct]] = dict
    stored: Callable[[Sequence[str]], Sequence[Mapping[str, Any]]] = lambda _parents: ()
    storage: Callable[[], Awaitable[bytes]] = _empty_page
    room: Callable[[str], Mapping[str, Any]] = lambda _disk: {}
    unreadable: Callable[[Sequence[str]], Mapping[str, str]] = lambda _parents: {}
    hand_made: Callable[[], Sequence[str]] = tuple
    in_place: Callable[[], Mapping[str, bool]] = dict
    spare: Callable[[str], Mapping[str, int]] | None = None
    readiness: Callable[[], msgspec.Struct] | None = None


class Pages:
    """Serves the agent's endpoints. Metrics are rendered in a thread, so that pod workers are not delayed."""

    def __init__(self, metrics: NodeMetrics, reader: Reader, sources: PageSources) -> None:
        self._metrics = metrics
        self._reader = reader
        self._sources = sources
        self._rates = Rates()

    async def page(self, path: str, query: str = "") -> Response:
        """Return the response for a path."""
        sources = self._sources
        match path.strip("/"):
            case "metrics":
                body = await asyncio.to_thread(self._agent_metrics) + await sources.storage()
                return Response(200, exposition.CONTENT_TYPE, body)
            case "metrics/probes":
                return Response(200, exposition.CONTENT_TYPE, generate_latest(self._metrics.of_containers.registry))
            case "healthz":
                problem = sources.problem()
                return Response(503 if problem else 200, PLAIN, (problem or "ok").encode())
            case "readiness" if sources.readiness is not None:
                return Response(200, JSON, msgspec.json.encode(sources.readiness()))
            case "pods":
                items = b",".join(sources.pods())
                body = b'{"kind":"PodList","apiVersion":"v1","metadata":{},"items":[' + items + b"]}\n"
                return Response(200, JSON, body)
            case "configz":
                return Response(200, JSON, msgspec.json.encode({"kubeletconfig": dict(sources.configuration())}))
            case "volumes":
                parents = parse_qs(query).get("parent", [])
                try:
                    volumes = await in_thread(sources.stored, parents)
                    unreadable = await in_thread(sources.unreadable, parents)
                    hand_made = await in_thread(sources.hand_made)
                    in_place = await in_thread(sources.in_place)
                    copies = await in_thread(sources.failover_copies)
                except OSError as error:
                    return Response(503, PLAIN, f"{error}\n".encode())
                disks = {
                    "volumes": volumes,
                    "unreadable": unreadable,
                    "handMade": hand_made,
                    "inPlace": in_place,
                    "failoverCopies": copies,
                }
                return Response(200, JSON, msgspec.json.encode(disks))
            case "btrfs":
                return Response(200, PLAIN, (await in_thread(sources.btrfs_obstacle)).encode())
            case "margins":
                return Response(200, JSON, msgspec.json.encode(await in_thread(sources.margins)))
            case "room":
                room = await in_thread(sources.room, parse_qs(query).get("disk", [""])[0])
                return Response(200, JSON, msgspec.json.encode(room))
            case "spare" if sources.spare is not None:
                try:
                    spare = await in_thread(sources.spare, parse_qs(query).get("directory", ["/"])[0])
                except OSError as error:
                    return Response(503, PLAIN, f"{error}\n".encode())
                return Response(200, JSON, msgspec.json.encode(spare))
            case "metrics/envoy":
                return Response(200, exposition.CONTENT_TYPE, await sources.proxy())
            case "metrics/cadvisor" | "metrics/resource" | "stats/summary" as name:
                return await self._measured(name, query)
        return NOT_FOUND

    async def public(self, request: Request) -> Response:
        """Serve a request on the loopback listener, which exposes only the `PUBLIC` pages."""
        return await self.page(request.path, request.query) if request.path in PUBLIC else NOT_FOUND

    async def _measured(self, name: str, query: str) -> Response:
        try:
            readings = await self._reader.read()
        except RuntimeFailure as error:
            return Response(503, PLAIN, f"{error.message}\n".encode())
        if name == "metrics/cadvisor":
            text = await asyncio.to_thread(cadvisor.render, readings, self._sources.identity)
        elif name == "metrics/resource":
            text = await asyncio.to_thread(resource.render, readings)
        else:
            brief = parse_qs(query).get("only_cpu_and_memory", [""])[0].lower() in TRUE
            document = summary.document(readings, self._sources.node, self._rates, only_cpu_and_memory=brief)
            if not brief:
                for pod in document["pods"]:
                    pod["volume"] += self._sources.volumes(f"{pod['podRef']['namespace']}/{pod['podRef']['name']}")
            return Response(200, JSON, msgspec.json.encode(document))
        return Response(200, exposition.CONTENT_TYPE, text.encode())

    def _agent_metrics(self) -> bytes:
        """Render the agent's registry, the default registry (runtime, network, process) and the claims' series."""
        return generate_latest(self._metrics.registry) + generate_latest(REGISTRY) + self._sources.claims()
