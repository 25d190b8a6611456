"""Raw WebSocket and SPDY clients, which can close in ways that libraries do not offer."""

from __future__ import annotations

import base64
import fcntl
import socket
import ssl
import struct
import termios
from abc import ABC, abstractmethod
from contextlib import suppress

from aiohttp import WSCloseCode, WSMsgType

from steersman_control.api.rest.streams import spdy
from steersman_control.api.rest.streams.portforward import TUNNEL
from tests.differential.engine.client import Cluster
from tests.integration.streams import frames
from tests.support.patience import wait_until

SPDY = "SPDY/"  # the prefix of the protocols that use SPDY, with or without a WebSocket
SPDY_FRAME_BYTES = 1 << 20
ANSWER_S = 30.0  # a server that ignores a client for this long has lost its input
CLOSE_S = 3.0  # Kubernetes may not close its half until the command has ended
TCP_CLOSE = bytes([7])


class Client(ABC):
    """One upgraded connection, which sends input and looks for words in the output."""

    def __init__(self, api: Cluster, target: str, handshake: dict[str, str]) -> None:
        """Send the request, without waiting for the response."""
        host, port = api.address.rsplit(":", 1)
        self._socket = api.tls.wrap_socket(socket.create_connection((host, int(port))), server_hostname=host)
        self._socket.settimeout(ANSWER_S)
        self._received = b""
        headers = "".join(f"{name}: {value}\r\n" for name, value in (api.headers | handshake).items())
        self.send(f"GET {target} HTTP/1.1\r\nHost: {api.address}\r\n{headers}\r\n".encode())

    def send(self, data: bytes) -> None:
        self._socket.sendall(data)

    def wait_for_upgrade(self) -> None:
        self.wait_for(b"\r\n\r\n")
        if not self._received.startswith(b"HTTP/1.1 101"):
            raise ConnectionRefusedError(self._received)

    def wait_for(self, text: bytes) -> None:
        while text not in self._received:
            data = self._socket.recv(1 << 16)
            if not data:
                raise ConnectionError(f"the server closed before it sent {text!r}: {self._received[-300:]!r}")
            self._received += data

    @abstractmethod
    def open_streams(self) -> None:
        """Do what the protocol requires between the upgrade and the first input."""

    @abstractmethod
    def encode_input(self, data: bytes) -> bytes: ...

    @abstractmethod
    def goodbye(self) -> bytes:
        """Return the protocol's own way to close."""

    def as_output(self, text: bytes) -> bytes:
        """Return how a short output looks on the connection."""
        return text

    def close(self, manner: str) -> None:
        """Close with a "goodbye", a "half-close", a "fin" or a "reset"."""
        with self._socket, suppress(OSError):
            if manner == "goodbye":
                self.send(self.goodbye())
                self._wait_until_sent()
                self._wait_for_close()
            elif manner == "half-close":
                self._socket.shutdown(socket.SHUT_WR)
                self._wait_until_sent()
                self._discard_output()
            else:
                self._wait_until_sent()
                if manner == "reset":
                    self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
                else:
                    self._socket.setblocking(False)
                    self._discard_output()  # unread output would turn the FIN into a reset

    def _wait_for_close(self) -> None:
        self._discard_output()

    def _discard_output(self) -> None:
        with suppress(ssl.SSLWantReadError):
            while self._socket.recv(1 << 16):
                pass

    def _wait_until_sent(self) -> None:
        """Wait until the server's kernel has the input, because closing may discard the rest."""
        wait_until(self._has_sent_all, "the server has received the input")
        self._socket.settimeout(CLOSE_S)

    def _has_sent_all(self) -> bool:
        is_reset = self._socket.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, 1) == TCP_CLOSE
        return is_reset or not any(fcntl.ioctl(self._socket, termios.TIOCOUTQ, bytes(4)))


class ChannelClient(Client):
    """Sends each input as one WebSocket message on channel 0."""

    def __init__(self, api: Cluster, target: str, protocol: str) -> None:
        super().__init__(api, target, frames.websocket_handshake(protocol))
        self._textual = "base64" in protocol

    def open_streams(self) -> None:
        """Do nothing: channels need no opening."""

    def encode_input(self, data: bytes) -> bytes:
        if not data:
            return frames.websocket_frame(b"")
        if self._textual:
            return frames.websocket_frame(b"0" + base64.b64encode(data), opcode=WSMsgType.TEXT)
        return frames.websocket_frame(b"\0" + data)

    def as_output(self, text: bytes) -> bytes:
        return base64.b64encode(text) if self._textual else text

    def goodbye(self) -> bytes:
        return frames.websocket_frame(WSCloseCode.OK.to_bytes(2), opcode=WSMsgType.CLOSE)


class SpdyClient(Client):
    """Opens a stream of each type, raw or inside a WebSocket. The second stream takes the input."""

    def __init__(self, api: Cluster, target: str, protocol: str, types: list[str], **headers: str) -> None:
        self._tunnelled = protocol == TUNNEL
        version = protocol.removeprefix(SPDY)
        handshake = frames.websocket_handshake(TUNNEL) if self._tunnelled else frames.spdy_handshake(version)
        super().__init__(api, target, handshake)
        self._types = types
        self._headers = headers

    def open_streams(self) -> None:
        streams = frames.SpdyStreams()
        for index, kind in enumerate(self._types):
            self._received = b""
            self.send(self._wrap(streams.open(2 * index + 1, streamType=kind, **self._headers)))
            self.wait_for(frames.spdy_control_prefix(spdy.SYN_REPLY))

    def encode_input(self, data: bytes) -> bytes:
        offsets = range(0, len(data) or 1, SPDY_FRAME_BYTES)
        return b"".join(self._wrap(frames.spdy_data(3, data[at : at + SPDY_FRAME_BYTES])) for at in offsets)

    def goodbye(self) -> bytes:
        """Reset every stream and send GOAWAY, as Go's client does."""
        numbers = range(1, 2 * len(self._types), 2)
        resets = [frames.spdy_control(spdy.RST_STREAM, at.to_bytes(4) + spdy.CANCEL.to_bytes(4)) for at in numbers]
        return self._wrap(b"".join(resets) + frames.spdy_control(spdy.GOAWAY, bytes(8)))

    def _wait_for_close(self) -> None:
        self._socket.shutdown(socket.SHUT_WR)
        self._discard_output()

    def _wrap(self, data: bytes) -> bytes:
        return frames.websocket_frame(data) if self._tunnelled else data
