"""Keeps the recordings of one system in a directory, where they can be read after a failure."""

from __future__ import annotations

import json
from pathlib import Path

from tests.differential.engine.documents import Json
from tests.differential.nodes.cases import Case


class Answers:
    """A case has a file with a line for each run."""

    def __init__(self, directory: Path) -> None:
        directory.mkdir()
        self._directory = directory

    def of(self, case: Case) -> list[Json]:
        file = self._file(case)
        return [json.loads(line) for line in file.read_text().splitlines()] if file.exists() else []

    def add(self, case: Case, recording: Json) -> None:
        with self._file(case).open("a") as file:
            file.write(json.dumps(recording) + "\n")

    def _file(self, case: Case) -> Path:
        return self._directory / f"{case.seed}.jsonl"
