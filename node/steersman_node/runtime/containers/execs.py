"""Runs commands in a running container (exec), with or without a terminal.

The shim copies data between the process and FIFOs, which the event loop reads and writes. A stream ends when the shim
closes its FIFO. Child processes may keep the FIFO open, so `output` also ends shortly after the process exits.

While the process runs, its output is read only when the receiver asks for more. Meanwhile the output accumulates in the
FIFO, so it is read in large chunks. Once the process has exited, the rest is read at once, so that a slow receiver
loses nothing.

The FIFOs are beside containerd's socket, in /run. On a disk, even reading or writing one would update its inode, and
could block the event loop.

A start is never interrupted: a shim whose Start call is cancelled may still run the process, and blocks the container's
other execs for 30 seconds. If the caller is cancelled, the start finishes in the background, and the process is killed.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from collections.abc import AsyncIterator, Callable, Sequence
from pathlib import Path
from typing import Any, Self

import grpc
import grpc.aio
import msgspec

from steersman._streamframes import FRAME_BYTES, enlarge_pipe, let_fill
from steersman_node.runtime.background import BackgroundTasks
from steersman_node.runtime.client import CALL_S, RUNTIME, Containerd, failure, ignoring, wrap
from steersman_node.runtime.containerd import containers_pb2, tasks_pb2
from steersman_node.runtime.containers import execusers, signals
from steersman_node.runtime.interface import EXEC_START_S, RuntimeFailure, Security, Stream
from steersman_node.runtime.stdio.inputs import Stdin

MAX_REMAINING_BYTES = 4 << 20  # the read-ahead limit after the process exits; more than its pipes can hold
LINGER_S = 1.0  # how long to keep reading after the process exits, if its children hold the stream open
START_S = EXEC_START_S + CALL_S  # the deadline of the Start call, so that a probe gives up first

_PROCESS_TYPE = "types.containerd.io/opencontainers/runtime-spec/1/Process"


def fifo_directory(socket: str) -> Path:
    """Return the directory in which each exec has a subdirectory for its FIFOs."""
    return Path(socket).absolute().parent / "steersman-execs"


async def start(
    client: Containerd,
    tasks: BackgroundTasks,
    container_id: str,
    name: str,
    home: Path,
    argv: Sequence[str],
    *,
    tty: bool,
    stdin: bool,
    size: tuple[int, int] | None,
    user: Security | None = None,
    pid: int = 0,
) -> Exec:
    """Run argv in a container, with the user, environment and directory of its first process.

    Another `user` is looked up in the files of that process, which has the ID `pid`.

    Raises:
        RuntimeFailure: ExecError: there is no such program, or the container is ending.
        grpc.aio.AioRpcError: containerd does not answer.
    """
    record = await client.containers.Get(
        containers_pb2.GetContainerRequest(id=container_id), metadata=client.metadata, timeout=CALL_S
    )
    oci_spec = msgspec.json.decode(record.container.spec.value)
    if user is not None:
        if record.container.runtime.name != RUNTIME:  # the process may be a sandbox or a hypervisor
            raise RuntimeFailure("ExecError", "only a container of runc can run a command as another user")
        await execusers.switch(oci_spec, pid, user)
    process = oci_spec["process"]
    process["args"], process["terminal"] = list(argv), tty
    if tty:
        process["env"].append("TERM=xterm")
        if size is not None:
            process["consoleSize"] = {"width": size[0], "height": size[1]}
    exec_ = Exec(client, container_id, name, home / name, tty=tty, stdin=stdin)
    beginning = tasks.spawn(exec_.begin(msgspec.json.encode(process), record.container.runtime.name), f"start {name}")
    try:
        await asyncio.shield(beginning)
    except asyncio.CancelledError:
        tasks.spawn(_close_after(beginning, exec_), f"close {name}")
        raise
    return exec_


async def _close_after(beginning: asyncio.Task[None], exec_: Exec) -> None:
    await asyncio.gather(beginning, return_exceptions=True)
    await exec_.close()


class Exec:
    """Implements `steersman_node.runtime.interface.ExecProcess`."""

    def __init__(self, client: Containerd, container_id: str, name: str, home: Path, *, tty: bool, stdin: bool) -> None:
        self._client = client
        self._container_id = container_id
        self._name = name
        self._home = home
        self.tty = tty
        self._has_stdin = stdin
        self._input = Stdin(client, container_id, name)
        self._chunks: asyncio.Queue[tuple[Stream, bytes] | None] = asyncio.Queue()
        self._open: dict[int, Stream] = {}
        self._unread_bytes = 0
        self._exited = False
        self._exit_task: asyncio.Task[int] | None = None
        self._loop = asyncio.get_running_loop()
        self._may_run = False  # Start has been called
        self._pid = 0
        self._closing: asyncio.Task[None] | None = None

    # --- beginning --------------------------------------------------------------------------------------------------

    async def begin(self, process: bytes, runtime: str) -> None:
        try:
            paths = self._make_fifos()
            await self._client.tasks.Exec(
                tasks_pb2.ExecProcessRequest(
                    container_id=self._container_id,
                    exec_id=self._name,
                    stdin=paths.get("stdin", ""),
                    stdout=paths["stdout"],
                    stderr=paths.get("stderr", ""),
                    terminal=self.tty,
                    spec=wrap(_PROCESS_TYPE, process),
                ),
                metadata=self._client.metadata,
                timeout=CALL_S,
            )
            request = tasks_pb2.StartRequest(container_id=self._container_id, exec_id=self._name)
            self._may_run = True
            started = await self._client.tasks.Start(request, metadata=self._client.metadata, timeout=START_S)
            if runtime == RUNTIME:  # another shim may report the ID of its sandbox or hypervisor
                self._pid = started.pid
            self._exit_task = self._input.reader = asyncio.create_task(self._wait(), name=self._name)
            if self._has_stdin:
                await self._input.open_after_shim(self._home / "stdin")
        except BaseException as error:
            await self.close()
            if isinstance(error, grpc.aio.AioRpcError):
                raise failure(error, "ExecError", "exec") from error
            if isinstance(error, OSError):
                raise RuntimeFailure("ExecError", f"exec: {error}") from error
            raise

    def _make_fifos(self) -> dict[str, str]:
        names = ["stdout", *([] if self.tty else ["stderr"]), *(["stdin"] if self._has_stdin else [])]
        self._home.mkdir(0o700, parents=True)
        for name in names:
            os.mkfifo(self._home / name, 0o600)
        streams: tuple[Stream, ...] = ("stdout",) if self.tty else ("stdout", "stderr")
        for stream in streams:
            fd = os.open(self._home / stream, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
            self._open[fd] = stream
            enlarge_pipe(fd)
        self._resume_reading()
        return {name: str(self._home / name) for name in names}

    # --- output -----------------------------------------------------------------------------------------------------

    def _readable(self, fd: int) -> None:
        try:
            data = os.read(fd, FRAME_BYTES)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        if not data:
            self._end_stream(fd)
            return
        self._chunks.put_nowait((self._open[fd], data))
        self._unread_bytes += len(data)
        if not self._exited or self._unread_bytes >= MAX_REMAINING_BYTES:
            self._loop.remove_reader(fd)

    def _resume_reading(self) -> None:
        for fd in self._open:
            self._loop.add_reader(fd, self._readable, fd)

    def _end_stream(self, fd: int) -> None:
        self._loop.remove_reader(fd)
        os.close(fd)
        del self._open[fd]
        if not self._open:
            self._chunks.put_nowait(None)

    def _end_streams(self) -> None:
        for fd in list(self._open):
            self._end_stream(fd)

    async def output(self) -> AsyncIterator[tuple[Stream, bytes]]:
        while (chunk := await self._chunks.get()) is not None:
            size = len(chunk[1])
            self._unread_bytes -= size
            yield chunk
            if self._chunks.empty():
                await let_fill(size)
                self._resume_reading()

    # --- input ------------------------------------------------------------------------------------------------------

    async def write(self, data: bytes) -> None:
        await self._input.write(data)

    async def close_stdin(self) -> None:
        await self._input.end()

    async def resize(self, width: int, height: int) -> None:
        if self.tty:
            await self._input.resize(width, height)

    # --- ending -----------------------------------------------------------------------------------------------------

    async def _wait(self) -> int:
        request = tasks_pb2.WaitRequest(container_id=self._container_id, exec_id=self._name)
        try:
            response = await self._client.tasks.Wait(request, metadata=self._client.metadata)
        except grpc.aio.AioRpcError as error:
            self._end_streams()
            raise failure(error, "ExecError", "exec: wait") from error
        self._exited = True
        self._resume_reading()
        # Child processes may keep the output open, so end the streams after a short delay.
        self._loop.call_later(LINGER_S, self._end_streams)
        return int(response.exit_status)

    def on_exit(self, callback: Callable[[], None]) -> None:
        """Call back once the exit code is known, or no longer awaited."""
        assert self._exit_task is not None
        self._exit_task.add_done_callback(lambda _: callback())

    async def wait(self) -> int:
        assert self._exit_task is not None
        return await asyncio.shield(self._exit_task)

    async def close(self) -> None:
        """Kill the process if it is still running, and release its resources. Cancellation does not interrupt this."""
        self._closing = self._closing or asyncio.create_task(self._close(), name=f"close {self._name}")
        await asyncio.shield(self._closing)

    async def _kill(self) -> None:
        """Kill the process with its process group, and wait for its exit, also if containerd is restarting."""
        # containerd kills only the first process. The rest of a pipeline would take the cut input for a complete one.
        if self._pid:
            signals.kill_group(self._pid, self._container_id)
        process: dict[str, Any] = {"container_id": self._container_id, "exec_id": self._name}
        options: dict[str, Any] = {"metadata": self._client.metadata, "timeout": CALL_S, "wait_for_ready": True}
        with contextlib.suppress(grpc.aio.AioRpcError):  # it has exited, or was never started
            await self._client.tasks.Kill(tasks_pb2.KillRequest(**process, signal=9), **options)
            await self._client.tasks.Wait(tasks_pb2.WaitRequest(**process), **options)

    async def _close(self) -> None:
        metadata = self._client.metadata
        self._input.close()
        if self._may_run and not self._exited:
            await self._kill()
        if self._exit_task is not None:
            if self._exit_task.done() and not self._exit_task.cancelled():
                self._exit_task.exception()
            else:
                self._exit_task.cancel()
        self._end_streams()
        request = tasks_pb2.DeleteProcessRequest(container_id=self._container_id, exec_id=self._name)
        with contextlib.suppress(grpc.aio.AioRpcError):
            await ignoring(
                self._client.tasks.DeleteProcess(request, metadata=metadata, timeout=CALL_S), grpc.StatusCode.NOT_FOUND
            )
        with contextlib.suppress(OSError):  # unlike rmtree, this works without a free file descriptor
            for name in ("stdin", "stdout", "stderr"):
                (self._home / name).unlink(missing_ok=True)
            self._home.rmdir()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *error: object) -> None:
        await self.close()
