"""Variables that come from files in a pod's emptyDirs (`fileKeyRef`)."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from steersman_node.pods.envfiles import MAX_BYTES
from steersman_node.pods.worker import PodWorker
from steersman_node.podspec.envfile import value_of
from tests.unit.node.conftest import Node, make_pod


@pytest.mark.parametrize(
    ("text", "value"),
    [
        ("A='1'", "1"),
        ("# A='0'\n\n \tA='1' # comment\n", "1"),
        ("A='1'\r\n", "1"),
        ("A='1'\nA='2'", "1"),
        ("A='1'\nnot checked", "1"),
        ("B='x\nA=0\n'\nA='1\n\n 2'", "1\n\n 2"),
        ("A='$B \\n = #'", "$B \\n = #"),
        ("A= '1'", ""),
        ("B='1'", ""),
    ],
)
def test_values_follow_the_kubelets_syntax(text: str, value: str) -> None:
    assert value_of(text, "A") == value


@pytest.mark.parametrize("line", ["A=secret", 'A="secret"', "A=", "A ='secret'", "secret", "A='secret", "A='a'secret"])
def test_a_syntax_error_names_its_line_but_not_its_text(line: str) -> None:
    with pytest.raises(ValueError, match="line 2") as error:
        value_of(f"B='1'\n{line}\n", "A")
    assert "secret" not in str(error.value)


async def start(node: Node, write: Callable[[Path], object], **reference: Any) -> PodWorker:
    """Run a pod whose init container does `write` with the env file's path."""
    source = {"fileKeyRef": {"volumeName": "config", "path": "app.env", "key": "KEY", **reference}}
    main = {"name": "main", "image": "busybox", "args": ["$(A)"], "env": [{"name": "A", "valueFrom": source}]}
    init = {"name": "init", "image": "busybox", "volumeMounts": [{"name": "config", "mountPath": "/config"}]}
    worker = await node.start(
        make_pod(containers=[main], initContainers=[init], volumes=[{"name": "config", "emptyDir": {}}])
    )
    write(node.host.volumes.path(worker.pod, worker.pod.spec.volumes[0]) / "app.env")
    await node.exit("init")
    await node.time.advance(0)
    return worker


async def variable(node: Node) -> str | None:
    return dict(node.runtime.specs[(await node.running()).id].env).get("A")


def waiting(worker: PodWorker) -> dict[str, str]:
    return dict(worker.status()["containerStatuses"][0]["state"]["waiting"])


async def test_a_container_gets_the_value_in_its_environment_and_arguments(node: Node) -> None:
    await start(node, lambda path: path.write_text("KEY='value'\n"))
    assert (await variable(node), node.runtime.specs[(await node.running()).id].argv) == ("value", ("value",))


@pytest.mark.parametrize("write", [lambda _: None, lambda path: path.write_text("OTHER='1'")], ids=["file", "key"])
async def test_an_optional_variable_is_left_out_if_something_is_missing(node: Node, write: Any) -> None:
    await start(node, write, optional=True)
    assert await variable(node) is None


@pytest.mark.parametrize(
    ("write", "problem"),
    [
        (lambda _: None, "cannot read file app.env of volume config: No such file"),
        (lambda path: path.write_text("OTHER='1'"), "couldn't find key KEY"),
        (lambda path: path.write_text("KEY=1"), "single quotes"),
        (lambda path: path.write_bytes(b"KEY='\xff'"), "not valid UTF-8"),
        (lambda path: path.write_text("#" * (MAX_BYTES + 1)), "larger than 1 MiB"),
        (lambda path: path.symlink_to(path.name), "symbolic links"),
        (os.mkfifo, "not a regular file"),
    ],
)
async def test_a_container_waits_for_a_value_that_cannot_be_read(node: Node, write: Any, problem: str) -> None:
    state = waiting(await start(node, write))
    assert state["reason"] == "CreateContainerConfigError"
    assert problem in state["message"]


@pytest.mark.parametrize("is_absolute", [True, False])
async def test_a_link_does_not_lead_out_of_the_volume(node: Node, tmp_path: Path, is_absolute: bool) -> None:
    outside = tmp_path / "outside.env"
    outside.write_text("KEY='of the host'")
    worker = await start(
        node, lambda path: path.symlink_to(outside if is_absolute else os.path.relpath(outside, path.parent))
    )
    assert "No such file" in waiting(worker)["message"]


async def test_a_link_within_the_volume_is_followed(node: Node) -> None:
    def write(path: Path) -> None:
        (path.parent / "v1").mkdir()
        (path.parent / "v1/real.env").write_text("KEY='value'")
        path.symlink_to("/v1/../v1/real.env")

    await start(node, write)
    assert await variable(node) == "value"
