"""Runs a scenario's commands, and compares their output with its transcript."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from pathlib import Path

import pytest
import yaml

from steersman.clock import SystemEntropy
from tests.e2e.raised import BUSYBOX, ROOT, Lab
from tests.peers.kubectl.transcripts import Command, File, mismatch, parse
from tests.peers.kubectl.versions import Kubectl
from tests.support.patience import PATIENCE_S

POLL_S = 0.2  # between looks at whether anything was written
UNWRITTEN_S = 1.0  # what is no object (logs, measurements, what a container does) is looked at this often
COMMAND_S = 180.0 + PATIENCE_S  # a command that takes longer hangs: longer than any `--timeout` in the scenarios
KUBECTL = '#!/bin/sh\n{settings} exec {path} "$@"\n'
# Nearly half of what kubectl spends on a command goes into collecting garbage, idle threads, and parsing its English
# help texts as a "translation". The French catalogue has only a few lines of help.
QUICK = "GOGC=off GOMAXPROCS=1 LC_ALL= LC_MESSAGES= LANG=fr_FR.UTF-8"


def play(lab: Lab, kubectl: Kubectl, scenario: Path, folder: Path) -> None:
    """Do what a scenario says, in a folder of its own."""
    steps = parse(scenario.read_text())
    run = _Run(lab, kubectl, folder)
    try:
        for step in steps:
            match step:
                case File(name, text):
                    run.write(name, text)
                case Command() if step.concerns(kubectl.version, steer=kubectl.steer):
                    run.check(step)
    finally:
        run.end()


class _Run:
    """One scenario with one kubectl, in a folder and a namespace of its own."""

    def __init__(self, lab: Lab, kubectl: Kubectl, folder: Path) -> None:
        self._lab = lab
        self._work = folder / "work"
        self._work.mkdir()
        namespace = f"s-{SystemEntropy().token(6)}"
        self.values = {"NS": namespace, "IMAGE": BUSYBOX, "IMAGES": BUSYBOX.rsplit("/", 2)[0], "ROOT": str(ROOT)}
        config = yaml.safe_load((lab.topology.directory / "kubeconfig").read_text())
        for context in config["contexts"]:
            context["context"]["namespace"] = namespace
        kubeconfig = folder / "kubeconfig"
        kubeconfig.write_text(yaml.safe_dump(config))
        binaries = folder / "bin"
        binaries.mkdir()
        (folder / "kubectl").symlink_to(kubectl.path)  # it calls itself by this name
        (binaries / "kubectl").write_text(
            KUBECTL.format(path=folder / "kubectl", settings="" if kubectl.steer else QUICK)
        )
        (binaries / "kubectl").chmod(0o755)
        self._environment = {
            **os.environ,
            **self.values,
            "KUBECONFIG": str(kubeconfig),
            "HOME": str(folder),
            "PATH": f"{binaries}:{os.environ['PATH']}",
            "NO_COLOR": "1",
            "TERM": "dumb",
        }
        lab.client.create(
            {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": namespace}}, timeout=PATIENCE_S
        )

    def write(self, name: str, text: str) -> None:
        path = self._work / name
        path.parent.mkdir(parents=True, exist_ok=True)
        for key in sorted(self.values, key=len, reverse=True):
            text = text.replace(f"${key}", self.values[key])
        path.write_text(text)

    def check(self, command: Command) -> None:
        deadline = time.monotonic() + PATIENCE_S
        while True:
            revision = self._lab.revision() if command.repeat else 0
            output, status = self._run(command)
            problem = mismatch(command, output, status, self.values, command.repeat)
            if problem is None:
                return
            if not command.repeat or time.monotonic() > deadline:
                pytest.fail(problem, pytrace=False)
            self._something_new(revision)

    def _something_new(self, revision: int) -> None:
        """Wait until something may be otherwise: a kubectl that tells the same again costs more than all else here."""
        until = time.monotonic() + UNWRITTEN_S
        while self._lab.revision() == revision and time.monotonic() < until:
            time.sleep(POLL_S)

    def _run(self, command: Command) -> tuple[str, int]:
        """What the terminal shows, and the exit status; one that hangs is ended with all that it started."""
        process = subprocess.Popen(
            ["bash", "-c", command.script],
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            cwd=self._work,
            env=self._environment,
            start_new_session=True,
        )
        try:
            output, _ = process.communicate(timeout=COMMAND_S)
        except subprocess.TimeoutExpired:
            os.killpg(process.pid, signal.SIGKILL)
            output, _ = process.communicate()
            text = output.decode(errors="replace")
            pytest.fail(
                f"line {command.line}: $ {command.script}\nhangs for {COMMAND_S:g} s; it printed:\n{text}",
                pytrace=False,
            )
        return output.decode(errors="replace"), process.returncode

    def end(self) -> None:
        self._lab.client.delete("namespaces", self.values["NS"], timeout=PATIENCE_S)
