"""Copies containers' output from their pipes to log files, without losing any.

    container ─pipe─► shim ─FIFO─► this thread ─► <log path> in the form of Kubernetes' CRI logs:
                                                  2026-01-02T03:04:05.678901000Z stdout F text

One thread polls the FIFOs of all containers. The shim holds each FIFO open in both directions, so when the agent
exits, output waits in the FIFO (1 MiB) and the next agent continues reading there. If no agent starts soon, another
process reads (`standby`), because a container blocks when its FIFO is full.

The event loop shares a lock with the thread, so the lock is never held during a call that can wait for the disk. That
includes reading and closing a FIFO, whose inode is on the disk. Only the thread reads, writes and closes an open output.

Nothing is buffered in memory: an incomplete line is written immediately as a part (tag P instead of F), and readers
join the parts. Only a kill between a read and the following write loses data, and only the data of that read.

An attached client gets a copy of the output (`Tap`). A slow client applies backpressure to the container, as a slow
terminal does, so buffers are bounded and nothing is dropped. Backpressure ends when the container exits, because the
remaining output fits into its pipe.

With `stdin_once`, as in `kubectl run -i`, the client attaches after the container has started, and must not miss its
first output. So the first tap also gets the earlier output. For `HOLD_S`, the missing client applies backpressure like
a slow one. After that, the earlier output is kept only up to `EARLY_OUTPUT_BYTES`.

A file that would grow past 10 MiB is renamed to `<log path>.1`, that one to `.2`, and so on to `.4`. When the disk is
full, output is counted and thrown away: containers must not stop because their log cannot be kept. Each kind
of loss leaves an empty file beside the log (`loss_marker`), so that readers can report it.

If the command of `kubectl run -i` exits before kubectl attaches, kubectl prints the log, which merges both streams.

The shim's other mechanisms do not fit. With `file://`, both streams share one file, without timestamps or rotation.
`binary://` adds a process to each container, which in Python costs 10 MB and 30 ms. The price of FIFOs is that a
container is slowed down if it writes more than about 230 MB/s.

A rotated log cannot carry data such as a database dump. So `steer run -i` and `steer compose run` never read the log,
and their container starts only when the client is attached (`node/steersman_node/pods/firstclient.py`).
"""

from __future__ import annotations

import asyncio
import contextlib
import datetime as dt
import errno
import fcntl
import logging
import os
import select
import termios
import threading
from collections.abc import AsyncIterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import BinaryIO, Literal

from steersman.clock import Clock
from steersman_common.process.logs import fields
from steersman_node.runtime import metrics
from steersman_node.runtime.interface import OutputLost, Stream

log = logging.getLogger("node.runtime.stdio.logs")

Loss = Literal["expired", "dropped"]  # by rotation, or because it could not be written

MAX_FILE_BYTES = 10 << 20  # kubelet's containerLogMaxSize
MAX_FILES = 5  # includes the current file, like the kubelet's containerLogMaxFiles
MAX_PART_BYTES = 16 << 10  # the text per line of the log file, as in other CRI runtimes
PIPE_BYTES = 1 << 20  # buffers output while no agent runs; the kernel's default pipe-max-size
READ_BYTES = 64 << 10  # read from one FIFO before moving on to the next
TAP_BYTES = 1 << 20  # unread output of one attached client at which the container is blocked
EARLY_OUTPUT_BYTES = 64 << 10  # kept for the first client; a container that wrote more is not interactive
HOLD_S = 10.0  # kubectl attaches within a second; if no client comes, the container is blocked for at most this long


def timestamp(when: dt.datetime) -> str:
    """RFC 3339 with nanoseconds, always of the same width, so that times compare as text."""
    return f"{when.astimezone(dt.UTC):%Y-%m-%dT%H:%M:%S.%f}000Z"


def frame(data: bytes, stream: Stream, time: str) -> bytes:
    """Format raw output as CRI log lines. Readers get the same bytes back."""
    full = f"{time} {stream} F ".encode()
    part = f"{time} {stream} P ".encode()
    *lines, rest = data.split(b"\n")
    out: list[bytes] = []
    for line in lines:
        while len(line) > MAX_PART_BYTES:
            out += (part, line[:MAX_PART_BYTES], b"\n")
            line = line[MAX_PART_BYTES:]
        out += (full, line, b"\n")
    while rest:
        out += (part, rest[:MAX_PART_BYTES], b"\n")
        rest = rest[MAX_PART_BYTES:]
    return b"".join(out)


