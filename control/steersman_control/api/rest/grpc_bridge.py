"""Serves gRPC on the REST port, for clients that have only a kubeconfig.

A kubeconfig names one address, and its user may have a token instead of a certificate. Python's gRPC server cannot make
client certificates optional, but the REST port's TLS can. If a connection's first request is a gRPC call
(`http2.handover`), its decrypted bytes are copied to a gRPC server on a Unix socket, which serves only the users'
services.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from steersman.clock import Entropy
from steersman_common.process.cancellation import cancel_all
from steersman_control.api.authentication import peer_certificate
from steersman_control.localsockets import LocalSocket, nonblocking_socket
from steersman_control.transport import bridged

log = logging.getLogger("control.api")

CHUNK_BYTES: Final = 256 << 10
# gRPC reads a whole request before it can be authenticated. This limit allows one request of the maximum size.
UNAUTHENTICATED_BYTES: Final = 17 << 20
NAME_LENGTH: Final = 24


class Filters(NamedTuple):
    """For each direction, a function that returns the part of the next bytes that is passed on."""

    to_server: Callable[[bytes], bytes]
    to_client: Callable[[bytes], bytes]


UNFILTERED: Final = Filters(bytes, bytes)


class GrpcBridge:
    """Connects clients to the gRPC server that listens on `address`."""

    def __init__(self, entropy: Entropy) -> None:
        self._entropy = entropy
        self._server = LocalSocket(f"steersman-grpc-{entropy.token(NAME_LENGTH)}")
        self.address = self._server.grpc_address
        self._serving: set[asyncio.Task[None]] = set()

    def protocol(self, filters: Filters = UNFILTERED) -> asyncio.Protocol:
        """The protocol for one connection whose TLS handshake is done."""
        return asyncio.StreamReaderProtocol(asyncio.StreamReader(CHUNK_BYTES), partial(self._begin, filters))

    async def close(self) -> None:
        """End all connections."""
        await cancel_all(*self._serving)

    def _begin(self, filters: Filters, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.create_task(self._serve(filters, reader, writer))
        self._serving.add(task)
        task.add_done_callback(self._serving.discard)

    async def _serve(self, filters: Filters, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        name = LocalSocket(f"steersman-client-{self._entropy.token(NAME_LENGTH)}")
        inner = nonblocking_socket()
        # The duplicate keeps the socket's name bound while it is in `bridged.CLIENTS`, so that no other process can
        # bind the name and assume the client's identity.
        reservation = inner.dup()
        writers = [writer]
        copying: list[asyncio.Task[None]] = []
        try:
            client = bridged.BridgedClient(peer_certificate(writer), (writer.get_extra_info("peername") or ("",))[0])
            inner.bind(name.address)
            bridged.CLIENTS[name.grpc_address] = client
            inner.connect(self._server.address)
            inner_reader, inner_writer = await asyncio.open_unix_connection(sock=inner, limit=CHUNK_BYTES)
            writers.append(inner_writer)
            copying += (
                asyncio.create_task(_copy(reader, inner_writer, filters.to_server, lambda: client.authenticated)),
                asyncio.create_task(_copy(inner_reader, writer, filters.to_client, lambda: True)),
            )
            await asyncio.wait(copying, return_when=asyncio.FIRST_COMPLETED)
        except OSError as error:
            log.warning("cannot pass a connection on the REST port to gRPC: %s", error)
            inner.close()
        finally:
            bridged.CLIENTS.pop(name.grpc_address, None)
            reservation.close()
            name.release()
            for task in copying:
                task.cancel()
            for open_writer in writers:
                with suppress(AttributeError):  # raised by asyncio when a TLS transport is closed twice
                    open_writer.transport.abort()


async def _copy(
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
    select: Callable[[bytes], bytes],
    trusted: Callable[[], bool],
) -> None:
    """Copy bytes until the connection ends, or until an untrusted sender exceeds `UNAUTHENTICATED_BYTES`."""
    copied = 0
    with suppress(OSError):
        while (data := await reader.read(CHUNK_BYTES)) and not writer.is_closing():
            copied += len(data)
            if copied > UNAUTHENTICATED_BYTES and not trusted():
                return
            writer.write(select(data))
            await writer.drain()
