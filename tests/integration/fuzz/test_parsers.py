"""Any input to one of our parsers gets an answer or a clean refusal, within a budget of steps.

Steps are function calls, so the budget is the same on any machine. `--seed` and `--scale` select other inputs,
and more.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable
from typing import Any

import pytest
from hypothesis import HealthCheck, given, seed, settings
from hypothesis import strategies as st

from steersman_control.api.rest.streams.spdy import header_block
from steersman_control.api.rest.streams.spdy_dictionary import DICTIONARY
from tests.integration.fuzz import parsers
from tests.support import depth
from tests.support.steps import at_most_calls

CALLS = 1_000_000  # for any input
CALLS_A_CHARACTER = 200

bounded = settings(
    max_examples=depth.scaled(50),
    deadline=None,
    database=None,
    suppress_health_check=list(HealthCheck),
)


def within_budget(function: Callable[[Any], None], data: str | bytes) -> None:
    with at_most_calls(CALLS + CALLS_A_CHARACTER * len(data)):
        function(data)


def texts(name: str) -> st.SearchStrategy[str]:
    """Pieces of a language, some of them repeated many times."""
    piece = st.sampled_from(parsers.WORDS[name]) | st.sampled_from(parsers.NUMBERS) | st.text(max_size=2)
    repeated = st.builds(lambda text, times: (text * times)[:6000], piece, st.sampled_from([1, 1, 1, 1, 2, 30, 300]))
    return st.lists(repeated, max_size=8).map("".join)


@pytest.mark.sample(2)
@pytest.mark.parametrize("name", sorted(parsers.OF_TEXT.keys() - {"annotations"}))
@pytest.mark.no_retry
@seed(depth.seed())
@bounded
@given(data=st.data())
def test_text(name: str, data: st.DataObject) -> None:
    within_budget(parsers.OF_TEXT[name], data.draw(texts(name)))


@pytest.mark.release
@pytest.mark.no_retry
@seed(depth.seed())
@bounded
@given(
    start=st.sampled_from(["[[1]]", "[1.0]", "['ab']", "[self]", "lists.range(50)", "[{'a': 'b'}]"]),
    growth=st.sampled_from(["[a,a]", "dyn([a,a])", "a+a", "{'x':a,'y':a}", "[a,a].flatten()", "optional.of([a,a])"]),
    rounds=st.integers(0, 40),
    use=st.sampled_from(
        [
            "x",
            "x==x",
            "x in [x]",
            "[x].indexOf(x)",
            "[x,x].distinct()",
            "sets.contains([x],[x])",
            "{'a':1}[dyn(x)]",
            "'%s'.format([x])",
            "dyn([x]).join()",
            "dyn([x,x]).sort()",
            "[1,2].sortBy(i,dyn(x))",
            "dyn([x,x]).max()",
        ]
    ),
)
def test_cel_values_that_double(start: str, growth: str, rounds: int, use: str) -> None:
    within_budget(parsers.evaluate_cel, f"{start}{f'.map(a,{growth})' * rounds}.map(x,{use})")


@pytest.mark.no_retry
@seed(depth.seed())
@bounded
@given(st.lists(st.tuples(st.integers(0, len(parsers.ANNOTATIONS) - 1), texts("annotations")), max_size=6))
def test_annotations(values: list[tuple[int, str]]) -> None:
    lines = (chr(len(parsers.ANNOTATIONS) + index) + value for index, value in values)
    within_budget(parsers.translate_annotations, "\n".join(lines))


MESSAGES = st.recursive(
    st.binary(max_size=12),
    lambda inner: st.lists(st.builds(parsers.field, st.integers(1, 30), inner), max_size=4).map(b"".join),
    max_leaves=12,
)


@pytest.mark.no_retry
@seed(depth.seed())
@bounded
@given(MESSAGES, st.sampled_from([1, 1, 100]))
def test_protobuf(message: bytes, times: int) -> None:
    within_budget(parsers.read_protobuf, message * times)


def _compressed(block: bytes) -> bytes:
    compressor = zlib.compressobj(zdict=DICTIONARY)
    return compressor.compress(block) + compressor.flush(zlib.Z_SYNC_FLUSH)


def _control_frame(kind: int, flags: int, body: bytes) -> bytes:
    return bytes([0x80, 3, 0, kind, flags]) + len(body).to_bytes(3, "big") + body


HEADER_BLOCKS = st.binary(max_size=20) | st.sampled_from([header_block([("a", "b")]), b"\xff" * 4, b"\0" * 2**20])
STREAM_OPENINGS = HEADER_BLOCKS.map(lambda block: _control_frame(1, 0, b"\0\0\0\1" + b"\0" * 6 + _compressed(block)))
FRAMES = st.builds(_control_frame, st.integers(0, 10), st.integers(0, 3), st.binary(max_size=24))


@pytest.mark.no_retry
@seed(depth.seed())
@bounded
@given(st.lists(STREAM_OPENINGS | FRAMES | st.binary(max_size=12), max_size=6))
def test_spdy(frames: list[bytes]) -> None:
    within_budget(parsers.receive_spdy, b"".join(frames))