def rotated(path: Path, number: int) -> Path:
    """Return the name of the file that is `number` rotations old."""
    return path if number == 0 else path.with_name(f"{path.name}.{number}")


def loss_marker(path: Path, loss: Loss) -> Path:
    """Return the file that exists if a log has lost output in this way."""
    return path.with_name(f"{path.name}.{loss}")


def _open_private(path: str, flags: int) -> int:
    """Open a log file with a mode that hides the container's output from the host's other users."""
    return os.open(path, flags, 0o640)


class LogFile:
    """A rotated log file. If it cannot be opened, for example on a full disk, each write tries again."""

    def __init__(self, path: Path, max_bytes: int = MAX_FILE_BYTES, max_files: int = MAX_FILES) -> None:
        self.path = path
        self._max_bytes, self._max_files = max_bytes, max_files
        self._file: BinaryIO | None = None
        self._size = 0
        self._unmarked: set[Loss] = set()
        with contextlib.suppress(OSError):
            self._open()

    def _open(self) -> BinaryIO:
        self.path.parent.mkdir(parents=True, exist_ok=True)
        self._file = open(self.path, "ab", buffering=0, opener=_open_private)  # noqa: SIM115 - kept
        self._size = self._file.tell()
        return self._file

    def write(self, data: bytes) -> None:
        """Append whole lines. Raises OSError."""
        try:
            self._append(data)
        except OSError:
            self._unmarked.add("dropped")
            raise
        finally:
            self._mark_loss()

    def _mark_loss(self) -> None:
        for loss in list(self._unmarked):
            with contextlib.suppress(OSError):  # the next write tries again
                loss_marker(self.path, loss).touch(0o640)
                self._unmarked.remove(loss)

    def _append(self, data: bytes) -> None:
        file = self._file or self._open()
        if self._size and self._size + len(data) > self._max_bytes:
            file = self._rotate()
        written = file.write(data)
        if written < len(data):  # the disk is full; drop the partial line, which would corrupt the next line
            whole = data.rfind(b"\n", 0, written) + 1
            file.truncate(self._size + whole)
            self._size += whole
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        self._size += written

    def _rotate(self) -> BinaryIO:
        if rotated(self.path, self._max_files - 1).exists():
            self._unmarked.add("expired")
            self._mark_loss()
        for number in range(self._max_files - 1, 0, -1):
            with contextlib.suppress(FileNotFoundError):
                rotated(self.path, number - 1).rename(rotated(self.path, number))
        self.close()
        return self._open()

    def close(self) -> None:
        if self._file is not None:
            self._file.close()
            self._file = None


class Tap:
    """A copy of a container's output from now on, for an attached client. Iterate in the event loop that made it."""

    def __init__(self, writer: LogWriter, output: _Output) -> None:
        self._writer = writer
        self._output = output
        self._loop = asyncio.get_running_loop()
        self._chunks: asyncio.Queue[tuple[Stream, bytes] | None] = asyncio.Queue()
        self.backlog = 0  # bytes queued but not yet consumed; guarded by the writer's lock
        self.is_cut = False  # the tap ends before the container's output does

    def feed(self, chunk: tuple[Stream, bytes] | None) -> None:
        """Queue a chunk of output, or None to mark the end. The writer's thread calls this."""
        with contextlib.suppress(RuntimeError):  # the loop has ended
            self._loop.call_soon_threadsafe(self._chunks.put_nowait, chunk)

    async def output(self) -> AsyncIterator[tuple[Stream, bytes]]:
        """Yield the container's output until it ends. Raises OutputLost."""
        while (chunk := await self._chunks.get()) is not None:
            self._writer.taken(self._output, self, len(chunk[1]))
            yield chunk
        if self.is_cut:
            raise OutputLost("the node stopped reading the container's output, because its agent or its disk stopped")

    def close(self) -> None:
        """Stop receiving output. Idempotent."""
        self._writer.untap(self._output, self)


