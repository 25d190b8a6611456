"""A user of the previous release updates the clone in which it was set up, while its lab runs. The tests run in order."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from steersman.version import VERSION
from steersman_common.cluster.versions import PREVIOUS_RELEASE
from tests.check.machine import ROOT
from tests.installation.trial import commit_all, copy_checkout, own_lab, run
from tests.support.releases import RELEASES

pytestmark = [pytest.mark.release, pytest.mark.needs("history"), pytest.mark.timeout(1200)]
PREVIOUS = RELEASES[PREVIOUS_RELEASE]


@dataclass(frozen=True)
class Clone:
    path: Path
    lab: str

    def switch_to(self, revision: str) -> None:
        run("git", "checkout", "--quiet", revision, cwd=self.path)
        run(Path(sys.executable).resolve(), self.path / "scripts/setup_venv.py", "base")

    def steer(self, *words: str) -> str:
        config = self.path.with_name("config.yaml")
        return run(self.path / ".venv/bin/steer", *words, STEERSMAN_CONFIG=str(config))

    def node_version(self) -> str:
        self.steer("wait", "node/node-1", "--for=condition=Ready", "--timeout=5m")
        return self.steer("get", "node/node-1", "-o", "jsonpath={.status.nodeInfo.kubeletVersion}")


@pytest.fixture(scope="module")
def clone(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Clone]:
    """The clone has this working tree as the tag `new`, and is at that tag."""
    path = tmp_path_factory.mktemp("previous") / "clone"
    run("git", "clone", "--quiet", "--no-checkout", ROOT, path)
    run("git", "checkout", "--quiet", "--orphan", "working-tree", cwd=path)
    run("git", "rm", "-rfq", "--ignore-unmatch", ".", cwd=path)
    commit_all(copy_checkout(path))
    run("git", "tag", "new", cwd=path)
    Clone(path, "").switch_to(PREVIOUS)
    with own_lab(path / ".venv", path.with_name("config.yaml")) as name:
        clone = Clone(path, name)
        clone.switch_to("new")
        yield clone


def test_the_new_steer_recognizes_the_labs_processes(clone: Clone) -> None:
    status = json.loads(clone.steer("lab", "status", "--name", clone.lab, "-o", "json"))

    services = {host["name"]: set(host["services"]) for host in status["hosts"]}
    assert "control" in services["control-1"]
    assert {"node", "containerd"} <= services["node-1"]


def test_the_new_doctor_accepts_the_lab(clone: Clone) -> None:
    assert PREVIOUS_RELEASE in clone.node_version()
    clone.steer("doctor")


def test_the_lab_restarts_with_the_new_version(clone: Clone) -> None:
    clone.steer("lab", "stop", "--name", clone.lab)
    clone.steer("lab", "start", "--name", clone.lab)

    assert VERSION in clone.node_version()


def test_the_update_leaves_no_untracked_files(clone: Clone) -> None:
    assert run("git", "status", "--short", cwd=clone.path) == ""


def test_the_lab_goes_back_as_the_manual_says_and_forward_again(clone: Clone) -> None:
    for revision, version in ((PREVIOUS, PREVIOUS_RELEASE), ("new", VERSION)):
        clone.steer("lab", "stop", "--name", clone.lab)
        clone.switch_to(revision)
        clone.steer("lab", "start", "--name", clone.lab)

        assert version in clone.node_version()
