"""A project's images and variables stay its own, and stay with the release that had them."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman.clock import SystemEntropy
from tests.e2e.advice import follow
from tests.e2e.raised import BUSYBOX, Lab, eventually

pytestmark = pytest.mark.release
IDLE = "trap exit TERM; sleep 3600 & wait"


class App:
    """One service, whose image has its version in /version."""

    def __init__(self, lab: Lab, directory: Path) -> None:
        self.lab = lab
        self.name = f"own-{SystemEntropy().token(6)}"
        self.directory = directory
        self.compose = ("compose", "-f", str(directory / "compose.yaml"), "-p", self.name)

    def write(self, version: str, script: str = IDLE, **environment: str) -> None:
        (self.directory / "version").write_text(version)
        (self.directory / "Dockerfile").write_text(f"FROM {BUSYBOX}\nCOPY version /version\n")
        web = {"build": ".", "restart": "always", "command": ["sh", "-c", script], "environment": environment}
        (self.directory / "compose.yaml").write_text(json.dumps({"services": {"web": web}}).replace("$", "$$"))

    def __call__(self, *arguments: str) -> str:
        return self.lab.steer(*self.compose, *arguments).strip()

    def release(self, version: str, **environment: str) -> None:
        self.write(version, **environment)
        self("up", "--build", "--wait")

    def version(self, command: str = "exec") -> str:
        return self(command, "-T", "web", "cat", "/version")

    def undo(self) -> None:
        self.lab.steer("rollout", "undo", "deployment/web", "-n", self.name)
        self.lab.steer("rollout", "status", "deployment/web", "-n", self.name)


@pytest.fixture
def app(lab: Lab, tmp_path: Path) -> Iterator[App]:
    app = App(lab, tmp_path)
    yield app
    lab.run("delete", "namespace", app.name, "--no-wait")


def test_a_build_waits_in_the_namespace_until_the_next_up(app: App) -> None:
    """docker/compose#9856: `up` kept the old image after a removal and a build."""
    app.release("one")
    app.write("two")
    app("build")
    app("restart")
    assert (app.version(), app.version("run")) == ("one", "one")
    app("down")
    app("up", "--wait", "--no-build")
    assert app.version() == "two"
    images = json.loads(app.lab.steer("image", "list", "-o", "json"))["images"]
    assert {image["namespace"] for image in images if app.name in image["name"]} == {app.name}
    follow(app.lab, app.lab.run(*app.compose, "down").stderr, "releases._removal: steer delete namespace {}")
    assert app.name not in app.lab.steer("image", "list")


def test_an_undo_restores_the_variables_also_for_run(app: App) -> None:
    """remind101/empire#309: a rollback kept newer variables. ddev/ddev#3355: a value lost the text after its $."""
    key = "p3s6v9y$B?E$$(HOME)$(HOME)$"
    app.release("one", KEY=key)
    app.release("two", KEY="new", ADDED="new")
    app.undo()
    eventually(lambda: app.version() == "one", "the earlier release answers")
    assert app("exec", "-T", "web", "sh", "-c", 'echo "$KEY$ADDED"') == key
    assert app.version("run") == "one"


def test_an_undo_without_its_image_leaves_the_service_running(app: App) -> None:
    app.release("one")
    (first,) = {
        image["digest"]
        for image in json.loads(app.lab.steer("image", "list", "-n", app.name, "-o", "json"))["images"]
        if image["namespace"]
    }
    app.release("two")
    app.lab.steer("image", "remove", f"{app.name}-web@{first}", "-n", app.name)
    refused = app.lab.run("rollout", "undo", "deployment/web", "-n", app.name)
    assert (refused.returncode, "no longer has the image of revision 1" in refused.stderr) == (1, True)
    assert app.version() == "two"


def test_why_finds_a_wrong_host_in_a_variable_that_a_viewer_cannot_read(app: App, tmp_path: Path) -> None:
    app.write("one", 'nc "${DATABASE#*@}" 5432; exit 1', DATABASE="shop:hunter2@nowhere")
    app.lab.run(*app.compose, "up", "--detach")
    app("run", "--no-deps", "-T", "-e", "TOKEN=hunter2", "web", "true")
    why = ("why", "deployment/web", "-n", app.name, "-o", "json")
    eventually(lambda: "env[DATABASE]" in app.lab.run(*why).stdout, "the owner is told the variable")
    assert "hunter2" not in app.lab.run(*why).stdout

    kubeconfig = tmp_path / "viewer.kubeconfig"
    app.lab.steer("user", "add", app.name, "-n", app.name, "--role", "view", "--file", str(kubeconfig))
    viewer = Lab(app.lab.topology, kubeconfig)
    eventually(lambda: "nowhere" in viewer.run(*why).stdout, "the viewer is shown the log")
    objects = viewer.steer("get", "all,configmaps,controllerrevisions,events", "-o", "json")
    assert "TOKEN" in objects
    assert "hunter2" not in objects + viewer.run(*why).stdout