@dataclass(slots=True)
class _Output:
    """The output of one container."""

    container_id: str
    file: LogFile
    open: dict[int, Stream] = field(default_factory=dict)  # FIFO descriptors that have not ended
    drained: threading.Event = field(default_factory=threading.Event)
    waiters: list[tuple[asyncio.AbstractEventLoop, asyncio.Event]] = field(default_factory=list)
    failing: bool = False
    taps: list[Tap] = field(default_factory=list)
    paused: set[int] = field(default_factory=set)  # descriptors that wait until the taps are emptied
    ending: bool = False  # the container has exited, so no backpressure applies
    # Buffered for the first tap, or None if nothing will be replayed.
    early_output: list[tuple[Stream, bytes]] | None = None
    early_bytes: int = 0
    holding: bool = False  # the early output is kept whatever its size
    is_terminal: bool = False

    @property
    def backlog(self) -> int:
        """The bytes that the slowest client has not taken yet, including a first client that is still expected."""
        held = self.early_bytes if self.early_output is not None else 0
        return max([held, *(tap.backlog for tap in self.taps)])

    def limit_early_output(self) -> None:
        if not self.holding and self.early_bytes > EARLY_OUTPUT_BYTES:
            self.early_output = None

    def cut_taps(self) -> None:
        for tap in self.taps:
            tap.is_cut = True


def _has_unread_bytes(fd: int) -> bool:
    return any(fcntl.ioctl(fd, termios.FIONREAD, bytes(4)))


def _open_and_close_writer(fd: int) -> None:
    """Open and close a FIFO for writing, because its reader sees no hang-up until it has had a writer."""
    with contextlib.suppress(OSError):
        os.close(os.open(f"/proc/self/fd/{fd}", os.O_WRONLY | os.O_NONBLOCK | os.O_CLOEXEC))


