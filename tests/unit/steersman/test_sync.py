"""The synchronous client's loop, which outlives its clients."""

from __future__ import annotations

import ast
import asyncio
import queue
import sys
import threading
from collections.abc import AsyncIterator
from inspect import signature
from typing import Any

import pytest

from steersman import AsyncClient, Client
from steersman.v1.streams_pb2 import LogsRequest, LogsResponse
from tests.reference import blocking
from tests.support.patience import PATIENCE_S


class Talkative:
    """A transport over which every log goes on for ever."""

    async def stream(self, *_: Any) -> AsyncIterator[LogsResponse]:
        while True:
            yield LogsResponse(data=b"more")

    async def close(self) -> None:
        """Nothing is open."""


def made() -> AsyncClient:
    return AsyncClient(Talkative())  # type: ignore[arg-type]


def test_what_is_still_read_when_its_client_is_closed_can_be_forgotten() -> None:
    with Client(made) as client:
        chunks = client.logs(LogsRequest(pod="web"))
        assert next(chunks) == b"more"
    chunks.close()  # type: ignore[attr-defined] - as the garbage collector does it, some time later
    with Client(made) as another:
        assert next(another.logs(LogsRequest(pod="web"))) == b"more"


def test_the_generated_methods_are_current() -> None:
    generated, stored = (ast.parse(text).body[-1] for text in (blocking.class_source(), blocking.PATH.read_text()))
    is_current = ast.dump(generated) == ast.dump(stored)
    assert is_current, "run scripts/generate-reference"


def test_both_clients_have_the_same_parameters() -> None:
    for name in {name for name in dir(AsyncClient) if not name.startswith("_")} - {"exec", "attach", "over"}:
        parameters = signature(getattr(Client, name)).parameters.copy()
        if name in blocking.FORWARD_KEYWORDS:
            del parameters["options"]
        assert parameters == signature(getattr(AsyncClient, name)).parameters, name


def test_other_keywords_reach_a_subclass_and_are_otherwise_refused(scripted: Any) -> None:
    class Custom(AsyncClient):
        async def get(self, *_: Any, colour: str, **__: Any) -> str:
            return colour

    assert Client(lambda: Custom(scripted())).get("pods", "web", colour="red") == "red"
    with pytest.raises(TypeError, match="colour"):
        Client(lambda: AsyncClient(scripted())).get("pods", "web", colour="red")


def test_a_callback_cannot_hang_or_stop_the_loop(scripted: Any, make: Any) -> None:
    script = [make.response(1, make.change("ADDED", make.pod("web", 1)))]
    client = Client(lambda: AsyncClient(scripted(script, script)))
    with pytest.raises(SystemExit):
        client.wait("pods", "web", sys.exit)
    with pytest.raises(RuntimeError, match="cannot call a Client"):
        client.wait("pods", "web", lambda _: client.list("pods"))


def test_call_refuses_a_function_that_returns_no_coroutine() -> None:
    with pytest.raises(TypeError, match="a coroutine is required, not str"):
        Client(made).call(lambda client: client.namespace)


def test_ctrl_c_cancels_a_call(monkeypatch: pytest.MonkeyPatch) -> None:
    began, ended = threading.Event(), threading.Event()

    async def wait_forever(_: AsyncClient) -> None:
        try:
            began.set()
            await asyncio.Event().wait()
        finally:
            ended.set()

    class InterruptedQueue(queue.SimpleQueue):
        def get(self) -> None:
            assert began.wait(PATIENCE_S)
            raise KeyboardInterrupt

    client = Client(made)
    monkeypatch.setattr("steersman._client.thread.SimpleQueue", InterruptedQueue)
    with pytest.raises(KeyboardInterrupt) as interruption:
        client.call(wait_forever)
    assert ended.wait(PATIENCE_S), interruption  # which keeps the task from being garbage collected


def test_a_client_from_before_a_fork_raises(monkeypatch: pytest.MonkeyPatch) -> None:
    client = Client(made)
    monkeypatch.setattr("os.getpid", lambda: -1)
    with pytest.raises(RuntimeError, match="forked"):
        client.list("pods")


def test_log_lines_do_not_depend_on_chunk_boundaries() -> None:
    class OneByteAtATime:
        async def stream(self, *_: Any) -> AsyncIterator[LogsResponse]:
            for byte in "é€\r\n\n1%\r2%\u2028\nunfinished".encode():
                yield LogsResponse(data=bytes([byte]))

    assert list(Client(lambda: AsyncClient(OneByteAtATime())).logs("web")) == ["é€", "", "1%\r2%\u2028", "unfinished"]
