"""Serves the logs of simulated containers, and refuses whatever needs a real container or a real network."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Iterable
from ipaddress import ip_address, ip_network
from typing import Final

from steersman._causes import NODE_SIMULATED
from steersman.clock import rfc3339_micro
from steersman.document import Document
from steersman.errors import ApiError, Cause
from steersman.types.core import Pod
from steersman.v1.streams_pb2 import ExitStatus, LogsRequest, StreamFrame
from steersman_common.kubelet.streams import RefusedError, log_instance, log_start, log_stream, no_previous_instance
from steersman_control.api.context import ApiContext, ClusterNetwork
from steersman_control.api.metrics.resource import Documents
from steersman_control.api.selection import Selection
from steersman_control.api.virtual import Virtual
from steersman_control.ca.identity import Caller
from steersman_control.sessions.streams import METHODS, Target
from steersman_control.simulation.kubelets import Kubelets
from steersman_control.simulation.pods.container import LogLine, Run
from steersman_control.testcluster.setup import LOAD_BALANCER_RANGE, NODE_RANGE
from steersman_control.transport.duplex import Duplex, OpenStream

HOW_TO_SWITCH: Final = (
    "To run real containers, start a lab with `steer lab up`, or use any other cluster. Select it with pytest's "
    "option --steersman-lab or --steersman-kubeconfig"
)
OPERATIONS: Final = {  # by the first frame of a stream
    "exec": "run a command in pod {pod}",
    "attach": "attach to pod {pod}",
    "dial": "connect to pod {pod}",
    "page": "fetch a page from node {node}",
    "inspect": "inspect node {node}",
    "volumes": "transfer the volumes of node {node}",
}
FRAME_BYTES: Final = 32 << 10  # as the agent's


def needs_real_nodes(operation: str) -> str:
    return f"cannot {operation}: this test cluster's nodes are simulated, and no container runs. {HOW_TO_SWITCH}"


def address_problem(network: ClusterNetwork, host: str) -> str:
    """Return why the member must not connect to a host, or "". Simulated addresses lead to the machine's network."""
    ranges = (network.cluster_cidr, network.service_cidr, NODE_RANGE, LOAD_BALANCER_RANGE)
    try:
        is_simulated = any(ip_address(host) in ip_network(cidr) for cidr in ranges)
    except ValueError:
        is_simulated = host.rstrip(".").endswith((".svc", ".cluster.local"))
    return needs_real_nodes(f"connect to {host}") if is_simulated else ""


class NoMetrics(Virtual):
    """Takes the place of the resource metrics API. Clients know NotFound from clusters without a metrics server."""

    async def get(self, namespace: str, name: str, caller: Caller) -> Document:  # noqa: ARG002
        raise ApiError("NotFound", needs_real_nodes("measure resource usage"))

    async def list(self, namespace: str, caller: Caller, selector: Selection) -> Documents:  # noqa: ARG002
        raise ApiError("NotFound", needs_real_nodes("measure resource usage"))


def open_stream(context: ApiContext, kubelets: Kubelets, warn: Callable[[str, str], None], target: Target) -> LogStream:
    """Serve a log, and raise ApiError for any other stream.

    A refusal is also passed to `warn` for the test's report, because clients that forward ports hide their errors.
    """
    kind = target.start.WhichOneof("frame") or ""
    if kind != "logs":
        message = needs_real_nodes(OPERATIONS[kind].format(pod=target.pod, node=target.node))
        warn(METHODS[kind], message)
        raise ApiError("BadRequest", message, causes=[Cause(NODE_SIMULATED, message)])
    if target.node not in kubelets.alive:
        raise target.not_connected
    return LogStream(context, kubelets, target)


async def open_for_why(connect: OpenStream, start: StreamFrame) -> Duplex:
    """Open a stream for `steer why`. Its checks are not the test's own requests, so refusing them is no warning."""
    if not start.HasField("logs"):
        message = "it is simulated"  # completes a sentence of `steer why`
        raise ApiError("BadRequest", message, causes=[Cause(NODE_SIMULATED, message)])
    return await connect(start)


class LogStream:
    """A `Duplex` with a simulated container's log."""

    def __init__(self, context: ApiContext, kubelets: Kubelets, target: Target) -> None:
        self._context = context
        self._kubelets = kubelets
        self._frames = self._serve(target.start.logs)

    async def send(self, frame: StreamFrame) -> None:
        """Do nothing: a log has no input."""

    async def receive(self) -> StreamFrame | None:
        return await anext(self._frames, None)

    async def close(self) -> None:
        """Do nothing: no task runs between two calls of `receive`."""

    async def _serve(self, request: LogsRequest) -> AsyncGenerator[StreamFrame]:
        try:
            run = self._find_run(request)
            since = log_start(request, self._context.clock.now())
            has_output = log_stream(request) != "stderr"
        except RefusedError as error:
            yield error.frame
            return
        position = max(0, len(run.lines) - request.tail_lines) if request.HasField("tail_lines") else 0
        yield StreamFrame(stdout=b"")  # confirms the request
        sent = 0
        while True:
            lines = [line for line in run.lines[position:] if has_output and (since is None or line.time >= since)]
            position = len(run.lines)
            text = _formatted(lines, timestamps=request.timestamps)
            if request.limit_bytes:
                text = text[: request.limit_bytes - sent]
            sent += len(text)
            for offset in range(0, len(text), FRAME_BYTES):
                yield StreamFrame(stdout=text[offset : offset + FRAME_BYTES])
            if not request.follow or 0 < request.limit_bytes <= sent:
                break
            if position == len(run.lines):
                if not self._is_running(request, run):
                    break
                await self._kubelets.progress()
        yield StreamFrame(exit=ExitStatus())

    def _runs(self, request: LogsRequest) -> list[Run]:
        placed = self._kubelets.placements.pods.get(f"{request.namespace}/{request.pod}")
        container = placed.pod.containers.get(request.container) if placed is not None else None
        return container.runs if container is not None else []

    def _is_running(self, request: LogsRequest, run: Run) -> bool:
        return run.ended_at is None and any(run is known for known in self._runs(request))

    def _find_run(self, request: LogsRequest) -> Run:
        """Return the instance whose log is requested. Raises RefusedError."""
        pod = Pod.from_dict(self._context.find("Pod", request.namespace, request.pod) or {})
        placed = self._kubelets.placements.pods.get(pod.key)
        is_placed = placed is not None and placed.pod.local.uid == pod.uid
        state = placed.pod.local.find(request.container) if placed is not None and is_placed else None
        instance = log_instance(pod, request.container, state, previous=request.previous)
        for run in self._runs(request):
            if run.id == instance:
                return run
        raise no_previous_instance(pod, request.container)


def _formatted(lines: Iterable[LogLine], *, timestamps: bool) -> bytes:
    if not timestamps:
        return "".join(line.text for line in lines).encode()
    return "".join(f"{rfc3339_micro(line.time).removesuffix('Z')}000Z {line.text}" for line in lines).encode()
