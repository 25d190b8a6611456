"""Kubernetes' channel protocols: messages of good and of hostile clients."""

from __future__ import annotations

import base64
from typing import Any

import pytest

from steersman._streamframes import FRAME_BYTES
from steersman.errors import ApiError
from steersman.v1.streams_pb2 import ExecStart, StreamFrame
from steersman_control.api.rest.streams.channels import STDOUT, ChannelDecoder, Channels, SizeDecoder
from steersman_control.api.rest.streams.command import exit_status, expected_streams, failure_status
from steersman_control.api.rest.streams.log import log_request
from steersman_control.api.rest.streams.websocket import Piece, ProtocolError

V5, V4, OLD64 = Channels("v5.channel.k8s.io"), Channels("v4.channel.k8s.io"), Channels("base64.channel.k8s.io")


def frames_of(channels: Channels, message: bytes | str) -> list[StreamFrame]:
    return ChannelDecoder(channels).frames(Piece(message.encode() if isinstance(message, str) else message))


def kinds(frames: list[StreamFrame]) -> list[str | None]:
    return [frame.WhichOneof("frame") for frame in frames]


def test_input_sizes_and_the_end_of_input_are_understood() -> None:
    (frame,) = frames_of(V5, b"\x00hello")
    assert frame.stdin == b"hello"
    (frame,) = frames_of(V5, b'\x04{"Width":101,"Height":33}')
    assert (frame.resize.width, frame.resize.height) == (101, 33)
    assert kinds(frames_of(V5, b"\xff\x00")) == ["close_stdin"]
    assert frames_of(V4, b"\xff\x00") == []  # v4 knows no end of input
    assert frames_of(V5, b"\xff\x01") == []  # the output is not the client's to close


@pytest.mark.parametrize("channels", [V5, V4, OLD64])
def test_an_empty_message_is_ignored(channels: Channels) -> None:
    assert frames_of(channels, b"") == []


def test_sizes_are_read_in_any_case_and_layout_and_across_reads() -> None:
    text = b'{"width": 111, "height": 33}{\n  "HEIGHT": 2,\n  "Width": 1\n}\n'
    for cut in range(len(text)):
        decoder = SizeDecoder()
        frames = decoder.frames(text[:cut]) + decoder.frames(text[cut:])
        assert [(frame.resize.width, frame.resize.height) for frame in frames] == [(111, 33), (1, 2)]


def test_base64_may_be_split_anywhere() -> None:
    message = b"0" + base64.b64encode(b"some input")
    for cut in range(1, len(message)):
        decoder = ChannelDecoder(OLD64)
        frames = decoder.frames(Piece(message[:cut], last=False)) + decoder.frames(Piece(message[cut:], first=False))
        assert b"".join(frame.stdin for frame in frames) == b"some input"


def test_text_is_taken_in_binary_protocols_as_some_clients_send_it() -> None:
    (frame,) = frames_of(V4, "\x00caf\xe9\n")
    assert frame.stdin == "caf\xe9\n".encode()


def test_a_large_message_becomes_frames_of_bounded_size() -> None:
    frames = frames_of(V4, b"\x00" + bytes(1_200_000))
    assert sum(len(frame.stdin) for frame in frames) == 1_200_000
    assert max(len(frame.stdin) for frame in frames) == FRAME_BYTES


def test_base64_is_spoken_in_text() -> None:
    assert OLD64.encode(STDOUT, b"hi") == b"\x81\x051" + base64.b64encode(b"hi")  # a text message of 5 bytes
    (frame,) = frames_of(OLD64, "0" + base64.b64encode(b"in").decode())
    assert frame.stdin == b"in"


@pytest.mark.parametrize(
    "message", [b"\x01out", b"\x02err", b"\x03error", b"\x09", b"\x04{not json", b'\x04{"Width":-1}']
)
def test_what_a_client_may_not_write_or_nobody_reads_is_ignored(message: bytes) -> None:
    assert frames_of(V4, message) == []


@pytest.mark.parametrize(
    ("channels", "message"),
    [
        (OLD64, b"0binary"),
        (OLD64, "x" + base64.b64encode(b"a").decode()),
        (OLD64, "0%%%"),
        (V5, b"\xff"),
        (V5, b"\xff\x00\x00"),
    ],
)
def test_messages_that_are_not_of_the_protocol_are_refused(channels: Channels, message: Any) -> None:
    with pytest.raises(ProtocolError):
        frames_of(channels, message)


def test_the_outcome_is_sent_as_kubectl_reads_it() -> None:
    assert exit_status(0) == {"metadata": {}, "status": "Success"}
    failed = exit_status(3)
    assert failed["reason"] == "NonZeroExitCode"
    assert failed["details"]["causes"] == [{"reason": "ExitCode", "message": "3"}]
    refused = failure_status(ApiError("InternalError", "no such thing"))
    assert refused["message"] == "Internal error occurred: no such thing"


def test_a_spdy_client_opens_what_it_asked_for_and_a_resize_stream_from_v3_on() -> None:
    start = ExecStart(stdin=True, stdout=True, tty=True)
    assert expected_streams(start, "v4.channel.k8s.io") == {"error", "stdin", "stdout", "resize"}
    assert expected_streams(start, "v2.channel.k8s.io") == {"error", "stdin", "stdout"}


def test_log_options_are_read_and_every_wrong_one_is_named() -> None:
    request = log_request("n", "p", {"follow": "true", "tailLines": "0", "sinceSeconds": "5", "stream": "All"})
    assert (request.follow, request.tail_lines, request.HasField("tail_lines")) == (True, 0, True)
    with pytest.raises(ApiError) as refused:
        log_request("n", "p", {"tailLines": "-1", "limitBytes": "0", "sinceTime": "yesterday", "stream": "Both"})
    assert [cause.field for cause in refused.value.causes] == ["tailLines", "limitBytes", "sinceTime", "stream"]
    assert refused.value.code == 422
    with pytest.raises(ApiError, match="at most one"):
        log_request("n", "p", {"sinceSeconds": "1", "sinceTime": "2026-01-01T00:00:00Z"})
    with pytest.raises(ApiError, match="mutually exclusive"):
        log_request("n", "p", {"tailLines": "1", "stream": "Stdout"})
    with pytest.raises(ApiError) as refused:
        log_request("n", "p", {"tailLines": "many"})
    assert refused.value.code == 400
