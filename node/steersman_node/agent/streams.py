"""Serves the byte streams for logs, exec, attach, port forwarding and the agent's HTTP endpoints.

The leader sends `OpenStream`; the agent dials `NodeGateway.Stream` at the session's member, names the stream and
serves it. A request that cannot be served is answered with a `Refused` frame that says why in Kubernetes' words.
The module `relay` says what happens when a stream ends.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import aclosing
from dataclasses import replace
from pathlib import Path

import grpc
import grpc.aio

from steersman._streamframes import FRAME_BYTES, POD_STARTING
from steersman.clock import Clock
from steersman.types.core import Pod
from steersman.v1 import node_pb2, node_pb2_grpc, streams_pb2
from steersman_common.kubelet.security import MAX_ID, Security, numeric_id, security
from steersman_common.kubelet.state import ContainerLocal, PodLocal, Running, Terminated, Waiting
from steersman_common.kubelet.streams import RefusedError, log_start, log_stream
from steersman_common.pods.execs import command_of
from steersman_common.process.cancellation import cancel_all
from steersman_common.wellknown import DEFAULT_CONTAINER
from steersman_node.agent.relay import Peer, relay_attachment, relay_command, relay_connection
from steersman_node.host.connections import DialError, dial
from steersman_node.inspection.server import InspectionError, InspectionServer
from steersman_node.metrics.pages import Pages
from steersman_node.pods.arrivals import Arrivals
from steersman_node.pods.podlogs import log_attempt
from steersman_node.runtime.interface import (
    Attachment,
    ContainerKey,
    LogOptions,
    NotFound,
    OutputLost,
    Runtime,
    RuntimeFailure,
    log_directory,
)
from steersman_node.volumes.transfer.streams import VolumeStreams

log = logging.getLogger(__name__)

LOG_FRAME_BYTES = 32 << 10  # a WebSocket client receives each frame of a log as one message

LOOPBACK = ("127.0.0.1", "::1")

Frame = streams_pb2.StreamFrame
Lookup = Callable[[str, str], tuple[Pod, PodLocal] | None]


def choose_container(pod: Pod, name: str) -> str:
    """Return the requested container's name, or the pod's default container if `name` is empty.

    Raises:
        RefusedError: the pod has no container of that name.
    """
    names = [spec.name for spec in (*pod.spec.containers, *pod.spec.init_containers, *pod.spec.ephemeral_containers)]
    if not name:
        default = pod.metadata.annotations.get(DEFAULT_CONTAINER, "")
        return default if default in names else names[0]
    if name not in names:
        raise RefusedError(400, "BadRequest", f"container {name} is not valid for pod {pod.name}")
    return name


class StreamServer:
    """Serves the streams of one node. `lookup(namespace, name)` finds a local pod."""

    def __init__(
        self,
        runtime: Runtime,
        lookup: Lookup,
        logs_root: Path,
        clock: Clock,
        pages: Pages,
        volumes: VolumeStreams,
        inspections: InspectionServer,
        arrivals: Arrivals,
    ) -> None:
        self._arrivals = arrivals
        self._inspections = inspections
        self._volumes = volumes
        self._pages = pages
        self._runtime = runtime
        self._lookup = lookup
        self._logs_root = logs_root
        self._clock = clock
        self._tasks: dict[str, asyncio.Task[None]] = {}  # by stream id
        self._outliving: set[str] = set()  # the streams whose commands outlive their clients

    def open(self, command: node_pb2.OpenStream, channel: grpc.aio.Channel) -> asyncio.Task[None]:
        """Serve a stream in a task of its own."""
        task = asyncio.create_task(self._serve(command, channel), name=f"stream {command.stream_id}")
        self._tasks[command.stream_id] = task
        if command.start.exec.outlives_client:
            self._outliving.add(command.stream_id)
        task.add_done_callback(lambda _: self._forget(command.stream_id))
        return task

    def _forget(self, stream_id: str) -> None:
        self._tasks.pop(stream_id, None)
        self._outliving.discard(stream_id)

    def end(self, stream_id: str) -> None:
        """Cancel a stream whose client is gone, unless it has already ended or its command outlives the client."""
        task = self._tasks.get(stream_id)
        if task is not None and stream_id not in self._outliving:
            task.cancel()

    async def close(self) -> None:
        """End every stream."""
        await cancel_all(*self._tasks.values())

    async def _serve(self, command: node_pb2.OpenStream, channel: grpc.aio.Channel) -> None:
        call = node_pb2_grpc.NodeGatewayStub(channel).Stream()
        peer: Peer | None = None
        try:
            await call.write(Frame(opened=Frame.StreamOpened(stream_id=command.stream_id)))
            peer = Peer(call)
            try:
                match command.start.WhichOneof("frame"):
                    case "exec":
                        await self._exec(command.start.exec, peer)
                    case "attach":
                        await self._attach(command.start.attach, peer)
                    case "dial":
                        await self._connect(command.start.dial, peer)
                    case "logs":
                        await self._logs(command.start.logs, peer)
                    case "page":
                        await self._page(command.start.page, peer)
                    case "volumes":
                        await self._volumes.serve(command.start.volumes, peer)
                    case "inspect":
                        await self._inspect(command.start.inspect, peer)
                    case other:
                        raise RefusedError(400, "BadRequest", f"this agent does not support streams of type {other}")
            except RefusedError as error:
                await peer.send(error.frame)
            except OutputLost as error:
                await peer.send(RefusedError(410, "Expired", error.message).frame)
            except RuntimeFailure as error:
                await peer.send(RefusedError(500, "InternalError", error.message).frame)
            await peer.finish()
        except (grpc.aio.AioRpcError, asyncio.InvalidStateError) as error:
            log.debug("stream %s failed: %s", command.stream_id, error)
        finally:
            call.cancel()
            if peer is not None:
                await cancel_all(peer.reader)

    def _find(self, namespace: str, name: str, container: str) -> tuple[Pod, str, ContainerLocal | None]:
        entry = self._lookup(namespace, name)
        if entry is None:
            raise RefusedError(404, "NotFound", f'pod "{namespace}/{name}" is not on this node', POD_STARTING)
        pod, local = entry
        chosen = choose_container(pod, container)
        return pod, chosen, local.find(chosen)

    # --- exec ---

    async def _exec(self, start: streams_pb2.ExecStart, peer: Peer) -> None:
        if start.outlives_client and (await peer.receive()).client_gone:
            return  # the client left before its streams were open
        pod, name, state = self._find(start.namespace, start.pod, start.container)
        if state is None or not isinstance(state.state, Running):
            raise _not_running(name, state)
        if state.paused is not None:
            raise RefusedError(400, "BadRequest", f"container {name} is paused. {state.paused.message}")
        if not (command := command_of(start)):
            raise RefusedError(400, "BadRequest", "you must specify at least one command for the container")
        user = _exec_user(pod, name, start.user) if start.user else None
        size = await peer.first_size() if start.tty else None
        try:
            process = await self._runtime.exec(
                state.container_id, command, tty=start.tty, stdin=start.stdin, size=size, user=user
            )
        except RuntimeFailure as error:
            await peer.send(Frame(exit=streams_pb2.ExitStatus(code=126, error=error.message)))
            return
        async with process:
            await relay_command(process, peer, start)

    # --- attach ---

    async def _attach(self, start: streams_pb2.AttachStart, peer: Peer) -> None:
        pod, name, state = self._find(start.namespace, start.pod, start.container)
        if self._arrivals.is_awaited(pod.uid, name):
            try:
                attached = await self._arrivals.attach(pod.uid, name, stdin=start.stdin)
            except RuntimeFailure as error:
                await peer.send(Frame(exit=streams_pb2.ExitStatus(code=126, error=error.message)))
                return
        elif start.from_start:
            raise RefusedError(409, "Conflict", f"container {name} is no longer waiting for a client")
        else:
            attached = await self._attach_to_running(name, state, stdin=start.stdin)
        async with attached:
            await relay_attachment(attached, peer, start)
        await peer.send(Frame(exit=streams_pb2.ExitStatus()))

    async def _attach_to_running(self, name: str, state: ContainerLocal | None, *, stdin: bool) -> Attachment:
        if state is None or not isinstance(state.state, Running):
            raise _not_running(name, state)
        try:
            return await self._runtime.attach(state.container_id, stdin=stdin)
        except NotFound as error:
            raise RefusedError(500, "InternalError", f"container {name}: {error.message}") from error

    # --- connections to ports ---

    async def _connect(self, start: streams_pb2.DialStart, peer: Peer) -> None:
        pod, _, _ = self._find(start.namespace, start.pod, "")
        entry = self._lookup(start.namespace, start.pod)
        assert entry is not None
        local = entry[1]
        has_own_network = not pod.spec.host_network
        if has_own_network and not local.netns:
            raise RefusedError(500, "InternalError", f"pod {pod.name} is not running: it has no network")
        addresses = (local.ip,) if start.pod_address and has_own_network else LOOPBACK
        try:
            sock = await dial(local.netns if has_own_network else "", addresses, start.port)
        except DialError as error:
            raise RefusedError(
                500,
                "InternalError",
                f"error forwarding port {start.port} to pod {pod.name}, uid {pod.uid}: failed to connect to "
                f"{local.ip if start.pod_address else 'localhost'}:{start.port} inside the pod's network namespace, {error}",
            ) from error
        with sock:
            await relay_connection(sock, peer)
        await peer.send(Frame(exit=streams_pb2.ExitStatus()))

    # --- pages ---

    async def _page(self, start: streams_pb2.PageStart, peer: Peer) -> None:
        response = await self._pages.page(start.path, start.query)
        await peer.send(Frame(headed=streams_pb2.PageHead(status=response.status, content_type=response.content_type)))
        await _send_whole(response.body, peer)

    async def _inspect(self, start: streams_pb2.InspectStart, peer: Peer) -> None:
        try:
            reply = await self._inspections.answer(start.question)
        except InspectionError as error:
            raise RefusedError(503, "ServiceUnavailable", str(error)) from error
        await _send_whole(reply, peer)

    # --- logs ---

    async def _logs(self, request: streams_pb2.LogsRequest, peer: Peer) -> None:
        pod, name, state = self._find(request.namespace, request.pod, request.container)
        attempt = log_attempt(pod, name, state, previous=request.previous)
        key = ContainerKey(pod.uid, pod.namespace, pod.name, name, attempt)
        path = str(log_directory(self._logs_root, key) / f"{attempt}.log")
        options = LogOptions(
            follow=request.follow and not request.previous,
            tail_lines=request.tail_lines if request.HasField("tail_lines") else None,
            since=log_start(request, self._clock.now()),
            stream=log_stream(request),
            timestamps=request.timestamps,
            complete=request.complete,
            all_runs=request.all_runs,
        )
        await peer.send(Frame(stdout=b""))  # confirm the request at once, even if the log stays empty
        reading = asyncio.create_task(self._send_lines(path, options, request, peer))
        gone = asyncio.create_task(peer.gone.wait())
        try:
            await asyncio.wait({reading, gone}, return_when=asyncio.FIRST_COMPLETED)
            if not reading.done():
                return
            reading.result()
        finally:
            await cancel_all(reading, gone)
        await peer.send(Frame(exit=streams_pb2.ExitStatus()))

    async def _send_lines(self, path: str, options: LogOptions, request: streams_pb2.LogsRequest, peer: Peer) -> None:
        left = request.limit_bytes or None
        async with aclosing(self._runtime.logs(path, options)) as chunks:
            async for chunk in chunks:
                text = chunk[:left]
                for offset in range(0, len(text), LOG_FRAME_BYTES):
                    await peer.send(Frame(stdout=text[offset : offset + LOG_FRAME_BYTES]))
                if left is not None:
                    left -= len(text)
                    if left <= 0:
                        return


def _exec_user(pod: Pod, name: str, requested: str) -> Security:
    """Return a container's security settings with another USER[:GROUP]. Raises RefusedError."""
    containers = (*pod.spec.containers, *pod.spec.init_containers, *pod.spec.ephemeral_containers)
    own = security(pod, next(container for container in containers if container.name == name))
    user, _, group = requested.partition(":")
    if any((numeric_id(part) or 0) > MAX_ID for part in (user, group)):
        raise RefusedError(400, "BadRequest", f"invalid user {requested!r}: an ID must be at most {MAX_ID}")
    # As with Docker, a named group replaces those that /etc/group gives the user.
    return replace(own, user=user or "0", group=group, image_groups=own.image_groups and not group)


async def _send_whole(body: bytes, peer: Peer) -> None:
    for offset in range(0, len(body), FRAME_BYTES):
        await peer.send(Frame(stdout=body[offset : offset + FRAME_BYTES]))
    await peer.send(Frame(exit=streams_pb2.ExitStatus()))


def _not_running(name: str, container: ContainerLocal | None) -> RefusedError:
    """Return the refusal of an exec or attach. It begins as the kubelet's does, because clients retry on those words."""
    state, last = (container.state, container.last) if container is not None else (None, None)
    ended = state if isinstance(state, Terminated) else last
    facts = [f"it exited with code {ended.exit_code} ({ended.reason})"] if ended is not None else []
    if isinstance(state, Waiting):
        facts.append(f"it is waiting: {state.reason}")
    reason = ", and ".join(facts) or "it is not running"
    return RefusedError(500, "InternalError", f'container not found ("{name}"): {reason}; `steer why` explains more')