class LogWriter:
    """The thread that writes all logs of this node."""

    def __init__(self, clock: Clock, *, max_bytes: int = MAX_FILE_BYTES, max_files: int = MAX_FILES) -> None:
        self._clock = clock
        self._max_bytes, self._max_files = max_bytes, max_files
        self._epoll = select.epoll()
        self._lock = threading.Lock()  # guards everything below
        self._by_fd: dict[int, _Output] = {}
        self._by_id: dict[str, _Output] = {}
        self._by_path: dict[str, _Output] = {}
        self._to_close: list[_Output] = []
        self._stopping = False
        self._wake = os.eventfd(0, os.EFD_CLOEXEC | os.EFD_NONBLOCK)
        self._epoll.register(self._wake, select.EPOLLIN)
        self._thread = threading.Thread(target=self._run, name="logs", daemon=True)

    def start(self) -> None:
        self._thread.start()

    def stop(self) -> None:
        """Stop the thread. Unread output stays in the FIFOs."""
        with self._lock:
            self._stopping = True
        os.eventfd_write(self._wake, 1)
        if self._thread.ident is not None:
            self._thread.join()
        for output in [*self._by_id.values(), *self._to_close]:
            self._forget(output)
        self._epoll.close()
        os.close(self._wake)

    def open(self, container_id: str, log_path: str, fifos: dict[Stream, Path], *, keep_first: bool = False) -> None:
        """Start or resume copying a container's output to its log file. Blocks on the disk, and raises OSError.

        `keep_first` keeps the early output for the first tap, and holds the container back until `stop_holding`.
        """
        with contextlib.ExitStack() as opened:
            output = _Output(container_id, LogFile(Path(log_path), self._max_bytes, self._max_files))
            opened.callback(output.file.close)
            output.early_output = [] if keep_first else None
            output.holding = keep_first
            output.is_terminal = "stderr" not in fifos
            for stream, fifo in fifos.items():
                # Do not wait for a writer. No hang-up is reported until a writer has opened and closed the FIFO.
                fd = os.open(fifo, os.O_RDONLY | os.O_NONBLOCK | os.O_CLOEXEC)
                opened.callback(os.close, fd)
                with contextlib.suppress(OSError):  # the host's limit is lower; keep the default size
                    fcntl.fcntl(fd, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
                output.open[fd] = stream
            with self._lock:
                if container_id in self._by_id or self._stopping:
                    return
                for fd in output.open:
                    self._epoll.register(fd, select.EPOLLIN)
                self._by_fd.update(dict.fromkeys(output.open, output))
                self._by_id[container_id] = self._by_path[log_path] = output
                opened.pop_all()

    def stop_holding(self, container_id: str) -> None:
        """Let a container continue whose first client has not come."""
        with self._lock:
            output = self._by_id.get(container_id)
            if output is not None and not self._stopping:
                output.holding = False
                output.limit_early_output()
                self._resume(output)

    async def release(self, container_id: str, timeout: float) -> None:
        """Take the output that clients have held back from a container that has exited. Call it before deleting the task.

        The deletion gives the shim only two seconds to write its last output into the FIFO, and then discards it.
        """
        with self._lock:
            output = self._by_id.get(container_id)
            if output is None or not (output.taps or output.paused or output.holding):
                return
        if not await self.drained(container_id, timeout):
            with self._lock:
                if any(map(_has_unread_bytes, output.open)):
                    output.cut_taps()

    async def drained(self, container_id: str, timeout: float) -> bool:
        """Wait until a container's output has ended and is in the log file. Return False after `timeout` seconds."""
        with self._lock:
            output = self._by_id.get(container_id)
            if output is None or output.drained.is_set():
                return True
            output.ending = True
            self._resume(output)
            for fd in output.open:
                _open_and_close_writer(fd)
            event = asyncio.Event()
            output.waiters.append((asyncio.get_running_loop(), event))
        try:
            async with asyncio.timeout(timeout):
                while not output.drained.is_set():
                    await event.wait()
                    event.clear()
        except TimeoutError:
            return False
        finally:
            self._unsubscribe(output, event)
        return True

    def close(self, container_id: str) -> None:
        """Stop reading a container's output, after what is in its FIFOs. Idempotent, and does not wait."""
        with self._lock:
            output = self._by_id.pop(container_id, None)
            if output is not None and not self._stopping:
                output.ending = True
                self._to_close.append(output)
                os.eventfd_write(self._wake, 1)

    def tap(self, container_id: str) -> Tap | None:
        """Subscribe to a container's output. Return None if the output has ended.

        The tap starts with the earlier output if that was kept, and otherwise gets only new output.
        """
        with self._lock:
            output = self._by_id.get(container_id)
            if output is None or output.drained.is_set():
                return None
            tap = Tap(self, output)
            for chunk in output.early_output or ():
                tap.backlog += len(chunk[1])
                tap.feed(chunk)
            output.early_output = None
            output.taps.append(tap)
            return tap

    def untap(self, output: _Output, tap: Tap) -> None:
        with self._lock:
            if tap in output.taps:
                output.taps.remove(tap)
                self._resume(output)

    def taken(self, output: _Output, tap: Tap, count: int) -> None:
        """Record that a tap's client has consumed `count` bytes."""
        with self._lock:
            tap.backlog -= count
            self._resume(output)

    def _resume(self, output: _Output) -> None:
        """Resume reading paused FIFOs once the taps have caught up. The caller holds the lock."""
        if output.paused and (output.ending or output.backlog < TAP_BYTES // 2):
            for fd in output.paused:
                self._epoll.register(fd, select.EPOLLIN)
            output.paused.clear()

    def subscribe(self, log_path: str) -> asyncio.Event | None:
        """Return an event that is set whenever the log grows or is closed, or None if the log has no writer."""
        with self._lock:
            output = self._by_path.get(log_path)
            if output is None or output.drained.is_set():
                return None
            event = asyncio.Event()
            output.waiters.append((asyncio.get_running_loop(), event))
            return event

    def unsubscribe(self, log_path: str, event: asyncio.Event) -> None:
        with self._lock:
            output = self._by_path.get(log_path)
        if output is not None:
            self._unsubscribe(output, event)

    def writing(self, log_path: str) -> bool:
        """Whether the log file may still grow."""
        with self._lock:
            output = self._by_path.get(log_path)
            return output is not None and not output.drained.is_set()

    # --- the thread -----------------------------------------------------------------------------------------------

    def _run(self) -> None:
        while True:
            ready = [fd for fd, _ in self._epoll.poll()]
            for fd in ready:
                if fd != self._wake:
                    self._copy(fd)
            if self._wake in ready:
                os.eventfd_read(self._wake)
                if self._stopping:
                    return
                self._close_requested()

    def _close_requested(self) -> None:
        with self._lock:
            outputs, self._to_close = self._to_close, []
        for output in outputs:
            for fd in list(output.open):  # a stalled disk may have kept the last output from being copied
                for _ in range(PIPE_BYTES // READ_BYTES):
                    if self._copy(fd) < READ_BYTES:
                        break
            self._forget(output)

    def _copy(self, fd: int) -> int:
        """Copy the next output from a FIFO, and return its length."""
        with self._lock:
            output = self._by_fd.get(fd)
        if output is None:
            return 0
        try:
            return self._read(output, fd)
        except Exception:  # one container's trouble must not end the output of all others
            log.exception("cannot read a container's output, its log is paused")
            with self._lock:
                if fd in output.open and fd not in output.paused:
                    self._epoll.unregister(fd)
                    output.paused.add(fd)
            return 0

    def _read(self, output: _Output, fd: int) -> int:
        try:
            data = os.read(fd, READ_BYTES)
        except BlockingIOError:
            return 0
        except OSError:
            data = b""
        if data:
            with self._lock:
                self._feed(output, fd, data)
            self._write(output, output.open[fd], data)
        else:
            self._on_stream_end(output, fd)
        self._notify(output)
        return len(data)

    def _notify(self, output: _Output) -> None:
        with self._lock:
            waiters = list(output.waiters)
        for loop, event in waiters:
            with contextlib.suppress(RuntimeError):  # the loop has ended
                loop.call_soon_threadsafe(event.set)

    def _write(self, output: _Output, stream: Stream, data: bytes) -> None:
        text = data.replace(b"\r\n", b"\n") if output.is_terminal else data  # the terminal added the carriage returns
        try:
            output.file.write(frame(text, stream, timestamp(self._clock.now())))
            output.failing = False
            metrics.LOG_BYTES.inc(len(data))
        except OSError as error:
            metrics.LOG_BYTES_DROPPED.inc(len(data))
            if not output.failing:
                output.failing = True
                log.warning(
                    "cannot write the log file, dropping container output %s",
                    fields(path=output.file.path, error=str(error)),
                )

    def _feed(self, output: _Output, fd: int, data: bytes) -> None:
        """Copy output to the attached clients, or buffer it for the first client.

        Pause reading while any client is too far behind. The caller holds the lock.
        """
        if output.early_output is not None:
            output.early_output.append((output.open[fd], data))
            output.early_bytes += len(data)
            output.limit_early_output()
        for tap in output.taps:
            tap.backlog += len(data)
            tap.feed((output.open[fd], data))
        if not output.ending and output.backlog > TAP_BYTES:
            self._epoll.unregister(fd)
            output.paused.add(fd)

    def _on_stream_end(self, output: _Output, fd: int) -> None:
        with self._lock:
            if fd in output.paused:
                output.paused.discard(fd)
            else:
                self._epoll.unregister(fd)
            del self._by_fd[fd], output.open[fd]
            if not output.open:
                output.drained.set()
                for tap in output.taps:
                    tap.feed(None)
                output.taps.clear()
        os.close(fd)
        if not output.open:
            with contextlib.suppress(OSError):
                output.file.close()

    def _forget(self, output: _Output) -> None:
        """Close a container's FIFOs and wake its waiters."""
        with self._lock:
            output.cut_taps()  # an output that has ended has no taps
        for fd in list(output.open):
            self._on_stream_end(output, fd)
        with self._lock:
            output.drained.set()
            if self._by_path.get(str(output.file.path)) is output:
                del self._by_path[str(output.file.path)]
        self._notify(output)

    def _unsubscribe(self, output: _Output, event: asyncio.Event) -> None:
        with self._lock:
            output.waiters[:] = [(loop, other) for loop, other in output.waiters if other is not event]
