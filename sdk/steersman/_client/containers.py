"""Calls that reach into containers: logs, commands, files and ports."""

from __future__ import annotations

import builtins
import datetime as dt
import functools
import itertools
import math
import subprocess
from collections.abc import (
    AsyncGenerator,
    AsyncIterator,
    Callable,
    Coroutine,
    Generator,
    Sequence,
)
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path
from typing import Any, Final, overload

from steersman import streams
from steersman._causes import has_cause
from steersman._client import pods
from steersman._client.iteration import Batched
from steersman._client.pods import PodReference
from steersman._client.reads import Reads
from steersman._streamframes import POD_STARTING
from steersman._timeouts import time_limit
from steersman.errors import ApiError
from steersman.transport import Duplex
from steersman.v1 import streams_pb2

START_WAIT_S: Final = 60.0  # how long a followed log waits for its container
START_POLL_S: Final = 0.5


def _is_starting(error: ApiError) -> bool:
    """Return whether the container is starting normally. Reading the pod instead would need another permission."""
    return has_cause(error, POD_STARTING)


class Containers(Reads):
    @overload
    def logs(
        self,
        pod: PodReference,
        namespace: str = "",
        *,
        container: str = "",
        follow: bool = False,
        tail: int | None = None,
        since: float | dt.timedelta | dt.datetime | None = None,
        previous: bool = False,
        timestamps: bool = False,
        timeout: float | None = None,
    ) -> AsyncIterator[str]: ...
    @overload
    def logs(self, pod: streams_pb2.LogsRequest) -> AsyncIterator[streams_pb2.LogsResponse]: ...
    def logs(
        self,
        pod: PodReference | streams_pb2.LogsRequest,
        namespace: str = "",
        *,
        container: str = "",
        follow: bool = False,
        tail: int | None = None,
        since: float | dt.timedelta | dt.datetime | None = None,
        previous: bool = False,
        timestamps: bool = False,
        timeout: float | None = None,
    ) -> AsyncIterator[Any]:
        """Iterate over the lines of a container's log, without their line breaks. Invalid UTF-8 becomes U+FFFD.

        A `LogsRequest` in place of all arguments gives raw chunks: bytes from `Client`, and messages from `AsyncClient`.

        With `follow`, the call waits up to a minute for the container to start. The log continues until the container
        exits, and a broken connection raises ApiError. `tail` starts with that many recent lines. `since` starts that many
        seconds ago, or at that time. `previous` reads the log from before the container's last restart.
        """
        if isinstance(pod, streams_pb2.LogsRequest):
            if any((namespace, container, follow, previous, timestamps)) or (tail, since, timeout) != (None,) * 3:
                raise TypeError("logs() takes no other arguments with a LogsRequest: pass the pod's name instead")
            return self.transport.stream("Streams", "Logs", pod)
        if tail is not None and tail < 0:  # as in `kubectl logs --tail=-1`
            tail = None
        request = streams_pb2.LogsRequest(
            container=container, follow=follow, tail_lines=tail, previous=previous, timestamps=timestamps
        )
        if not isinstance(since, int | float | dt.timedelta | dt.datetime | None):
            raise TypeError(f"since must be a number of seconds, a timedelta or a datetime, not {since!r}")
        if isinstance(since, dt.datetime):
            request.since_time = since.astimezone(dt.UTC).isoformat()
        elif since is not None:
            request.since_seconds = math.ceil(since.total_seconds() if isinstance(since, dt.timedelta) else since)
        target = pods.target_of(self, pod, namespace)
        return Batched(self._log_lines(target, request), timeout, f"reading the log of {target.name}")

    async def _log_lines(
        self, target: pods.Target, request: streams_pb2.LogsRequest
    ) -> AsyncGenerator[builtins.list[str], None]:
        unfinished = bytearray()
        async for chunk in self._log_chunks(target, request):
            complete, newline, rest = chunk.rpartition(b"\n")
            if newline:
                yield [line.removesuffix("\r") for line in (unfinished + complete).decode(errors="replace").split("\n")]
                unfinished.clear()
            unfinished += rest
        if unfinished:
            yield [unfinished.decode(errors="replace")]

    async def _log_chunks(self, target: pods.Target, request: streams_pb2.LogsRequest) -> AsyncIterator[bytes]:
        """Yield a log's raw bytes. A followed log is retried while its container is starting."""
        may_wait = request.follow and not request.previous
        for waited in itertools.count(0, START_POLL_S):
            try:
                request.pod, request.namespace = await pods.pod_name(self, target), target.namespace
                async for response in self.logs(request):
                    may_wait = False  # starting again would repeat lines
                    yield response.data
                return
            except ApiError as error:
                if not (may_wait and waited < START_WAIT_S and _is_starting(error)):
                    raise
            await self.pause(START_POLL_S)

    async def run(
        self,
        pod: PodReference,
        command: Sequence[str],
        *,
        namespace: str = "",
        container: str = "",
        stdin: str | bytes | None = None,
        check: bool = False,
        timeout: float | None = None,
    ) -> streams.Completed:
        """Run a command in a container, and return its exit code and output.

        `command` is a list of arguments. No shell is involved. Text in `stdin` is sent as UTF-8.

        Raises:
            subprocess.CalledProcessError: `check` is set, and the exit code is not 0.
            TimeoutError: the command did not exit within `timeout` seconds. It is killed.
        """
        target = pods.target_of(self, pod, namespace)
        async with time_limit(timeout, lambda: f"the command in {target.name}"):
            name = await pods.pod_name(self, target)
            result = await streams.run(
                self, name, command, namespace=target.namespace, container=container, stdin=stdin
            )
        if check and result.code:
            error = subprocess.CalledProcessError(result.code, command, result.stdout, result.stderr)
            error.add_note(result.stderr.decode(errors="replace").strip())
            raise error
        return result

    async def copy_to(
        self,
        pod: PodReference,
        source: str | Path,
        target: str,
        *,
        namespace: str = "",
        container: str = "",
        preserve: bool = True,
        timeout: float | None = None,
    ) -> None:
        """Copy a file or directory into a container that has `tar`. If `target` is a directory, the copy goes into it.

        `preserve` keeps owners and permissions.
        """
        owner = pods.target_of(self, pod, namespace)
        async with time_limit(timeout, lambda: f"the copy of {source} to {owner.name}"):
            name = await pods.pod_name(self, owner)
            await streams.copy_to(
                self, name, Path(source), target, namespace=owner.namespace, container=container, preserve=preserve
            )

    async def copy_from(
        self,
        pod: PodReference,
        source: str,
        target: str | Path,
        *,
        namespace: str = "",
        container: str = "",
        timeout: float | None = None,
    ) -> builtins.list[str]:
        """Copy a file or directory out of a container that has `tar`. If `target` is a directory, the copy goes into it.

        Links and devices are skipped. Their names are returned.
        """
        owner = pods.target_of(self, pod, namespace)
        async with time_limit(timeout, lambda: f"the copy of {source} from {owner.name}"):
            name = await pods.pod_name(self, owner)
            return await streams.copy_from(
                self, name, source, Path(target), namespace=owner.namespace, container=container
            )

    def port_forward(self, pod: PodReference, port: int | str, namespace: str = "", *, local: int = 0) -> Forwarding:
        """Return a context manager that forwards a port on 127.0.0.1 to a pod, and yields the local port number.

        `port` is a number or a name. With a Service, it is one of the Service's ports. `local` defaults to a free port.
        Failed connections are logged.

        With `AsyncClient`, awaiting the result opens a single connection instead, with frames as in `exec`.
        """
        target = pods.target_of(self, pod, namespace)
        return Forwarding(self._listen(target, port, local), lambda: self._dial(target, port))

    @asynccontextmanager
    async def _listen(self, target: pods.Target, port: int | str, local: int) -> AsyncIterator[int]:
        name, number = await pods.resolve_port(self, target, port)
        async with streams.PortForward(self, name, [(local, number)], namespace=target.namespace) as forward:
            yield forward.ports[number]

    async def _dial(self, target: pods.Target, port: int | str) -> Duplex:
        name = target.name
        if not target.is_pod or isinstance(port, str):
            name, port = await pods.resolve_port(self, target, port)
        duplex = self.transport.duplex("Streams", "PortForward")
        await duplex.send(
            streams_pb2.StreamFrame(dial=streams_pb2.DialStart(namespace=target.namespace, pod=name, port=port))
        )
        return duplex

    async def exec(self, start: streams_pb2.ExecStart) -> Duplex:
        """Start an interactive command. Send stdin, resize and close_stdin frames, and receive stdout, stderr and exit.

        Most programs need `run` instead.
        """
        duplex = self.transport.duplex("Streams", "Exec")
        await duplex.send(streams_pb2.StreamFrame(exec=start))
        return duplex

    async def attach(self, start: streams_pb2.AttachStart) -> Duplex:
        """Attach to a container's main process. Frames are as in `exec`, but `exit` only means that the output has
        ended.
        """
        duplex = self.transport.duplex("Streams", "Attach")
        await duplex.send(streams_pb2.StreamFrame(attach=start))
        return duplex


class Forwarding(Coroutine[Any, Any, Duplex]):
    """The result of `port_forward`: both a context manager that listens, and a coroutine that opens one connection."""

    def __init__(
        self, listener: AbstractAsyncContextManager[int], dial: Callable[[], Coroutine[Any, Any, Duplex]]
    ) -> None:
        self._listener = listener
        self._dialing = functools.cache(dial)  # created on first use, because Python warns of an unused coroutine

    async def __aenter__(self) -> int:
        return await self._listener.__aenter__()

    async def __aexit__(self, *error: Any) -> None:
        await self._listener.__aexit__(*error)

    def __await__(self) -> Generator[Any, None, Duplex]:
        return self._dialing().__await__()

    def send(self, value: Any) -> Any:
        return self._dialing().send(value)

    def throw(self, *error: Any) -> Any:
        return self._dialing().throw(*error)

    def close(self) -> None:
        self._dialing().close()
