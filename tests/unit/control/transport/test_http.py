from __future__ import annotations

from collections.abc import AsyncIterator
from types import SimpleNamespace
from typing import Any

import pytest

from steersman_control.transport.http import body_of


def answer(*pieces: bytes) -> Any:
    async def iter_any() -> AsyncIterator[bytes]:
        for piece in pieces:
            yield piece
        if len(pieces) > 3:
            raise AssertionError("it is read to the end")

    return SimpleNamespace(content=SimpleNamespace(iter_any=iter_any))


async def test_an_answer_is_read_whole_or_given_up_as_soon_as_it_is_too_long() -> None:
    assert await body_of(answer(b"ab", b"cd"), 4) == b"abcd"
    with pytest.raises(OSError, match="larger than 2 MiB"):
        await body_of(answer(*([bytes(1 << 20)] * 4)), 2 << 20)
