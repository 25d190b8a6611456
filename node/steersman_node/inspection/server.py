"""Runs the network checks that a member requests for `steer why`, in the network namespace of a pod or the host.

The questions about the logs of deleted pods, and about a Compose project's data, arrive here too.
"""

from __future__ import annotations

import asyncio
import importlib
from collections.abc import Awaitable, Callable, Collection, Mapping
from concurrent.futures import BrokenExecutor
from pathlib import Path
from typing import Final, TypeVar

import msgspec

from steersman.types import Pod
from steersman_common.kubelet.state import PodLocal
from steersman_common.network.ipfamilies import families_of
from steersman_common.network.serviceaddresses import is_proxied
from steersman_common.nodes.inspections import (
    TOO_OLD,
    CheckHttps,
    Connect,
    CountBackends,
    FindRoute,
    ListKeptLogs,
    ListSockets,
    MeasureNode,
    MeasurePaths,
    MeasurePod,
    MisplacedData,
    PathFault,
    Question,
    ReadKeptLog,
    Resolve,
    SendRequest,
    Sockets,
    SurveyData,
)
from steersman_net.diagnosis import Problem
from steersman_net.kernel.links import NetworkError
from steersman_net.kernel.netns import NamespaceThread
from steersman_net.services import rules
from steersman_net.services.endpointslicecache import service_of
from steersman_node.envoy.manager import EnvoyManager
from steersman_node.host.isolation import in_thread
from steersman_node.inspection import names, sockets
from steersman_node.inspection.measurements import Meter
from steersman_node.keptlogs.store import KeptLogs
from steersman_node.pods.host import ClusterFacts
from steersman_node.state.assignments import Assignments
from steersman_node.volumes.docker.survey import HostData

T = TypeVar("T")
MAX_CONCURRENT: Final = 16  # each question in progress uses a thread
MAX_SURVEYS: Final = 4  # at a time; any user of a namespace can ask for one
SEARCH_S: Final = 1.0  # how long a measurement waits for the search of a pod's volumes
CHANGED: Final = "the proxy's configuration has just changed"


class InspectionError(Exception):
    """The question cannot be answered. The message completes "not checked: …"."""


