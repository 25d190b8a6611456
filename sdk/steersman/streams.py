"""Runs commands in containers, forwards ports and copies files.

    done = await run(client, "web-1", ["cat", "/etc/hostname"])
    async with PortForward(client, "web-1", [(0, 8080)]) as forward:
        …  # 127.0.0.1:forward.ports[8080]
    await copy_to(client, "web-1", Path("site"), "/srv")

As in kubectl, a copy is a tar archive that is streamed through the container's own `tar`, so its size is not limited.
"""

from __future__ import annotations

import asyncio
import logging
import os
import re
import shutil
import sys
import tarfile
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import dropwhile
from pathlib import Path, PurePosixPath
from typing import IO, TYPE_CHECKING, Any, Protocol, Self

from steersman import _causes
from steersman._streamframes import CLIENT_GONE, FRAME_BYTES, Send, send_input
from steersman.errors import ApiError
from steersman.transport import Duplex
from steersman.v1 import streams_pb2 as pb

if TYPE_CHECKING:
    from collections.abc import Awaitable

log = logging.getLogger(__name__)

CHUNK = FRAME_BYTES
_SPECIAL_ON_WINDOWS = re.compile(
    r'[\\:*?"<>|\x00-\x1f]|[. ]$|^(con|prn|aux|nul|conin\$|conout\$|com\d|lpt\d) *(\.|$)', re.IGNORECASE
)
_DELIVERY_S = 10.0  # how long a pod may take to accept the rest of a closed connection's input
_TAR_BUFFER_BYTES = 64 << 10  # as much as a pipe holds

MessageCallback = Callable[[str], None]


class _Client(Protocol):
    """The part of `AsyncClient` that this module uses."""

    namespace: str

    def exec(self, start: pb.ExecStart) -> Awaitable[Duplex]: ...
    def port_forward(self, pod: str, port: int, namespace: str) -> Awaitable[Duplex]: ...


@dataclass(frozen=True, slots=True)
class Completed:
    """The exit code and output of a command."""

    code: int
    stdout: bytes
    stderr: bytes

    @property
    def text(self) -> str:
        """The standard output, decoded as UTF-8. Invalid bytes become U+FFFD."""
        return self.stdout.decode(errors="replace")


def ended(frame: pb.StreamFrame | None) -> int:
    """Return the exit code in a stream's last frame. Raises ApiError if the command did not run, or its result was
    lost.
    """
    match frame.WhichOneof("frame") if frame is not None else "":
        case "exit":
            assert frame is not None
            if frame.exit.error:
                raise _causes.command_not_started(frame.exit.error)
            return int(frame.exit.code)
        case "refused":
            assert frame is not None
            raise ApiError(frame.refused.reason, frame.refused.message, code=frame.refused.code)
    raise ApiError("InternalError", "the stream ended without an exit code: the connection to the node was lost")


async def run(
    client: _Client,
    pod: str,
    command: Sequence[str],
    *,
    namespace: str = "",
    container: str = "",
    stdin: str | bytes | None = None,
) -> Completed:
    """Run a command in a container, and wait until it exits. Raises ApiError if it cannot be run."""
    if isinstance(command, str):
        raise TypeError(f"command must be a list of arguments, such as {['sh', '-c', command]}")
    command = list(command)
    if not all(isinstance(argument, str | bytes) for argument in command):
        raise TypeError(f"the arguments of a command must be strings: {command}")
    if isinstance(stdin, str):
        stdin = stdin.encode()
    if not isinstance(stdin, bytes | bytearray | memoryview | None):
        raise TypeError(f"stdin must be text or bytes, not {type(stdin).__name__}")
    start = pb.ExecStart(
        namespace=namespace or client.namespace,
        pod=pod,
        container=container,
        command=command,
        stdin=stdin is not None,
        stdout=True,
        stderr=True,
        await_input_end=stdin is not None,
    )
    duplex = await client.exec(start)
    feeding = asyncio.ensure_future(_feed(duplex, bytes(stdin))) if stdin is not None else None
    out, err = bytearray(), bytearray()
    try:
        while (frame := await duplex.receive()) is not None:
            match frame.WhichOneof("frame"):
                case "stdout":
                    out += frame.stdout
                case "stderr":
                    err += frame.stderr
                case _:
                    break
        return Completed(ended(frame), bytes(out), bytes(err))
    finally:
        await _cancel(feeding)
        duplex.cancel()


