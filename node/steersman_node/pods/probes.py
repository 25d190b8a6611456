"""Probes and hooks: ask a container whether it is healthy, as the kubelet does.

`check` performs one probe and returns whether it succeeded, with a message if it failed. `node/steersman_node/pods/prober.py`
decides when to probe and counts the results. Source: k8s.io/kubernetes/pkg/kubelet/prober and pkg/probe.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass

import grpc.aio
from grpc_health.v1 import health_pb2, health_pb2_grpc

from steersman.types.core import (
    Container,
    GRPCAction,
    HTTPGetAction,
    LifecycleHandler,
    Probe,
)
from steersman_common.kubelet.probeports import port_number
from steersman_common.network.ipfamilies import host_port
from steersman_node.pods import httpclient, httprequest
from steersman_node.runtime.interface import EXEC_START_S, ExecProcess, Runtime, RuntimeFailure

log = logging.getLogger(__name__)

MAX_MESSAGE = 1 << 10  # bytes of a command's output that are kept
TRIES = 3  # the number of attempts if a probe cannot be run


@dataclass(frozen=True, slots=True)
class ProbeResult:
    """The result of one probe. `message` explains a failure or a `warning`.

    `unknown` means that the probe could not run (a missing command, an unavailable runtime), which says nothing about
    the container's health. `hung` means that a command timed out.
    """

    ok: bool
    message: str = ""
    warning: bool = False
    unknown: bool = False
    hung: bool = False

    @property
    def name(self) -> str:
        """The result's name in Kubernetes."""
        return "unknown" if self.unknown else "success" if self.ok else "failure"


Action = Probe | LifecycleHandler
Warn = Callable[[str, str], None]  # records an event with a reason and a message


@dataclass(frozen=True, slots=True)
class Target:
    """The container to probe."""

    runtime: Runtime
    container: Container
    container_id: str
    address: str  # the pod's IP


async def check(probe: Probe, target: Target) -> ProbeResult:
    """Run a probe within its timeout. Retry a few times if its result is unknown."""
    for _ in range(TRIES):
        try:
            outcome = await _check(probe, target)
        except Exception as error:  # probing must continue
            log.exception("cannot run a probe of container %s", target.container.name)
            outcome = ProbeResult(False, str(error) or type(error).__name__, unknown=True)
        if not outcome.unknown:
            break
    return outcome


async def notify(hook: LifecycleHandler, target: Target, warn: Warn) -> ProbeResult:
    """Perform a hook's action, without a time limit. An HTTP server may respond with any status."""
    if hook.exec is not None:
        return await _exec(hook.exec.command, target, None)
    if hook.http_get is not None:
        return await _result_of(_http_hook(hook.http_get, target, warn))
    return await _result_of(_tcp(hook, target))


async def _check(probe: Probe, target: Target) -> ProbeResult:
    timeout_s = max(1, probe.timeout_seconds)
    if probe.exec is not None:
        return await _exec(probe.exec.command, target, timeout_s)
    if probe.http_get is not None:
        return await _result_of(_http_probe(probe.http_get, target, timeout_s))
    try:
        async with asyncio.timeout(timeout_s):
            if probe.grpc is not None:
                return await _grpc(probe.grpc, target.address)
            return await _result_of(_tcp(probe, target))
    except TimeoutError:
        return ProbeResult(False, "context deadline exceeded (probe timed out while awaiting an answer)")


async def _result_of(attempt: Awaitable[ProbeResult]) -> ProbeResult:
    try:
        return await attempt
    except httpclient.RequestError as error:
        return ProbeResult(False, str(error))
    except ValueError as error:
        return ProbeResult(False, str(error), unknown=True)


async def _exec(command: Sequence[str], target: Target, timeout_s: float | None) -> ProbeResult:
    """Run a command, and time it from its start to its exit. Its children may keep the output open for longer.

    As in containerd's CRI, the time that the runtime takes to start the command does not count. A start that exceeds its
    own limit is a failure, as under the kubelet: the container may be too short of memory to run anything.
    """
    problem = f"did not start within {EXEC_START_S:.0f}s"
    output = bytearray()

    async def collect(process: ExecProcess) -> None:
        async for _, data in process.output():
            output.extend(data[: MAX_MESSAGE - len(output)])

    try:
        async with (
            asyncio.timeout(None if timeout_s is None else EXEC_START_S) as timeout,
            await target.runtime.exec(target.container_id, command) as process,
        ):
            if timeout_s is not None:
                problem = f"timed out after {timeout_s}s"
                timeout.reschedule(asyncio.get_running_loop().time() + timeout_s)
            collecting = asyncio.ensure_future(collect(process))
            try:
                code = await process.wait()
                if not timeout.expired():
                    timeout.reschedule(None)
                await collecting
            finally:
                collecting.cancel()
    except TimeoutError:
        return ProbeResult(False, f'command timed out: "{" ".join(command)}" {problem}', hung=True)
    except RuntimeFailure as error:
        return ProbeResult(False, error.message, unknown=True)
    return ProbeResult(code == 0, output.decode("utf-8", "replace"))


async def _tcp(action: Action, target: Target) -> ProbeResult:
    if action.tcp_socket is None:
        return ProbeResult(True)
    host, port = action.tcp_socket.host or target.address, port_number(target.container, action.tcp_socket.port)
    try:
        _, writer = await asyncio.open_connection(host, port)
    except OSError as error:
        return ProbeResult(False, httpclient.dial_error(host, port, error))
    writer.close()
    return ProbeResult(True)


async def _http_probe(action: HTTPGetAction, target: Target, timeout_s: float) -> ProbeResult:
    """Run an HTTP probe. A redirect to another host counts as success, with a warning.

    As under the kubelet, a response whose body hangs or breaks off neither passes nor counts as a failure.
    """
    request = httprequest.build(action, _server(action, target), is_hook=False)
    response = await httpclient.get(request, timeout_s)
    if response.body_error:
        return ProbeResult(False, response.body_error, unknown=True)
    if 300 <= response.status < 400:
        body = response.body.decode(errors="replace")
        return ProbeResult(True, f"Probe terminated redirects, Response body: {body}", warning=True)
    return ProbeResult(200 <= response.status < 300, f"HTTP probe failed with statuscode: {response.status}")


async def _http_hook(action: HTTPGetAction, target: Target, warn: Warn) -> ProbeResult:
    """Run an HTTP hook. It is a notification and not a check, so every response is a success."""
    request = httprequest.build(action, _server(action, target), is_hook=True)
    try:
        await httpclient.get(request, None)
    except httpclient.NotTLSError:
        await httpclient.get(request.without_tls(), None)
        message = f"request to HTTPS lifecycle hook {request.server} got HTTP response, retry with HTTP succeeded"
        warn("LifecycleHTTPFallback", message)
    return ProbeResult(True)


def _server(action: HTTPGetAction, target: Target) -> str:
    return host_port(action.host or target.address, port_number(target.container, action.port))


async def _grpc(action: GRPCAction, address: str) -> ProbeResult:
    async with grpc.aio.insecure_channel(
        host_port(address, action.port), options=[("grpc.enable_http_proxy", 0)]
    ) as channel:
        try:
            response = await health_pb2_grpc.HealthStub(channel).Check(
                health_pb2.HealthCheckRequest(service=action.service)
            )
        except grpc.aio.AioRpcError as error:
            return ProbeResult(False, f"rpc error: {error.code().name}: {error.details()}")
    status = health_pb2.HealthCheckResponse.ServingStatus.Name(response.status)
    return ProbeResult(status == "SERVING", f"service unhealthy (responded with {status!r})")
