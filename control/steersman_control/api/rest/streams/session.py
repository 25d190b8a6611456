"""SPDY streams over a byte transport: the asynchronous I/O around the framing in `spdy`.

One task (`run`) reads the transport and distributes its data to the streams. When the streams together hold more than
`BUFFERED` unread bytes, reading pauses, so the client has to wait. After the client has closed, the streams
still return all that it sent.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from typing import Protocol

from aiohttp import web

from steersman.errors import ApiError, bad_request
from steersman_common.process.cancellation import cancel_all
from steersman_control.api.rest.streams.connections import UpgradedConnection, requests_upgrade
from steersman_control.api.rest.streams.spdy import Data, GoAway, Opened, Reset, Spdy, SpdyError, Window

BUFFERED = 256 << 10  # bytes that all streams of a connection may hold unread
MAX_UNSENT_REPLIES = 4096  # above this, stop reading from a client until it has read the replies
PING_S = 5.0  # keeps an idle connection open in proxies, and detects a disconnect
LINGER_S = 5.0  # how long to wait for the client to read the last data and close


class ByteStream(Protocol):
    """The transport below a SPDY session."""

    @property
    def backlogged(self) -> bool:
        """Whether the peer's input has to wait."""
        ...

    async def read(self) -> bytes:
        """Read some bytes; empty at the end."""
        ...

    async def write(self, data: bytes) -> None:
        """Send, and wait until the peer keeps up. Raises ConnectionError."""
        ...

    async def close(self) -> None: ...


class SpdyStream:
    """One stream, opened by the client."""

    def __init__(self, session: SpdySession, number: int, headers: Mapping[str, str]) -> None:
        self.number = number
        self.headers = headers
        self._session = session
        self._chunks: list[bytes] = []
        self._ended = False
        self.abandoned = asyncio.Event()  # the client has reset the stream, or is gone
        self._changed = asyncio.Event()

    def feed(self, data: bytes, *, fin: bool) -> None:
        if data:
            self._chunks.append(data)
        self._ended |= fin
        self._changed.set()

    def wake(self) -> None:
        self._changed.set()

    @property
    def unread(self) -> int:
        return sum(map(len, self._chunks))

    async def read(self) -> bytes:
        """Return all buffered bytes, or b"" once the client has closed its half or disconnected."""
        while not self._chunks:
            if self._ended or self._session.gone:
                return b""
            self._changed.clear()
            await self._changed.wait()
        data = b"".join(self._chunks)
        self._chunks.clear()
        await self._session.consumed(self.number, len(data))
        return data

    async def write(self, data: bytes) -> None:
        """Send bytes; they are discarded if the stream has ended."""
        spdy = self._session.spdy
        view = memoryview(data)
        while view and self._session.writable and spdy.is_open(self.number):
            if not spdy.writable(self.number):
                self._changed.clear()
                await self._changed.wait()
                continue
            async with self._session.sending():
                if window := spdy.writable(self.number):  # the stream may have ended while others were sending
                    spdy.send(self.number, view[:window])
                    view = view[window:]

    async def end(self) -> None:
        """Close the sending half of the stream."""
        self._session.spdy.send(self.number, b"", fin=True)
        await self._session.flush()

    async def cancel(self) -> None:
        """Reset the stream in both directions."""
        self._session.drop(self.number)
        self._session.spdy.cancel(self.number)
        await self._session.flush()


