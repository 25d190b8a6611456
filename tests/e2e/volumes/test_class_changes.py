"""A Compose volume without a size, and `steer volume move --class`."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from itertools import count
from pathlib import Path

import pytest

from steersman_common.volumes import failover, local
from tests.e2e.advice import follow, suggested_commands
from tests.e2e.labs import raised
from tests.e2e.raised import BUSYBOX, Lab, eventually
from tests.interruptions import Scenario, interrupt_each_step, run

pytestmark = [pytest.mark.release, pytest.mark.timeout(1800)]
NUMBERS = count(1)
REPLICATED = {"driver": "replicated", "driver_opts": {"size": "64Mi"}}


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    with raised("cc", 1, 2, tmp_path_factory.mktemp("lab"), "--offline") as started:
        started.steer(
            "apply",
            "-f",
            "-",
            stdin=json.dumps(local.shared_class() | {"metadata": {"name": "other"}, "parameters": {}}),
        )
        yield started


class Project:
    def __init__(self, lab: Lab, directory: Path) -> None:
        self.lab, self.name, self.file = lab, f"shop-{next(NUMBERS)}", directory / "compose.yaml"
        self.arguments = ("compose", "-f", str(self.file), "-p", self.name)
        self.write({})
        self.compose("up", "--wait")
        self.compose("exec", "-T", "db", "sh", "-c", "echo saved >/data/rows")

    def write(self, volume: dict[str, object]) -> None:
        service = {"image": BUSYBOX, "command": "sleep 86400", "volumes": ["data:/data"], "stop_grace_period": "0s"}
        self.file.write_text(json.dumps({"services": {"db": service}, "volumes": {"data": volume}}))

    def compose(self, *arguments: str) -> str:
        return self.lab.steer(*self.arguments, *arguments)

    def stop(self) -> None:
        self.lab.steer("scale", "deployment/db", "--replicas", "0", "-n", self.name)
        self.wait_until_stopped()

    def wait_until_stopped(self) -> None:
        eventually(lambda: not self.lab.pods(self.name), "the pods are gone")

    def refusal(self) -> str:
        result = self.lab.run(*self.arguments, "up", "--wait")
        assert result.returncode == 1
        return result.stderr

    def rows(self) -> str:
        self.compose("up", "--wait")
        return self.compose("exec", "-T", "db", "cat", "/data/rows").strip()

    def volume(self) -> dict[str, str]:
        """The annotations of the claim's volume."""
        name = self.lab.client.get("persistentvolumeclaims", "data", self.name)["spec"]["volumeName"]
        return self.lab.client.get("persistentvolumes", name)["metadata"]["annotations"]

    def copies(self) -> list[str]:
        volumes = json.loads(self.lab.steer("volume", "list", "-o", "json"))["volumes"]
        return [volume["status"] for volume in volumes if volume["claim"] == f"{self.name}/data"]


def test_a_changed_driver_is_refused_until_the_printed_command_has_run(lab: Lab, tmp_path: Path) -> None:
    eventually(lambda: lab.run("get", "storageclass", failover.CLASS).returncode == 0, "the class")
    project = Project(lab, tmp_path)
    assert project.volume()[local.UNLIMITED] == "true"
    project.write({"driver": "rexray", "driver_opts": {"size": "1Gi"}})
    assert "the cluster's storage classes are" in project.refusal()

    for volume in (REPLICATED, {}):
        project.write(volume)
        (command,) = (each.split() for each in suggested_commands(project.refusal()) if each.startswith("volume move"))
        if volume:
            follow(lab, lab.run(*command).stderr, "volumes.usage: steer scale {} --replicas 0")
        else:
            project.compose("stop")
            follow(lab, lab.run(*command).stderr, "volumes.usage: steer delete pod {}")
        project.wait_until_stopped()
        lab.steer(*command)
        assert project.rows() == "saved"
        annotations = project.volume()
        assert (failover.REPLICATED in annotations, local.UNLIMITED in annotations) == (bool(volume), not volume)
        assert project.copies() == ["Bound"]


def test_an_interrupted_change_can_be_repeated(lab: Lab, tmp_path: Path) -> None:
    project, classes = Project(lab, tmp_path), count()

    def state() -> object:
        claim = lab.client.get("persistentvolumeclaims", "data", project.name)
        return claim["spec"]["storageClassName"] == wanted, project.rows(), project.copies()

    @contextmanager
    def changing() -> Iterator[Scenario]:
        nonlocal wanted
        wanted = ("other", "local")[next(classes) % 2]
        project.stop()
        command = ["volume", "move", f"{project.name}/data", "--class", wanted]
        yield Scenario(command, state, env={"STEERSMAN_CONFIG": str(lab.config)})

    wanted = ""
    interrupt_each_step(changing, sample=6)
    assert state() == (True, "saved", ["Bound"])


def test_the_copy_of_a_cancelled_change_is_not_used(lab: Lab, tmp_path: Path) -> None:
    project = Project(lab, tmp_path)
    old = lab.client.get("persistentvolumeclaims", "data", project.name)["spec"]["volumeName"]
    command = ["volume", "move", f"{project.name}/data", "--class", "other"]
    project.stop()
    run(command, {"STEERSMAN_CONFIG": str(lab.config)}, target="kill at Objects.Patch #2")
    assert sorted(project.copies()) == ["Available", "Bound"], "the new volume exists, and the claim has the old one"

    lab.steer("annotate", "pv", old, f"{local.MOVING_TO}-")
    assert project.rows() == "saved"
    project.compose("exec", "-T", "db", "sh", "-c", "echo newer >/data/rows")
    project.stop()
    lab.steer(*command)
    assert (project.rows(), project.copies()) == ("newer", ["Bound"])
