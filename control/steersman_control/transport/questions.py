"""Asks nodes' agents questions, each over a stream of its own."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from dataclasses import dataclass
from typing import Final, NamedTuple, TypeVar
from urllib.parse import urlencode

import msgspec

from steersman._causes import NODE_SIMULATED, has_cause
from steersman.answers import Finding
from steersman.errors import ApiError
from steersman.v1.streams_pb2 import InspectStart, PageStart, StreamFrame
from steersman_common.nodes import inspections
from steersman_control.transport.duplex import Duplex, OpenStream

MAX_CONCURRENT: Final = 32  # nodes that one call asks at a time

NodeT = TypeVar("NodeT")
AnswerT = TypeVar("AnswerT")


class ListVolumes(NamedTuple):
    """Asks for an agent's page `volumes`."""

    parents: tuple[str, ...]


Question = inspections.Question | ListVolumes


@dataclass(frozen=True, slots=True)
class Unchecked:
    """Why a node was not asked, or did not answer."""

    reason: str

    is_timeout: bool = False
    is_unreachable: bool = False  # the question did not reach an agent
    is_simulated: bool = False  # the node belongs to a test cluster

    def finding(self, step: str) -> Finding:
        return Finding(text=f"{step}: not checked, because {self.reason}")


async def ask_agent(open_stream: OpenStream, node: str, question: Question, timeout_s: float) -> bytes | Unchecked:
    """Return an agent's reply, or why there is none."""
    try:
        async with asyncio.timeout(timeout_s):
            duplex = await open_stream(_first_frame(node, question))
            try:
                return await _reply(duplex, node)
            finally:
                await duplex.close()
    except TimeoutError:
        return Unchecked("it did not answer in time", is_timeout=True)
    except ApiError as error:
        return Unchecked(error.message, is_unreachable=True, is_simulated=has_cause(error, NODE_SIMULATED))


async def ask_each(nodes: Iterable[NodeT], ask: Callable[[NodeT], Awaitable[AnswerT]]) -> list[AnswerT]:
    """Call `ask` for several nodes at a time, and return the answers in the order of the nodes."""
    slots = asyncio.Semaphore(MAX_CONCURRENT)

    async def in_slot(node: NodeT) -> AnswerT:
        async with slots:
            return await ask(node)

    return await asyncio.gather(*map(in_slot, nodes))


def _first_frame(node: str, question: Question) -> StreamFrame:
    if isinstance(question, ListVolumes):
        query = urlencode({"parent": question.parents}, doseq=True)
        return StreamFrame(page=PageStart(node=node, path="volumes", query=query))
    return StreamFrame(inspect=InspectStart(node=node, question=msgspec.json.encode(question)))


async def _reply(duplex: Duplex, node: str) -> bytes | Unchecked:
    reply = b""
    while (frame := await duplex.receive()) is not None:
        if frame.HasField("exit"):
            return reply
        if frame.HasField("refused"):
            return Unchecked(frame.refused.message)
        reply += frame.stdout
    return Unchecked(f"the connection to node {node} was lost")
