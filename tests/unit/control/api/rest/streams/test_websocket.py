"""The WebSocket parser, on generated messages that are fragmented, masked and split at random."""

from __future__ import annotations

import random

import pytest
from aiohttp import WSMsgType

from steersman_control.api.rest.streams.websocket import (
    FINAL,
    MASKED,
    WHOLE_BYTES,
    Control,
    FrameParser,
    Piece,
    frame_header,
)

READ_BYTES = 20_000


def frame(chance: random.Random, opcode: int, payload: bytes, *, final: bool = True) -> bytes:
    header = bytearray(frame_header(opcode, len(payload)))
    header[0] = opcode | (FINAL if final else 0)
    header[1] |= MASKED
    mask = chance.randbytes(4)
    key = (mask * (len(payload) // 4 + 1))[: len(payload)]
    return header + mask + (int.from_bytes(payload) ^ int.from_bytes(key)).to_bytes(len(payload))


@pytest.mark.parametrize("seed", range(20))
def test_messages_arrive_unchanged_in_pieces_of_bounded_size(seed: int) -> None:
    chance = random.Random(seed)
    messages = [chance.randbytes(chance.choice((0, 1, 125, 126, WHOLE_BYTES, 300_000))) for _ in range(6)]
    sent = b""
    for message in messages:
        cut = chance.randint(0, len(message))
        sent += frame(chance, WSMsgType.BINARY, message[:cut], final=False)
        sent += frame(chance, WSMsgType.PING, b"ping")
        sent += frame(chance, WSMsgType.CONTINUATION, message[cut:])
    parser = FrameParser()
    events: list[Piece | Control] = []
    while sent:
        count = chance.choice((1, 3, READ_BYTES))
        events += parser.receive(sent[:count])
        sent = sent[count:]

    assert events.count(Control(WSMsgType.PING, b"ping")) == len(messages)
    received: list[bytes] = []
    for piece in (event for event in events if isinstance(event, Piece)):
        assert len(piece.data) <= WHOLE_BYTES + READ_BYTES
        assert piece.last or len(piece.data) > WHOLE_BYTES
        received.append(piece.data if piece.first else received.pop() + piece.data)
    assert received == messages
