"""Connects a client's stream to an agent's stream: logs, exec, attach, port forwarding and agents' HTTP pages.

    client ── gRPC or REST ──► any member ──► the node's member ──┐ OpenStream in the node's session
                                                         bridge ◄─┴─ Stream, dialled by the agent

The code that serves a client holds a `Duplex`. In the member that has the node's session, that is one side of the bridge
(`Bridges.connect`), and elsewhere a call to that member (`remotestreams`). Both behave alike, so gRPC and REST serve
clients on any member.

The session only carries the request. An open bridge depends on its two calls alone, and outlives the session and the
leader's term. gRPC's keepalive ends the call of a dead node, and the chain of guards ends that of a revoked node.

Each direction of a bridge is a short queue: a slow side makes the other wait, and nothing is buffered without limit.
When one side goes away, the other is notified: the agent's stream ends (see `steersman_node.agent.relay`), and a client
whose node is gone gets Unavailable. Input that is still queued is lost, so a client that closes sends `CLIENT_GONE` and
waits.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from typing import Any, NamedTuple

import grpc.aio
import msgspec

from steersman._streamframes import POD_STARTING, FrameQueue
from steersman.clock import Entropy
from steersman.errors import ApiError, Cause, bad_request, not_found, unavailable
from steersman.types import KubeObject
from steersman.types.core import Pod
from steersman.v1 import node_pb2, streams_pb2
from steersman_common.pods.execs import command_of
from steersman_common.process.cancellation import cancel_all
from steersman_common.volumes.data import State, claim_users, volume_state
from steersman_common.wellknown import DEFAULT_CONTAINER
from steersman_control.sessions.coordinator import Coordinator
from steersman_control.sessions.documents import PodDocument
from steersman_control.sessions.feed import Feeds
from steersman_control.sessions.follower import Sleep
from steersman_control.sessions.sessions import NOT_LEADING, Session
from steersman_control.transport.duplex import BROKEN, Duplex, refusal
from steersman_control.transport.rpc import StreamWriter

Frame = streams_pb2.StreamFrame

SESSION_WAIT_S = 5.0  # a node reconnects quickly after an election or an agent restart
POLL_INTERVAL_S = 0.05  # while waiting for a session or a leader
# How long an agent may take to open its stream. This allows for a busy node; a dead node's session ends sooner.
OPEN_TIMEOUT_S = 10.0
LATE_OPEN_S = 3.0  # an agent that got the request just before its session ended still opens the stream
NOT_STARTED = "StreamNotStarted"  # the cause of a failure on the way to the node's session
# gRPC reports a cancelled call like a half-close, and cancels its handler a moment later. The end of the input waits
# for this long, so that a command never takes a cut input for a complete one.
HALF_CLOSE_DELAY_S = 0.25
# The method's name, by the kind of the first frame.
METHODS = {
    "exec": "Exec",
    "attach": "Attach",
    "dial": "PortForward",
    "logs": "Logs",
    "page": "NodePage",
    "volumes": "Volumes",
    "inspect": "Inspect",
}


def not_started(message: str) -> ApiError:
    """The error for a request that no agent has seen. Another attempt cannot run a command twice."""
    return ApiError("ServiceUnavailable", message, causes=[Cause(NOT_STARTED, message)], retry_after=1)


class Bridge:
    """One stream between a client and an agent."""

    def __init__(self, node: str) -> None:
        self.node = node
        self.opened = asyncio.Event()
        self.closed = asyncio.Event()  # one side is gone
        self.ended = False  # the agent ended the stream itself
        self.to_agent = FrameQueue()
        self.to_client = FrameQueue()

    def close(self) -> None:
        """Close the bridge after either side disconnects. The client still receives its queued frames."""
        self.closed.set()
        self.to_agent.close()
        self.to_client.close()


class BridgeDuplex:
    """A client's side of a bridge."""

    def __init__(self, bridges: Bridges, stream_id: str, bridge: Bridge) -> None:
        self._bridges = bridges
        self._id = stream_id
        self._bridge = bridge

    async def send(self, frame: Frame) -> None:
        await self._bridge.to_agent.put(frame)

    async def receive(self) -> Frame | None:
        return await self._bridge.to_client.get()

    async def close(self) -> None:
        self._bridges.close(self._id)


class Target(NamedTuple):
    """Where a stream goes. `start` is its first frame, with the namespace and the container filled in."""

    node: str
    start: Frame
    pod: str = ""

    @property
    def not_connected(self) -> ApiError:
        of_pod = f' of pod "{self.pod}"' if self.pod else ""
        return unavailable(f'node "{self.node}"{of_pod} is not connected to the control plane')


