"""Builds the scenario's programs, runs them, and reads what they print."""

from __future__ import annotations

import os
import subprocess
import threading
import time
from collections.abc import Callable
from pathlib import Path

from tests.check.machine import ENDS_WITH_PARENT
from tests.support import toolchains

HERE = Path(__file__).parent
BUILDS: dict[str, Callable[[], list[str]]] = {
    "go": lambda: toolchains.build_go(HERE / "go"),
    "fabric8": lambda: toolchains.build_maven(HERE / "fabric8", "Scenario"),
    "java": lambda: toolchains.build_maven(HERE / "java", "Scenario"),
    "javascript": lambda: toolchains.build_npm(HERE / "javascript", "scenario.js"),
    "rust": lambda: toolchains.build_cargo(HERE / "rust", "scenario"),
}
LINTERS: dict[str, Callable[[], None]] = {
    "go": lambda: toolchains.lint_go(HERE / "go"),
    "rust": lambda: toolchains.lint_cargo(HERE / "rust"),
}


class Program:
    """A running program.

    Attributes:
        created: the ConfigMaps whose creation the cluster has acknowledged.
        saw_at: when the informer first saw each size of the Widget, by `time.monotonic`.
    """

    def __init__(self, command: list[str], kubeconfig: Path, log: Path) -> None:
        self.created: list[str] = []
        self.saw_at: dict[int, float] = {}
        self._log = log
        environment = {"PATH": os.environ["PATH"], "KUBECONFIG": str(kubeconfig)}  # without proxies
        with log.open("w") as errors:
            self._process = subprocess.Popen(
                [*ENDS_WITH_PARENT, *command], stdout=subprocess.PIPE, stderr=errors, env=environment, text=True
            )
        self.pid = self._process.pid
        self._reader = threading.Thread(target=self._read, daemon=True)
        self._reader.start()

    def _read(self) -> None:
        for line in self._process.stdout:
            match line.split():
                case ["created", name]:
                    self.created.append(name)
                case ["saw", size]:
                    self.saw_at.setdefault(int(size), time.monotonic())

    def has_exited(self) -> bool:
        return self._process.poll() is not None

    def errors(self) -> str:
        return f"{self._log}:\n{self._log.read_text()[-3000:]}"

    def close(self) -> None:
        self._process.kill()
        self._process.wait()
        self._reader.join()
        self._process.stdout.close()
