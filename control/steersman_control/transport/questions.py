"""Asks nodes' agents questions, each over a stream of its own."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from typing import Final, NamedTuple
from urllib.parse import urlencode

import msgspec

from steersman._causes import NODE_SIMULATED, has_cause
from steersman.answers import Finding
from steersman.errors import ApiError
from steersman.v1.streams_pb2 import InspectStart, PageStart, StreamFrame
from steersman_common.nodes import inspections
from steersman_control.transport.duplex import Duplex, OpenStream

NODES_AT_ONCE: Final = 32  # for a question to many nodes


class ListVolumes(NamedTuple):
    """Asks for an agent's page `volumes`."""

    parents: tuple[str, ...]


Question = inspections.Question | ListVolumes


@dataclass(frozen=True, slots=True)
class Unchecked:
    """Why a node was not asked, or did not answer."""

    reason: str

    is_timeout: bool = False
    is_simulated: bool = False  # the node belongs to a test cluster

    def finding(self, step: str) -> Finding:
        return Finding(text=f"{step}: not checked, because {self.reason}")


async def ask_agent(open_stream: OpenStream, node: str, question: Question, timeout_s: float) -> bytes | Unchecked:
    """Return an agent's reply, or why there is none."""
    try:
        async with asyncio.timeout(timeout_s):
            duplex = await open_stream(_first_frame(node, question))
            try:
                return await _reply(duplex)
            finally:
                await duplex.close()
    except TimeoutError:
        return Unchecked("it did not answer in time", is_timeout=True)
    except ApiError as error:
        return Unchecked(error.message, is_simulated=has_cause(error, NODE_SIMULATED))


def _first_frame(node: str, question: Question) -> StreamFrame:
    if isinstance(question, ListVolumes):
        query = urlencode({"parent": question.parents}, doseq=True)
        return StreamFrame(page=PageStart(node=node, path="volumes", query=query))
    return StreamFrame(inspect=InspectStart(node=node, question=msgspec.json.encode(question)))


async def _reply(duplex: Duplex) -> bytes | Unchecked:
    reply = b""
    while (frame := await duplex.receive()) is not None:
        if frame.HasField("exit"):
            return reply
        if frame.HasField("refused"):
            return Unchecked(frame.refused.message)
        reply += frame.stdout
    return Unchecked("the connection to the node was lost")
