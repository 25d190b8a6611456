"""Loads a recording of tests/e2e/diagnoses/recording.py into a scene."""

from __future__ import annotations

import json
from collections.abc import Iterable
from pathlib import Path

import msgspec

from steersman.clock import parse_time
from steersman.document import Document
from steersman_common.nodes.inspections import ListSockets, Socket, Sockets
from steersman_control.transport.questions import Unchecked
from tests.unit.control.insight.why.agents import Agents
from tests.unit.control.insight.why.world import Scene


class RecordedAgents(Agents):
    """Knows the sockets of each pod, and nothing else."""

    def __init__(self) -> None:
        super().__init__()
        self.sockets: dict[str, Sockets] = {}

    def ask(self, questions):
        return [
            msgspec.json.encode(self.sockets.get(question.pod, Sockets()))
            if isinstance(question, ListSockets)
            else Unchecked("it was not recorded")
            for _, question in questions
        ]


def load(file: Path) -> list[Document]:
    return [json.loads(line) for line in file.read_text().splitlines()]


def scene_of(entries: Iterable[Document], namespace: str) -> Scene:
    scene = Scene()
    scene.agents = agents = RecordedAgents()
    for entry in (entry for entry in entries if entry.get("namespace", namespace) == namespace):
        if "object" in entry:
            scene.put(entry["object"], "recording")
        elif "log" in entry:
            scene.logs[tuple(entry["log"].values())] = entry["lines"]
        elif "sockets" in entry:
            agents.sockets[entry["pod"]] = Sockets(tuple(Socket("TCP", *socket) for socket in entry["sockets"]))
        else:
            scene.now = parse_time(entry["time"])
    return scene
