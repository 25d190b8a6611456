"""Waits for the parts of a starting lab, and notices at once when one of its processes exits."""

from __future__ import annotations

import asyncio
import datetime as dt
import ssl
from collections.abc import Collection, Iterable
from contextlib import closing, suppress
from http.client import HTTPException, HTTPSConnection
from pathlib import Path
from typing import Final, NoReturn

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.types import Node, Pod
from steersman.v1 import cluster_pb2
from steersman_cli.machine.progress import Progress
from steersman_lab import cgroups, hosts, network
from steersman_lab.cluster import CONNECT_TIMEOUT_S, connect
from steersman_lab.host_init import EXIT_MARK
from steersman_lab.topology import GRPC_PORT, LOCALHOST, REST_PORT, Host, LabError, Topology

POLL_S: Final = 0.02
WATCH_S: Final = 0.2
# On a slow machine, the pause between two checks grows with their duration, so that the servers get the CPU.
IDLE_FACTOR: Final = 20
LONGEST_WATCH_S: Final = 5.0
POD_REPORTS_S: Final = 20.0
LOG_TAIL_LINES: Final = 12
EXPECTED_TO_EXIT: Final = ("shared.log",)  # GlusterFS's client keeps exiting until the volume exists


class ExitWatch:
    """Finds processes of a lab that have exited since this object was created."""

    def __init__(self, topology: Topology) -> None:
        self._topology = topology
        self._offsets = {log: log.stat().st_size for log in self._logs()}

    async def run(self) -> NoReturn:
        """Watch the lab's processes. Raises LabError as soon as a process has exited."""
        loop = asyncio.get_running_loop()
        while True:
            began = loop.time()
            self.check()
            await _pause_after_check(loop.time() - began, at_least_s=WATCH_S)

    def check(self) -> None:
        """Check the lab's processes once. Raises LabError with the end of the log of a process that has exited."""
        topology = self._topology
        for log in self._logs():
            output, mark, rest = self._new_output(log).partition(EXIT_MARK)
            if mark and log.name not in EXPECTED_TO_EXIT:
                prefix = f"on {log.parents[1].name}, " if log.parent != topology.directory else ""
                raise _failure(prefix + rest.partition(";")[0], log, output)
        logs = {host.name: topology.host_directory(host) / "log" / "host.log" for host in topology.hosts}
        logs |= {part: topology.directory / f"{part}.log" for part in topology.helpers}
        for part, log in logs.items():
            if not cgroups.processes(f"{topology.cgroup}/{part}"):
                raise _failure(f"{part} exited", log, self._new_output(log))

    def _logs(self) -> list[Path]:
        directory = self._topology.directory
        return [*directory.glob("*.log"), *directory.glob("hosts/*/log/*.log")]

    def _new_output(self, log: Path) -> str:
        try:
            with log.open("rb") as file:
                file.seek(self._offsets.get(log, 0))
                return file.read().decode(errors="replace")
        except FileNotFoundError:
            return ""


async def _pause_after_check(duration_s: float, *, at_least_s: float) -> None:
    await asyncio.sleep(max(at_least_s, min(IDLE_FACTOR * duration_s, LONGEST_WATCH_S)))


def _failure(summary: str, log: Path, output: str) -> LabError:
    lines = [line for line in output.splitlines() if line.strip()][-LOG_TAIL_LINES:] or ["(no output)"]
    return LabError("\n  ".join([f"the lab did not start: {summary}. Last lines of {log}:", *lines]))


async def _member_listening(topology: Topology) -> None:
    """Wait until a member listens on its gRPC port. This costs far less CPU time than connections that fail."""
    loop = asyncio.get_running_loop()
    while True:
        began = loop.time()
        if any(hosts.listens(topology, host, GRPC_PORT) for host in topology.controls):
            return
        await _pause_after_check(loop.time() - began, at_least_s=POLL_S)


