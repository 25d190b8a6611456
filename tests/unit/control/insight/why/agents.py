"""Stands in for the nodes' agents, with prepared replies."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec

from steersman_control.insight.why.cluster.inspector import Right
from steersman_control.transport.questions import Question, Unchecked


class Agents:
    """A type of question without a reply is unknown to the agents, as in the previous release."""

    def __init__(self) -> None:
        self.replies: dict[type, Any] = {}
        self.forbidden: set[str] = set()  # such as "pods/exec"
        self.asked: list[Question] = []
        self.round_trips = 0

    def permits(self, right: Right) -> bool:
        return f"{right.resource}/{right.subresource}" not in self.forbidden

    def ask(self, questions: Sequence[tuple[str, Question]]) -> list[bytes | Unchecked]:
        self.asked += [question for _, question in questions]
        self.round_trips += 1
        replies = (self._reply(question) for _, question in questions)
        return [Unchecked("the agent is too old") if reply is None else msgspec.json.encode(reply) for reply in replies]

    def _reply(self, question: Question) -> Any:
        reply = self.replies.get(type(question))
        return reply(question) if callable(reply) else reply

    def ready_nodes(self) -> list[str]:
        return ["node-1"]
