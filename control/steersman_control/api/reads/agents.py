"""Sends the network checks of `steer why` to the nodes' agents, after checking the caller's permissions."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from steersman.errors import ApiError
from steersman.types import Node
from steersman_common.nodes.inspections import RESPONSE_TIMEOUT_S
from steersman_control.api import audit
from steersman_control.api.context import ApiContext
from steersman_control.api.webhooks import connect
from steersman_control.ca.identity import Caller
from steersman_control.insight.why.cluster.inspector import Right
from steersman_control.insight.why.cluster.source import Source
from steersman_control.transport.duplex import OpenStream
from steersman_control.transport.questions import Question, Unchecked, ask_agent

QUESTION_TIMEOUT_S: Final = RESPONSE_TIMEOUT_S + 2
BUDGET_S: Final = 20.0  # the total time for the checks of one `steer why`, whose client waits for 30 seconds


class AgentLink:
    """Queries agents for one `steer why` request. Create it in the event loop, and call it from another thread.

    Args:
        state: reads with the member's rights, to choose nodes for callers who may not list them.
    """

    def __init__(self, context: ApiContext, caller: Caller, open_stream: OpenStream, state: Source) -> None:
        self._context = context
        self._caller = caller
        self._open_stream = open_stream
        self._state = state
        self._loop = asyncio.get_running_loop()
        self._deadline = self._loop.time() + BUDGET_S
        self._silent: dict[str, Unchecked] = {}  # nodes that timed out, and would use up the budget if asked again

    def permits(self, right: Right) -> bool:
        return asyncio.run_coroutine_threadsafe(self._permits(right), self._loop).result()

    def ask(self, questions: Sequence[tuple[str, Question]]) -> list[bytes | Unchecked]:
        replies = [asyncio.run_coroutine_threadsafe(self._ask(*question), self._loop) for question in questions]
        return [reply.result() for reply in replies]

    def ready_nodes(self) -> list[str]:
        page = self._state.page(self._context.registry.find(name="nodes"), "", "")
        return [node.name for node in (Node.decode(kv.value) for kv in page) if node.ready]

    async def _permits(self, right: Right) -> bool:
        """Apply the same authorization and admission as for a connection that the caller opens directly."""
        context, caller = self._context, self._caller
        resource = context.registry.find(name=right.resource)
        try:
            context.require(caller, right.verb, resource, right.namespace, right.name, right.subresource)
            await connect.admit(context, caller, right.resource, right.namespace, right.name, right.subresource, {})
        except ApiError:
            return False
        audit.note_read(caller, right.verb, resource, right.namespace, right.name, subresource=right.subresource)
        return True

    async def _ask(self, node: str, question: Question) -> bytes | Unchecked:
        if self._loop.time() >= self._deadline:
            return Unchecked("the time for asking nodes has run out")
        if node in self._silent:
            return self._silent[node]
        timeout_s = min(self._deadline - self._loop.time(), QUESTION_TIMEOUT_S)
        reply = await ask_agent(self._open_stream, node, question, timeout_s)
        if isinstance(reply, Unchecked):
            reply = replace(reply, reason=f"the question to node {node} failed: {reply.reason}")
            if reply.is_timeout:
                self._silent[node] = reply
        return reply