class InspectionServer:
    """Answers inspection questions on this node.

    `lookup(namespace, name)` finds a local pod, and `directory(uid)` returns the directory with its /etc files.
    """

    def __init__(
        self,
        lookup: Callable[[str, str], tuple[Pod, PodLocal] | None],
        directory: Callable[[str], Path],
        cluster: ClusterFacts,
        assignments: Assignments,
        envoy: EnvoyManager,
        meter: Meter,
        find_misplaced: Callable[[Pod, PodLocal], Awaitable[tuple[MisplacedData, ...]]],
        kept_logs: KeptLogs,
        test_large_packets: Callable[[Collection[str]], Awaitable[Mapping[str, Problem | None]]],
        host_data: HostData,
    ) -> None:
        self._host_data = host_data
        self._test_large_packets = test_large_packets
        self._kept_logs = kept_logs
        self._lookup = lookup
        self._directory = directory
        self._cluster = cluster
        self._assignments = assignments
        self._envoy = envoy
        self._meter = meter
        self._find_misplaced = find_misplaced
        self._searches: dict[str, asyncio.Future[tuple[MisplacedData, ...]]] = {}  # by pod UID
        self._slots = asyncio.Semaphore(MAX_CONCURRENT)
        self._survey_slots = asyncio.Semaphore(MAX_SURVEYS)

    async def answer(self, encoded: bytes) -> bytes:
        """Decode a question, and return the encoded answer. Raises InspectionError."""
        try:
            question = msgspec.json.decode(encoded, type=Question)
        except msgspec.DecodeError:
            raise InspectionError(TOO_OLD) from None
        if isinstance(question, ListKeptLogs | ReadKeptLog):  # they wait for the disk, and must not take the slots
            return msgspec.json.encode(await self._inspect_logs(question))
        if isinstance(question, SurveyData):
            return msgspec.json.encode(await self._survey(question))
        async with self._slots:
            try:
                if isinstance(question, CountBackends):
                    return msgspec.json.encode(self._count_backends(f"{question.namespace}/{question.service}"))
                if isinstance(question, MeasureNode):
                    return msgspec.json.encode(await asyncio.to_thread(self._meter.node))
                if isinstance(question, MeasurePaths):
                    return msgspec.json.encode(await self._measure_paths(question))
                if isinstance(question, FindRoute | SendRequest | CheckHttps):
                    return msgspec.json.encode(await self._inspect_proxy(question))
                return msgspec.json.encode(await self._inspect_pod(question))
            except (OSError, NetworkError, BrokenExecutor) as error:
                raise InspectionError(f"the check failed on the node: {error}") from error

    async def _inspect_logs(self, question: ListKeptLogs | ReadKeptLog) -> object:
        try:
            if isinstance(question, ListKeptLogs):
                return await self._kept_logs.find(question)
            return await self._kept_logs.read(question)
        except OSError as error:
            raise InspectionError(f"it cannot read its kept logs: {error}") from error

    async def _survey(self, question: SurveyData) -> object:
        try:
            async with self._survey_slots:
                return await in_thread(self._host_data.survey, question)
        except OSError as error:
            raise InspectionError(str(error)) from error

    async def _measure_paths(self, question: MeasurePaths) -> dict[str, PathFault | None]:
        problems = await self._test_large_packets(question.nodes)
        return {node: PathFault(problem.cause, problem.fix) if problem else None for node, problem in problems.items()}

    async def _misplaced(self, pod: Pod, local: PodLocal) -> tuple[MisplacedData, ...]:
        """A claim's file server may hang. That costs one thread for each pod, and none of the other measurements."""
        search = self._searches.get(pod.uid)
        if search is None:
            search = self._searches[pod.uid] = asyncio.ensure_future(self._find_misplaced(pod, local))
            search.add_done_callback(lambda _: self._searches.pop(pod.uid))
        await asyncio.wait([search], timeout=SEARCH_S)
        return search.result() if search.done() else ()

    def _count_backends(self, key: str) -> dict[str, int]:
        service = self._assignments.services.get(key)
        if service is None or not is_proxied(service):
            raise InspectionError("the nodes' Service proxy does not serve this Service")
        slices = rules.proxied(
            (entry for entry in self._assignments.objects["EndpointSlice"].values() if service_of(entry) == key),
            families_of(service)[0],
        )
        return {port.name: len(rules.targets_of(port, slices, "")) for port in service.spec.ports}

    async def _inspect_pod(self, question: ListSockets | Resolve | Connect | MeasurePod) -> object:
        assigned = self._lookup(question.namespace, question.pod)
        if assigned is None or not (assigned[0].spec.host_network or assigned[1].netns):
            raise InspectionError(f"pod {question.pod} has no network on its node")
        pod, local = assigned
        if isinstance(question, MeasurePod):
            searches = await asyncio.to_thread(names.search_domains, self._directory(pod.uid))
            load = await asyncio.to_thread(self._meter.pod, pod, local, self._cluster.dns_ip, searches)
            return msgspec.structs.replace(load, misplaced=await self._misplaced(pod, local))
        network = "" if pod.spec.host_network else local.netns
        if isinstance(question, Connect):
            return await _in_network(network, lambda: sockets.connect(question.targets))
        if isinstance(question, Resolve):
            directory = self._directory(pod.uid)
            return await _in_network(network, lambda: names.resolve(question, directory, self._cluster))
        containers = {container.container_id: container.name for container in local.every() if container.container_id}
        listening = await _in_network(network, lambda: sockets.listening(question, containers, on_host=not network))
        ports = sockets.ports_to_try(question, listening) if network else []
        # Connect from the node, because NetworkPolicies do not apply to it.
        outcomes = await _in_network("", lambda: sockets.connect([(local.ip, port) for port in ports])) if ports else []
        return Sockets(listening, dict(zip(ports, outcomes, strict=True)))

    async def _inspect_proxy(self, question: FindRoute | SendRequest | CheckHttps) -> object:
        for module in ("https", "proxy", "requests"):  # reads many files the first time
            await asyncio.to_thread(importlib.import_module, f"steersman_node.inspection.{module}")
        from steersman_node.inspection import https, proxy, requests  # noqa: PLC0415 - imports Envoy's messages

        if isinstance(question, CheckHttps):
            return await https.delay(question, self._assignments, self._envoy)
        if isinstance(question, FindRoute):
            return await proxy.routing(question, self._assignments, self._envoy)
        routing = await proxy.routing(FindRoute(question.url, gateway=question.gateway), self._assignments, self._envoy)
        if routing.route != question.route or routing.port_problem or routing.rejection:
            raise InspectionError(CHANGED)
        for port in proxy.ports_for(question.url, question.gateway, self._envoy):
            if obstacle := proxy.obstacle(port, question.url):
                raise InspectionError(obstacle)
            async with self._envoy.statistics.uncounted(question.route.name):
                return await requests.send(question.url, port.number)
        raise InspectionError(CHANGED)


async def _in_network(path: str, job: Callable[[], T]) -> T:
    thread = NamespaceThread("inspection", path)
    try:
        return await thread.run(job)
    finally:
        await asyncio.to_thread(thread.close)