def target_of(feeds: Feeds, start: Frame) -> Target:
    """Resolve a stream's target. Raises ApiError for an unknown node, pod or container, or an unscheduled pod."""
    if (kind := start.WhichOneof("frame") or "") in ("page", "volumes", "inspect"):
        node = getattr(start, kind).node
        if feeds.get("Node", node) is None:
            raise not_found("nodes", node)
        if start.volumes.mode == start.volumes.IMPORT_OVERWRITE:
            for volume in start.volumes.volumes:
                _check_unused_elsewhere(feeds, volume)
        return Target(node, start)
    start, pod = _resolve_pod(feeds, start)
    return Target(pod.node_name, start, pod.name)


def _check_unused_elsewhere(feeds: Feeds, document: bytes) -> None:
    """Refuse to overwrite a shared volume that is in use. An agent knows only its own node's pods. Raises ApiError."""
    try:
        volume = feeds.volumes.get("", KubeObject.decode(document).name)
    except msgspec.MsgspecError:
        return  # the agent explains what is wrong
    if (
        volume
        and "hostPath" in (stored := msgspec.json.decode(volume.raw))["spec"]
        and volume_state(stored) == State.LIVE
    ):
        pods = (Pod.decode(pod.raw) for pod in feeds.pods.by_index("PersistentVolumeClaim", volume.claim))
        if users := claim_users(pods, volume.claim.partition("/")[2]):
            raise bad_request(f"the pod {users[0].key} uses the volume: stop the pod first")


def _resolve_pod(feeds: Feeds, start: Frame) -> tuple[Frame, PodDocument]:
    """Return the request with its namespace and container filled in, and its pod. Raises ApiError."""
    resolved = Frame()
    resolved.CopyFrom(start)
    kind = resolved.WhichOneof("frame")
    if kind not in METHODS:
        raise bad_request(f"the first frame of a stream must contain one of {', '.join(METHODS)}")
    request = getattr(resolved, kind)
    request.namespace = request.namespace or "default"
    if not request.pod:
        raise bad_request("a pod name is required")
    if kind == "exec" and not command_of(request):
        raise bad_request("you must specify at least one command for the container")
    if kind == "dial" and not 0 < request.port < 65536:
        raise bad_request(f"invalid port {request.port}: must be between 1 and 65535")
    pod = feeds.pods.get(request.namespace, request.pod)
    if pod is None:
        raise not_found("pods", request.pod)
    if not pod.node_name:
        message = f"pod {request.pod} does not have a host assigned"
        raise ApiError("BadRequest", message, causes=[Cause(POD_STARTING, message)])
    if kind != "dial":
        request.container = choose_container(Pod.decode(pod.raw), request.container)
    return resolved, pod


async def follower_of(
    target: Target, feeds: Feeds, coordinator: Coordinator, is_leading: Callable[[], bool], sleep: Sleep = asyncio.sleep
) -> str:
    """The name of the follower that has the node's session, or "" for the leader. Raises ApiError.

    Waits for a session unless the node is gone or counts as lost.
    """
    for _ in range(round(SESSION_WAIT_S / POLL_INTERVAL_S)):
        node = feeds.nodes.get("", target.node)
        if coordinator.endpoint(target.node) is not None or node is None or node.lost:
            break
        await sleep(POLL_INTERVAL_S)
        if not is_leading():
            raise not_started(NOT_LEADING)
    endpoint = coordinator.endpoint(target.node)
    if endpoint is None:
        raise target.not_connected
    return endpoint.follower