async def _feed(duplex: Duplex, data: bytes) -> None:
    """Send a command's input. This fails only if the stream has ended, and the receiving side reports why."""
    for offset in range(0, len(data), CHUNK):
        await duplex.send(pb.StreamFrame(stdin=data[offset : offset + CHUNK]))
    await duplex.send(pb.StreamFrame(close_stdin=True))


async def _cancel(task: asyncio.Future[Any] | None) -> None:
    if task is not None:
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)


# --- ports -------------------------------------------------------------------------------------------------------------


class PortForward:
    """An asynchronous context manager that forwards local ports to a pod.

    Args:
        ports: pairs of a local port (0: any free one) and the pod's.
        addresses: where to listen.
        on_message: called with a message for each connection.
        failed: called with a message for each connection that fails.
    """

    def __init__(
        self,
        client: _Client,
        pod: str,
        ports: Sequence[tuple[int, int]],
        *,
        namespace: str = "",
        addresses: Sequence[str] = ("127.0.0.1",),
        on_message: MessageCallback = lambda _: None,
        failed: MessageCallback = log.warning,
    ) -> None:
        self._client = client
        self._pod = pod
        self._port_pairs = ports
        self._namespace = namespace or client.namespace
        self._addresses = addresses
        self._on_message = on_message
        self._failed = failed
        self._servers: list[asyncio.Server] = []
        self._tasks: set[asyncio.Task[Any]] = set()
        self.ports: dict[int, int] = {}  # pod port -> its first local port
        self.listening: list[tuple[int, int]] = []  # every local port, with its pod port

    async def __aenter__(self) -> Self:
        """Start listening. Raises OSError if a local port is unavailable."""
        try:
            for requested, remote in self._port_pairs:
                local = requested
                for address in self._addresses:
                    server = await asyncio.start_server(self._handler(remote), address, local)
                    self._servers.append(server)
                    local = server.sockets[0].getsockname()[1]
                self.ports.setdefault(remote, local)
                self.listening.append((local, remote))
        except BaseException:
            await self.__aexit__()
            raise
        return self

    async def __aexit__(self, *error: object) -> None:
        for server in self._servers:
            server.close()
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)

    def _handler(self, remote: int) -> Callable[[asyncio.StreamReader, asyncio.StreamWriter], Any]:
        async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            task = asyncio.current_task()
            assert task is not None
            self._tasks.add(task)
            local = writer.get_extra_info("sockname")[1]
            self._on_message(f"Handling connection for {local}")
            try:
                await self._connection(reader, writer, remote)
            except ApiError as problem:
                self._failed(f"an error occurred forwarding {local} -> {remote}: {problem.message}")
            finally:
                self._tasks.discard(task)
                writer.close()

        return handle

    async def _connection(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, remote: int) -> None:
        duplex = await self._client.port_forward(self._pod, remote, self._namespace)

        async def up() -> None:
            with suppress(ConnectionError, ApiError):  # reported by the other direction
                await send_input(lambda: reader.read(CHUNK), duplex.send)

        sending = asyncio.ensure_future(up())
        try:
            while (frame := await duplex.receive()) is not None and frame.WhichOneof("frame") == "stdout":
                writer.write(frame.stdout)
                await writer.drain()
            ended(frame)
        except ConnectionError:
            await _deliver_rest(duplex, sending)  # the local side went away
        finally:
            await _cancel(sending)
            duplex.cancel()


