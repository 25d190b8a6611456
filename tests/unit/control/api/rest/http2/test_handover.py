"""The frames that are left out when a connection passes to gRPC, however its bytes are split."""

from __future__ import annotations

import random

import pytest

from steersman_control.api.rest.http2.handover import PREFACE_BYTES, filters_after, is_grpc
from tests.support.http2 import frame

SETTINGS = frame(4, 0, 0, bytes(6))
SETTINGS_ACK = frame(4, 1, 0)
PING = frame(6, 0, 0, bytes(8))
PING_ACK = frame(6, 1, 0, bytes(8))
DATA = frame(0, 1, 1, SETTINGS_ACK + PING)  # its payload looks like frames


def in_pieces(select, data: bytes, rng: random.Random) -> bytes:
    output = b""
    while data:
        size = rng.choice((1, 2, 9, 20, 500))
        output += select(data[:size])
        data = data[size:]
    return output


def without(frames: list[bytes], unwanted: list[bytes]) -> bytes:
    rest = list(frames)
    for one in unwanted:
        if one in rest:
            rest.remove(one)
    return b"".join(rest)


@pytest.mark.parametrize("seed", range(100))
def test_each_side_gets_one_answer_for_each_question(seed):
    rng = random.Random(seed)
    settings, acknowledged, pings = rng.randint(1, 2), rng.randint(0, 2), rng.randint(0, 3)
    filters = filters_after(SETTINGS * settings + SETTINGS_ACK * acknowledged + PING_ACK * pings)
    frames = rng.choices((SETTINGS, SETTINGS_ACK, PING, PING_ACK, DATA), k=20)
    preface = SETTINGS_ACK.ljust(PREFACE_BYTES)

    to_server = in_pieces(filters.to_server, preface + b"".join(frames), rng)
    assert to_server == preface + without(frames, [SETTINGS_ACK] * settings + [PING] * pings)
    assert in_pieces(filters.to_client, b"".join(frames), rng) == without(frames, [SETTINGS_ACK] * acknowledged)


@pytest.mark.parametrize(
    ("path", "media", "expected"),
    [
        (b"/steersman.v1.Objects/Get", b"application/grpc", True),
        (b"/grpc.health.v1.Health/Check", b"application/grpc+proto", True),
        (b"/api/v1", b"application/json", False),
        (b"/api/v1/namespaces/a/pods/b/proxy/shop.Orders/Get", b"application/grpc-web", False),
    ],
)
def test_a_call_is_told_by_its_type_and_path(path, media, expected):
    assert is_grpc([(b":path", path), (b"content-type", media)]) is expected
