"""The commands of the README, the tutorial and the guides work as they stand. `tests/support/manual.py` says how pages mark them.

A user with sudo types them on the workstation of a test world. All pages share one lab.
"""

from __future__ import annotations

import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

import pytest

from lab.topology import Topology
from monitoring.manifests import GRAFANA_IMAGE, PROMETHEUS_IMAGE
from monitoring.targets import POOLS
from tests.e2e.hosts.workstation import UID, USER, Workstation, workstation
from tests.e2e.monitored.programs import stand_in
from tests.e2e.raised import ROOT, STEER
from tests.support import copies
from tests.support.manual import PAGES, Block, blocks
from tests.support.patience import PATIENCE_S, wait_until
from tests.world import names

REPEAT_S = 0.5
# Other tests cover the features of these pages, and `./check --changed` runs a page that has changed.
SLOW_PAGES = (
    "docs/guides/autoscale.md",
    "docs/guides/charts.md",
    "docs/guides/compose.md",
    "docs/guides/connections.md",
    "docs/guides/controllers.md",
    "docs/guides/images.md",
    "docs/guides/ingress.md",
    "docs/guides/policies.md",
    "docs/guides/testing.md",
    "docs/guides/whatif.md",
    "docs/start/lab.md",
    "docs/start/tutorial.md",
)
REGISTRY_LOGIN = {"REGISTRY_USER": names.USERNAME, "REGISTRY_PASSWORD": names.PASSWORD}  # readers set these themselves
# The pages' lab is called `lab`, and so may be a developer's. This `steer` directs `steer lab` at the test's own lab.
# Other commands are forked from a process that has imported everything, which saves CPU time.
STEER_SCRIPT = """\
#!/bin/sh
[ "$1" = lab ] || exec {forked} "$@"
command=$2; shift 2
exec {steer} lab "$command" --name {lab} "$@"
"""
# Variables and the working directory carry over from block to block, as in one terminal.
BLOCK_SCRIPT = """\
set -aeo pipefail
trap 'echo "exit code $?: $BASH_COMMAND" >&2' ERR
. ~/.terminal
{text}
{{ export -p; printf 'cd %q\\n' "$PWD"; }} >~/.terminal
"""


class Reader:
    """A user who follows pages, in a directory that has the examples."""

    def __init__(self, station: Workstation, lab: str) -> None:
        self.station, self.lab = station, lab
        self.clone = station.home / "steersman"
        self.path = f"{station.home}/bin:{Path(sys.executable).parent}:{os.environ['PATH']}"

    def save(self, path: Path, text: str) -> None:
        self.station.output("sh", "-ec", 'mkdir -p "${1%/*}"; cat >"$1"; chmod +x "$1"', "sh", path, stdin=text)

    def follow(self, page: str) -> None:
        self.save(self.station.home / ".terminal", f"cd {self.clone}\n")
        with ExitStack() as running:
            for block in blocks(page):
                if block.rule == "file":
                    self.save(self.clone / block.argument, block.text)
                elif block.is_run and block.rule == "keeps running":
                    running.enter_context(self._left_running(block))
                elif block.is_run:
                    self._run(block)

    def _run(self, block: Block) -> None:
        deadline = time.monotonic() + PATIENCE_S
        while True:
            with self._started(block) as (process, log), suppress(subprocess.TimeoutExpired):
                process.wait(2 * PATIENCE_S)
            output = log.read_text()
            print(block.place, block.text, output, sep="\n")
            if process.returncode == (1 if block.rule == "fails" else 0) and block.argument in output:
                return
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


@pytest.fixture(scope="module")
def reader() -> Iterator[Reader]:
    with workstation() as station:
        reader = Reader(station, station.new_lab())
        targets = [{"scrapePool": pool, "health": "up"} for pool in POOLS]
        answer = {"status": "success", "data": {"activeTargets": targets, "resultType": "vector", "result": []}}
        prometheus = stand_in(9090, "/-/ready", "/api/v1/targets", "/api/v1/query", answer=json.dumps(answer))
        station.world.images.add(PROMETHEUS_IMAGE, prometheus)
        station.world.images.add(GRAFANA_IMAGE, stand_in(3000, "/api/health", "/api/datasources/uid/prometheus/health"))
        shutil.copytree(ROOT / "examples", reader.clone / "examples")
        os.chown(reader.clone, UID, UID)
        # What adduser does, and `steer image build` needs.
        station.world.run("sh", "-c", f"echo {USER}:300000:65536 | tee -a /etc/subuid /etc/subgid")
        forked, server = copies.start(station.home.parent, station.command(PATH=reader.path))
        try:
            os.chown(station.home.parent / copies.SOCKET, UID, UID)
            script = STEER_SCRIPT.format(forked=shlex.quote(str(forked)), steer=shlex.quote(str(STEER)), lab=reader.lab)
            reader.save(station.home / "bin" / "steer", script)
            yield reader
        finally:
            copies.end(server)


@pytest.mark.parametrize(
    "page",
    [
        pytest.param(page, marks=[pytest.mark.slow] if page in SLOW_PAGES else [])
        for page in PAGES
        if any(block.is_run for block in blocks(page))
    ],
)
def test_the_commands_of_a_page_work(reader: Reader, page: str) -> None:
    if not Topology(reader.lab).directory.exists():  # the tutorial deletes the lab in the end
        reader.station.lab_up(reader.lab, "--control", "1", "--nodes", "2")
    try:
        reader.follow(page)
    except BaseException:
        print(reader.station.run(STEER, "describe", "pods", "--all-namespaces").stdout)
        # What the page left behind must not fail the next one.
        reader.station.output("sudo", STEER, "lab", "down", "--name", reader.lab)
        raise