async def _deliver_rest(duplex: Duplex, sending: asyncio.Future[None]) -> None:
    """Wait until the pod has the input that was read from a closed connection. The pod's output is discarded."""

    async def announce_end() -> None:
        await sending
        await duplex.send(CLIENT_GONE)

    announcing = asyncio.ensure_future(announce_end())
    try:
        with suppress(TimeoutError, ApiError):
            async with asyncio.timeout(_DELIVERY_S):
                while (frame := await duplex.receive()) is not None and frame.HasField("stdout"):
                    pass
    finally:
        await _cancel(announcing)


# --- files -------------------------------------------------------------------------------------------------------------


async def copy_to(
    client: _Client,
    pod: str,
    source: Path,
    target: str,
    *,
    namespace: str = "",
    container: str = "",
    preserve: bool = True,
    only_contents: bool = False,
) -> None:
    """Copy a file or a directory into a container; into `target` when that is a directory there, else as `target`.

    With `only_contents`, a directory's files go directly into `target`.

    Raises:
        ApiError: `tar` failed in the container. The error has its message.
        OSError: the source cannot be read.
    """
    os.stat(source)  # noqa: PTH116 - raises if the source is missing
    destination = PurePosixPath(target)
    probe = await run(client, pod, ["test", "-d", target], namespace=namespace, container=container)
    directory, name = destination.parent, destination.name
    if probe.code == 0:
        directory, name = destination, "." if only_contents else source.resolve().name  # noqa: ASYNC240 - a few stats
    options = [] if preserve else ["--no-same-permissions", "--no-same-owner"]
    command = ["tar", *options, "-xmf", "-", "-C", str(directory)]
    start = pb.ExecStart(
        namespace=namespace or client.namespace,
        pod=pod,
        container=container,
        command=command,
        stdin=True,
        stdout=True,
        stderr=True,
    )
    duplex = await client.exec(start)

    unreadable: list[Exception] = []

    def pack(pipe: IO[bytes]) -> None:
        try:
            _pack(pipe, source, name)
        except BrokenPipeError:
            raise
        except Exception as error:  # the input still ends, so that the container's tar does not wait for ever
            unreadable.append(error)

    packing = asyncio.ensure_future(_send_written(pack, duplex.send))
    stderr = bytearray()
    try:
        while (frame := await duplex.receive()) is not None and frame.WhichOneof("frame") in ("stdout", "stderr"):
            stderr += frame.stderr
        code = ended(frame)
        if unreadable:
            raise unreadable[0]
        if packing.done():
            packing.result()
        if code != 0:
            raise ApiError("InternalError", stderr.decode(errors="replace").strip() or f"tar exited with code {code}")
    finally:
        await _cancel(packing)
        duplex.cancel()


def _pack(pipe: IO[bytes], source: Path, name: str) -> None:
    with tarfile.open(fileobj=pipe, mode="w|", bufsize=_TAR_BUFFER_BYTES) as archive:
        archive.copybufsize = _TAR_BUFFER_BYTES  # type: ignore[attr-defined]
        # An entry for "." would give the target the owner and the mode of the local directory.
        members = {child.name: child for child in source.iterdir()} if name == "." else {name: source}
        for member, path in members.items():
            archive.add(path, arcname=member, filter=_without_shared_write if sys.platform == "win32" else None)


def _without_shared_write(member: tarfile.TarInfo) -> tarfile.TarInfo:
    """Remove the write permission of group and others, because Windows reports every file as writable by everybody."""
    member.mode &= ~0o022
    return member


def _is_plain_name(name: str) -> bool:
    """Whether a file can have this name here. On Windows, some names mean another directory, a stream or a device."""
    return name != ".." and not (sys.platform == "win32" and _SPECIAL_ON_WINDOWS.search(name))