async def leader(topology: Topology, client: AsyncClient) -> cluster_pb2.ClusterStatus:
    """Wait for the first answer of a cluster that has a leader."""
    await _member_listening(topology)
    while True:
        try:
            status = await client.cluster_status()
            if status.leader:
                return status
        except ApiError as error:
            if error.reason not in ("ServiceUnavailable", "Timeout", "InternalError"):
                raise LabError(f"the API rejected the lab's admin credentials: {error}") from error
        await asyncio.sleep(POLL_S)


def obstacle_to_election(topology: Topology) -> str:
    """Return why the control hosts may be unable to elect a leader, or ""."""
    running = [host for host in topology.controls if hosts.state(topology, host) == "running"]
    if 2 * len(running) <= len(topology.controls):
        return f"only {len(running)} of {len(topology.controls)} control hosts are on"
    return "the network is cut" if network.cuts(topology) else ""


async def member_answers(topology: Topology, host: Host, timeout_s: float) -> None:
    """Wait until a control host that was powered on listens, and the API has a leader. Raises LabError."""
    try:
        async with asyncio.timeout(timeout_s), connect(topology) as client:
            while not hosts.listens(topology, host, REST_PORT):
                await asyncio.sleep(WATCH_S)
            await leader(topology, client)
    except TimeoutError:
        log = topology.host_directory(host) / "log"
        raise LabError(f"{host.name} is on, but its API did not answer within {timeout_s:g} s: see {log}") from None


async def nodes_ready(names: Iterable[str], client: AsyncClient, progress: Progress) -> None:
    """Wait until all these nodes are Ready, and report each."""
    waiting = set(names)
    if not waiting:
        return
    async for event in client.watch(Node):
        if event.object.ready and event.object.name in waiting:
            waiting.remove(event.object.name)
            progress(f"{event.object.name} is Ready")
            if not waiting:
                return


async def agents_connected(topology: Topology) -> None:
    """Wait until every node's agent answers. In a resumed lab, Ready may be left over from before the stop."""
    pki = topology.directory / "pki"
    tls = ssl.create_default_context(cafile=pki / "ca.crt")
    tls.load_cert_chain(pki / "admin.crt", pki / "admin.key")

    def answers(node: str) -> bool:
        connection = HTTPSConnection(LOCALHOST, topology.rest_port, timeout=CONNECT_TIMEOUT_S, context=tls)
        with closing(connection), suppress(OSError, HTTPException):
            connection.request("GET", f"/api/v1/nodes/{node}/proxy/healthz")
            return connection.getresponse().status == 200
        return False

    for host in topology.workers:
        while not await asyncio.to_thread(answers, host.name):
            await asyncio.sleep(WATCH_S)


async def pods_reported(client: AsyncClient, nodes: Collection[str], booted_at: dt.datetime) -> None:
    """Wait briefly until no pod on these nodes has a stale Running status from before the boot."""
    booted_at = booted_at.replace(microsecond=0)

    def is_stale(pod: Pod) -> bool:
        states = (status.state.running for status in pod.status.container_statuses)
        starts = (dt.datetime.fromisoformat(state.started_at) for state in states if state and state.started_at)
        return pod.spec.node_name in nodes and any(start < booted_at for start in starts)

    with suppress(TimeoutError, ApiError):  # the lab can be used all the same
        async with asyncio.timeout(POD_REPORTS_S):
            while any(map(is_stale, (await client.list(Pod, "")).items)):
                await asyncio.sleep(WATCH_S)


def timeout_message(topology: Topology, timeout: float) -> str:
    """Describe a lab that did not become ready in time: each host's processes, and the location of the logs."""
    lines = [f"the lab was not Ready within {timeout:g} s:"]
    for host in topology.hosts:
        running = ", ".join(hosts.services(topology, host)) or "none"
        log = topology.host_directory(host) / "log"
        lines.append(f"  {host.name}: {hosts.state(topology, host)}, services: {running}; logs in {log}")
    return "\n".join(lines)
