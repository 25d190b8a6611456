"""Reads the end of a container's log for `steer why`."""

from __future__ import annotations

import asyncio
from typing import Final

from steersman.answers import LogReference
from steersman.errors import ApiError
from steersman.v1.streams_pb2 import LogsRequest, StreamFrame
from steersman_control.transport.duplex import OpenStream

LINES: Final = 400  # enough to reach past a chain of Java's stack traces, or a dump of goroutines
FEW_LINES: Final = 40  # if the lines are long
LIMIT_BYTES: Final = 64 * 1024
TIMEOUT_S: Final = 5.0  # a node with failing pods is often busy, and the log is the best evidence


async def log_tail(open_stream: OpenStream, namespace: str, log: LogReference) -> list[str] | None:
    """Return a log's last lines, or None if the node does not send them. The read must already be authorized."""
    data = await _read(open_stream, namespace, log, LINES)
    if data is not None and len(data) >= LIMIT_BYTES:  # the limit has cut off the end, which matters most
        data = await _read(open_stream, namespace, log, FEW_LINES)
    return None if data is None else lines_of(data)


def lines_of(data: bytes) -> list[str]:
    text = data.decode("utf-8", "replace").replace("\r\n", "\n").replace("\r", "\\r")  # a stray CR may be the fault
    return text.splitlines()


async def _read(open_stream: OpenStream, namespace: str, log: LogReference, lines: int) -> bytes | None:
    request = LogsRequest(
        namespace=namespace,
        pod=log.pod,
        container=log.container,
        previous=log.previous,
        tail_lines=lines,
        limit_bytes=LIMIT_BYTES,
    )
    data, duplex = b"", None
    try:
        async with asyncio.timeout(TIMEOUT_S):
            duplex = await open_stream(StreamFrame(logs=request))
            while (frame := await duplex.receive()) is not None and frame.WhichOneof("frame") == "stdout":
                data += frame.stdout
    except (ApiError, TimeoutError):
        return None
    finally:
        if duplex is not None:
            await duplex.close()
    return data if frame is not None and frame.WhichOneof("frame") == "exit" else None