async def _send_written(write: Callable[[IO[bytes]], None], send: Send) -> None:
    """Run a blocking writer in a thread and send what it writes as a command's whole input."""
    reading, writing = os.pipe()

    def work() -> None:
        with os.fdopen(writing, "wb") as pipe, suppress(BrokenPipeError):
            write(pipe)

    worker = asyncio.ensure_future(asyncio.to_thread(work))
    try:
        await send_input(lambda: asyncio.to_thread(os.read, reading, CHUNK), send)
        await worker
    finally:
        os.close(reading)
        await asyncio.gather(worker, return_exceptions=True)


async def copy_from(
    client: _Client, pod: str, source: str, target: Path, *, namespace: str = "", container: str = ""
) -> list[str]:
    """Copy a file or a directory out of a container; into `target` when that is a directory, else as `target`.

    Nothing is written outside of the target, whatever the archive says. Links, devices and names that Windows does not
    allow are left out; their names are returned.

    Raises:
        ApiError: `tar` failed in the container. The error has its message.
        OSError: the target cannot be written.
    """
    remote = PurePosixPath(source)
    destination = target / remote.name if remote.name != ".." and target.is_dir() else target  # noqa: ASYNC240 - a stat
    start = pb.ExecStart(
        namespace=namespace or client.namespace,
        pod=pod,
        container=container,
        command=["tar", "cf", "-", source],
        stdout=True,
        stderr=True,
    )
    duplex = await client.exec(start)
    reading, writing = os.pipe()
    unpacking = asyncio.ensure_future(asyncio.to_thread(_unpack, reading, source, destination))
    stderr = bytearray()
    try:
        try:
            while (frame := await duplex.receive()) is not None and frame.WhichOneof("frame") in ("stdout", "stderr"):
                if frame.WhichOneof("frame") == "stderr":
                    stderr += frame.stderr
                elif not unpacking.done():
                    with suppress(OSError):  # unpacking has ended, and reports why; EPIPE, or EINVAL on Windows
                        await asyncio.to_thread(_write_all, writing, frame.stdout)
        finally:
            os.close(writing)
        results = await asyncio.gather(unpacking, return_exceptions=True)
        if code := ended(frame):
            raise ApiError("InternalError", stderr.decode(errors="replace").strip() or f"tar exited with code {code}")
        if isinstance(results[0], BaseException):
            raise results[0]
        return results[0]
    finally:
        await asyncio.gather(unpacking, return_exceptions=True)
        duplex.cancel()


def _write_all(fd: int, data: bytes) -> None:
    view = memoryview(data)
    while view:
        view = view[os.write(fd, view) :]


def _archived_parts(path: str) -> tuple[str, ...]:
    """Split a path, without the leading "/" and ".." that tar removes from names."""
    return tuple(dropwhile(lambda part: part == "..", PurePosixPath(path.lstrip("/")).parts))


def _unpack(fd: int, prefix: str, target: Path) -> list[str]:
    """Unpack the files and directories under `prefix` as `target`, and return the skipped names.

    Raises OSError and TarError.
    """
    skipped = []
    root = _archived_parts(prefix)
    with os.fdopen(fd, "rb") as pipe, tarfile.open(fileobj=pipe, mode="r|", bufsize=_TAR_BUFFER_BYTES) as archive:
        for member in archive:
            parts = _archived_parts(member.name)
            relative = PurePosixPath(*parts[len(root) :])
            if parts[: len(root)] != root or not all(map(_is_plain_name, relative.parts)):
                skipped.append(member.name)
                continue
            path = target / relative
            if member.isdir():
                path.mkdir(parents=True, exist_ok=True)
            elif member.isreg() and not member.issparse() and (data := archive.extractfile(member)) is not None:
                path.parent.mkdir(parents=True, exist_ok=True)
                with path.open("wb") as file:
                    shutil.copyfileobj(data, file, 256 << 10)
                path.chmod(member.mode & 0o777)
            else:  # links, devices and sparse files from a container are unsafe to extract
                skipped.append(member.name)
    return skipped
