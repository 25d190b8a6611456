"""Keeps the recordings of one system in a directory, so that later runs need not start Kubernetes."""

from __future__ import annotations

import hashlib
import json
from pathlib import Path

from tests.differential.engine.documents import Json
from tests.differential.nodes import cases, images
from tests.differential.nodes.cases import Case


class Answers:
    """A case has a file with a line for each run. Its name changes with the case, the fixtures and the images."""

    def __init__(self, directory: Path) -> None:
        directory.mkdir(parents=True, exist_ok=True)
        self._directory = directory
        programs = [program.read_text() for program in images.PROGRAMS]
        self._shared_inputs = json.dumps([cases.fixtures(), images.CONFIGS, programs])

    def of(self, case: Case) -> list[Json]:
        file = self._file(case)
        return [json.loads(line) for line in file.read_text().splitlines()] if file.exists() else []

    def add(self, case: Case, recording: Json) -> None:
        with self._file(case).open("a") as file:
            file.write(json.dumps(recording) + "\n")

    def _file(self, case: Case) -> Path:
        digest = hashlib.sha256((self._shared_inputs + case.text).encode()).hexdigest()
        return self._directory / f"{case.seed}-{digest[:12]}.jsonl"
