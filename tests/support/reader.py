"""A user who types the commands of the manual on the workstation of a test world. `manual.py` says how pages mark them."""

from __future__ import annotations

import os
import shlex
import signal
import subprocess
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from tests.e2e.hosts.workstation import Workstation
from tests.support.manual import Block
from tests.support.patience import PATIENCE_S, wait_until
from tests.world import names

REPEAT_S = 0.5
BLOCK_S = 2 * PATIENCE_S
REGISTRY_LOGIN = {"REGISTRY_USER": names.USERNAME, "REGISTRY_PASSWORD": names.PASSWORD}  # readers set these themselves
# Variables and the working directory carry over from block to block, as in one terminal.
BLOCK_SCRIPT = """\
set -aeo pipefail
trap 'echo "exit code $?: $BASH_COMMAND" >&2' ERR
. ~/.terminal
{text}
{{ printf 'cd %q\\n' "$PWD"; export -p; }} >~/.terminal
"""
SAVE_SCRIPT = '. ~/.terminal; mkdir -p "$(dirname "$1")"; cat >"$1"; chmod +x "$1"'


class Reader:
    """A user who follows pages, in the directory `clone` of the home. `path` is the user's PATH."""

    def __init__(self, station: Workstation, path: str, clone: str = "steersman") -> None:
        self.station = station
        self.path = path
        self.clone = station.home / clone

    def open_terminal(self) -> None:
        self.station.output("sh", "-c", "cat >~/.terminal", stdin=f"cd {shlex.quote(str(self.clone))}\n")

    def save(self, path: str | Path, text: str) -> None:
        """Write a file. A relative path starts at the terminal's working directory."""
        self.station.output("bash", "-ec", SAVE_SCRIPT, "bash", path, stdin=text)

    def follow(self, blocks: Iterable[Block], timeout_s: float = BLOCK_S) -> None:
        with ExitStack() as running:
            for block in blocks:
                if block.rule == "file":
                    self.save(block.argument, block.text)
                elif block.is_run and block.rule == "keeps running":
                    running.enter_context(self._left_running(block))
                elif block.is_run:
                    self.run(block, timeout_s)

    def run(self, block: Block, timeout_s: float = BLOCK_S) -> str:
        """Run a block as its rule says, and return its output."""
        deadline = time.monotonic() + PATIENCE_S
        while True:
            with self._started(block) as (process, log), suppress(subprocess.TimeoutExpired):
                process.wait(timeout_s)
            output = log.read_text()
            print(block.place, block.text, output, sep="\n")
            if process.returncode == (1 if block.rule == "fails" else 0) and block.argument in output:
                return output
            if block.rule != "until" or time.monotonic() > deadline:
                problem = f"{block.place}: exit code {process.returncode}; {block.rule or 'expect'}: {block.argument!r}"
                pytest.fail(f"{problem}\n{block.text}\n{output}", pytrace=False)
            time.sleep(REPEAT_S)

    @contextmanager
    def _left_running(self, block: Block) -> Iterator[None]:
        with self._started(block) as (process, log):
            wait_until(lambda: block.argument in log.read_text() or process.poll() is not None, log.read_text)
            assert process.poll() is None, f"{block.place} has ended:\n{log.read_text()}"
            yield

    @contextmanager
    def _started(self, block: Block) -> Iterator[tuple[subprocess.Popen[bytes], Path]]:
        """The block's shell and the file with its output. What is still running in the end is killed."""
        log = self.station.home.parent / f"{block.place.replace('/', '-')}.log"
        script = BLOCK_SCRIPT.format(text=block.text)
        command = self.station.command("bash", "-c", script, PATH=self.path, **REGISTRY_LOGIN)
        with log.open("w") as output:
            process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, process_group=0)
        try:
            yield process, log
        finally:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