class SpdySession:
    """One connection. `run` is its task; `accept` hands out the streams that the client opens."""

    def __init__(self, transport: ByteStream) -> None:
        self.spdy = Spdy()
        self.gone = False  # nothing more will arrive
        self.writable = True
        self._transport = transport
        self._streams: dict[int, SpdyStream] = {}
        self._new: asyncio.Queue[SpdyStream | None] = asyncio.Queue()
        self._can_read = asyncio.Event()
        self._writing = asyncio.Lock()
        self._senders = 0  # tasks that hold `_writing`, or wait for it
        self._pings = 0

    async def accept(self) -> SpdyStream | None:
        """Return the next stream that the client opens, or None if no more will come."""
        return await self._new.get()

    async def run(self) -> None:
        """Read until the client is gone or breaks the protocol."""
        pinging = asyncio.create_task(self._ping())
        try:
            while data := await self._transport.read():
                self._dispatch(data)
                # If a sender is active, it also sends the pending replies. Waiting here behind all downloads would
                # delay reading their resets.
                if not self._senders or self.spdy.unsent_pieces > MAX_UNSENT_REPLIES:
                    await self.flush()
                while self._unread() > BUFFERED:
                    self._can_read.clear()
                    await self._can_read.wait()
        except SpdyError:
            await self.flush()  # send the GOAWAY frame
        except ConnectionError:
            pass
        finally:
            pinging.cancel()
            self._on_disconnect()

    async def close(self, reader: asyncio.Task[None]) -> None:
        """End the session, and wait briefly for the client to read everything. `reader` is the task that runs `run`."""
        self.spdy.go_away()
        await self.flush()
        for stream in list(self._streams.values()):
            self.drop(stream.number)  # discard further data
        await asyncio.wait({reader}, timeout=LINGER_S)
        await cancel_all(reader)
        await self._transport.close()

    # --- called by streams ---

    @asynccontextmanager
    async def sending(self) -> AsyncIterator[None]:
        """Wait for a turn, and afterwards send all pending frames. They are discarded if the client is gone."""
        self._senders += 1
        try:
            async with self._writing:
                yield
                while (data := self.spdy.take()) and self.writable:
                    await self._transport.write(data)
        except ConnectionError:
            self._stop_writing()
        finally:
            self._senders -= 1

    async def flush(self) -> None:
        """Send the pending frames."""
        async with self.sending():
            pass

    async def consumed(self, number: int, count: int) -> None:
        self.spdy.consumed(number, count)
        if self._unread() <= BUFFERED // 2:
            self._can_read.set()
        await self.flush()

    def drop(self, number: int) -> None:
        """Forget a stream, and discard any further data for it."""
        self._streams.pop(number, None)
        self._can_read.set()

    # --- internals ---

    def _dispatch(self, data: bytes) -> None:
        for event in self.spdy.receive(data):
            match event:
                case Opened(number, headers, fin):
                    stream = self._streams[number] = SpdyStream(self, number, headers)
                    if fin:
                        stream.feed(b"", fin=True)
                    self._new.put_nowait(stream)
                case Data(number, part, fin):
                    if number in self._streams:
                        self._streams[number].feed(part, fin=fin)
                case Reset(number):
                    if number in self._streams:
                        stream = self._streams.pop(number)
                        stream.abandoned.set()
                        stream.feed(b"", fin=True)
                case Window(number):
                    for waiter in self._streams.values() if number == 0 else (self._streams.get(number),):
                        if waiter is not None:
                            waiter.wake()
                case GoAway():
                    self._new.put_nowait(None)

    def _unread(self) -> int:
        return sum(stream.unread for stream in self._streams.values())

    async def _ping(self) -> None:
        while True:
            await asyncio.sleep(PING_S)
            if self._transport.backlogged:
                continue  # if the client has closed its socket, a ping would make it discard the input that waits
            self._pings = (self._pings + 2) & 0x7FFFFFFF
            self.spdy.ping(self._pings)
            await self.flush()

    def _stop_writing(self) -> None:
        self.writable = False
        for stream in self._streams.values():
            stream.wake()

    def _on_disconnect(self) -> None:
        self.gone = True
        self._new.put_nowait(None)
        self._stop_writing()
        for stream in self._streams.values():
            stream.abandoned.set()


def _negotiate(request: web.Request, served: tuple[str, ...]) -> str:
    """Return the stream protocol that client and server share. Raises ApiError."""
    if not requests_upgrade(request, "spdy/3.1"):
        raise bad_request("unable to upgrade: a WebSocket or SPDY/3.1 connection is required")
    offered = [
        word.strip() for line in request.headers.getall("X-Stream-Protocol-Version", ()) for word in line.split(",")
    ]
    if not offered:
        return served[-1]  # clients of the first protocol version do not name it
    for protocol in offered:
        if protocol in served:
            return protocol
    raise ApiError(
        "Forbidden",
        f"unable to upgrade: unable to negotiate protocol: client supports {', '.join(offered)}, server accepts "
        f"{', '.join(served)}",
    )


async def accept_spdy(
    request: web.Request, served: tuple[str, ...]
) -> tuple[str, web.StreamResponse, UpgradedConnection]:
    """Upgrade a request to SPDY. Return the stream protocol, the response and the connection. Raises ApiError."""
    protocol = _negotiate(request, served)
    headers = {"Upgrade": "SPDY/3.1", "X-Stream-Protocol-Version": protocol}
    return protocol, *await UpgradedConnection.take_over(request, headers)