class Bridges:
    """The streams between this member and agents. `session_of` returns a node's session with this member."""

    def __init__(self, session_of: Callable[[str], Session | None], entropy: Entropy) -> None:
        self._session_of = session_of
        self._entropy = entropy
        self._bridges: dict[str, Bridge] = {}

    # --- the client's side ---

    async def connect(self, target: Target) -> Duplex:
        """Ask the node to serve a stream, and wait until its agent connects. Raises ApiError if the agent does not."""
        node, start = target.node, target.start
        session = self._session_of(node)
        if session is None or session.problem is not None:
            raise not_started(target.not_connected.message)
        stream_id = self._entropy.token(24)
        bridge = self._bridges[stream_id] = Bridge(node)
        session.send(node_pb2.GatewayMessage(open_stream=node_pb2.OpenStream(stream_id=stream_id, start=start)))
        opened, ended = asyncio.create_task(bridge.opened.wait()), asyncio.create_task(session.ended())
        try:
            await asyncio.wait((opened, ended), timeout=OPEN_TIMEOUT_S, return_when=asyncio.FIRST_COMPLETED)
            if ended.done():
                await asyncio.wait((opened,), timeout=LATE_OPEN_S)
            if bridge.opened.is_set():
                return BridgeDuplex(self, stream_id, bridge)
            if ended.done():
                raise target.not_connected
            raise unavailable(f'node "{node}" did not open the stream within {OPEN_TIMEOUT_S:g} s')
        except BaseException:
            self.close(stream_id)
            raise
        finally:
            opened.cancel()
            ended.cancel()

    def close(self, stream_id: str) -> None:
        """Close the stream: the client is gone, or has been served."""
        bridge = self._bridges.pop(stream_id, None)
        if bridge is None:
            return
        bridge.close()
        session = self._session_of(bridge.node)  # without a session here, the agent asks about its streams
        if session is not None and bridge.opened.is_set() and not bridge.ended:
            session.send(node_pb2.GatewayMessage(close_stream=node_pb2.CloseStream(stream_id=stream_id)))

    def close_all(self) -> None:
        for stream_id in list(self._bridges):
            self.close(stream_id)

    # --- the agent's side ---

    async def serve_agent(self, node: str, context: Any) -> None:
        """Serve an agent's Stream call. Raises ApiError."""
        first = await context.read()
        if first is grpc.aio.EOF or first.WhichOneof("frame") != "opened":
            raise bad_request("the first frame of Stream must contain `opened`")
        if first.opened.asks_about:
            bridge = self._bridges.get(first.opened.asks_about)
            if bridge is None or bridge.node != node:
                raise ApiError("NotFound", "the stream's client is gone")
            return
        if not first.opened.stream_id and self._session_of(node) is not None:
            return  # behind a load balancer, the agent asks whether this connection has reached its session's member
        bridge = self._bridges.get(first.opened.stream_id)
        if bridge is None or bridge.node != node or bridge.opened.is_set():
            raise ApiError("NotFound", "no client is waiting for this stream")
        bridge.opened.set()
        writer = StreamWriter(context)
        tasks = [
            asyncio.create_task(bridge.to_agent.forward(writer.write)),
            asyncio.create_task(_receive_output(bridge, context)),
            asyncio.create_task(bridge.closed.wait()),
        ]
        try:
            await asyncio.wait(tasks[1:], return_when=asyncio.FIRST_COMPLETED)
        finally:
            bridge.ended = bridge.ended or tasks[1].done()
            bridge.close()
            await cancel_all(*tasks)
            await writer.drained()


async def _receive_output(bridge: Bridge, context: Any) -> None:
    """Queue the agent's frames for the client, until the agent ends its half."""
    while (frame := await context.read()) is not grpc.aio.EOF:
        await bridge.to_client.put(frame)


def choose_container(pod: Pod, name: str) -> str:
    """Return the named container, or else the pod's only container or its annotated default.

    Raises:
        ApiError: 400, with the same message as in Kubernetes.
    """
    regular = [container.name for container in pod.spec.containers]
    others = {
        "init": [container.name for container in pod.spec.init_containers],
        "ephemeral": [container.name for container in pod.spec.ephemeral_containers],
    }
    if name:
        if name not in (*regular, *others["init"], *others["ephemeral"]):
            raise bad_request(f"container {name} is not valid for pod {pod.name}")
        return name
    if len(regular) == 1:
        return regular[0]
    default = pod.metadata.annotations.get(DEFAULT_CONTAINER, "")
    if default in regular:
        return default
    message = f"a container name must be specified for pod {pod.name}, choose one of: [{' '.join(regular)}]"
    for kind, names in others.items():
        if names:
            message += f" or one of the {kind} containers: [{' '.join(names)}]"
    raise bad_request(message)


async def serve_logs(duplex: Duplex, context: Any) -> None:
    """Serve a client's Logs call. Raises ApiError."""
    while (frame := await duplex.receive()) is not None:
        match frame.WhichOneof("frame"):
            case "stdout" if not frame.stdout:
                await context.send_initial_metadata(())  # the agent's confirmation that the log exists
            case "stdout":
                await context.write(streams_pb2.LogsResponse(data=frame.stdout))
            case "exit":
                return
            case "refused":
                raise refusal(frame.refused)
    raise unavailable(BROKEN)


async def serve_frames(duplex: Duplex, context: Any, *, await_input_end: bool) -> None:
    """Serve a client's Exec, Attach or PortForward call from its second frame on. Raises ApiError."""
    await context.send_initial_metadata(())  # tells the client that the agent has connected
    input_ended = asyncio.Event()
    feeding = asyncio.create_task(_feed(duplex, context, input_ended))
    feeding.add_done_callback(lambda _: input_ended.set())
    try:
        while (frame := await duplex.receive()) is not None:
            if frame.WhichOneof("frame") == "refused":
                raise refusal(frame.refused)
            await context.write(frame)
            if frame.WhichOneof("frame") == "exit":
                if await_input_end:
                    await input_ended.wait()
                return
        raise unavailable(BROKEN)
    finally:
        await cancel_all(feeding)


async def _feed(duplex: Duplex, context: Any, input_ended: asyncio.Event) -> None:
    """Forward the client's input and resize frames. A half-close ends standard input, but not the stream."""
    while (frame := await context.read()) is not grpc.aio.EOF:
        if frame.WhichOneof("frame") in ("stdin", "close_stdin", "resize", "volume_end"):
            await duplex.send(frame)
        if frame.close_stdin:
            input_ended.set()
    await asyncio.sleep(HALF_CLOSE_DELAY_S)
    await duplex.send(Frame(close_stdin=True))
