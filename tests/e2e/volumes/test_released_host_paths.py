"""A lab of 0.9.0, whose nodes shared all paths with the machine, through an upgrade, restarts and a rollback."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from steersman.document import Document
from steersman_lab.drill.applications import deployment
from tests.e2e import labs
from tests.e2e.raised import BUSYBOX, pod
from tests.e2e.volumes.hostpaths import files, hand_made, host_path, mounting, run
from tests.support.releases import RELEASES, released_steer

pytestmark = [
    pytest.mark.xdist_group("releases"),
    pytest.mark.release,
    pytest.mark.needs("history"),
    pytest.mark.timeout(1200),
]


def without_replicas(path: Path) -> Document:
    return deployment(path.name, 0, **pod(path.name, **mounting(host_path(path)))["spec"])


def test_only_the_paths_that_a_lab_already_writes_stay_on_the_machine(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    old = released_steer(RELEASES["0.9.0"])
    home = tmp_path / "home"
    kept = ("pod", "scaled", "cron", "volume")
    for directory in (*kept, "read", "bind", "new", "rollback"):
        (home / directory).mkdir(parents=True)
    monkeypatch.setattr("tests.e2e.raised.STEER", old)
    with labs.raised("hp", 1, 1, tmp_path, "--offline") as lab:
        monkeypatch.undo()
        name = ("--name", lab.topology.name)

        def old_steer(*arguments: str) -> None:
            subprocess.run([old, *arguments], env=lab.environment, cwd=tmp_path, check=True)

        def append(text: str, *directories: str, node: str = "node-1") -> None:
            for directory in directories:
                run(lab, "default", host_path(home / directory), f"echo {text} >>/data/log", node=node)

        def on_machine() -> dict[str, list[str]]:
            return {path.removesuffix("/log"): text.split() for path, text in files(home).items() if text}

        job = {"template": {"spec": pod("job", restartPolicy="Never", **mounting(host_path(home / "cron")))["spec"]}}
        cron = {"schedule": "0 0 1 1 *", "suspend": True, "jobTemplate": {"spec": job}}
        lab.apply(
            pod("writer", "echo start >>/data/starts; sleep 3600", **mounting(host_path(home / "pod"))),
            pod("reader", **mounting(host_path(home / "read"), readOnly=True)),
            pod("debugger", **mounting(host_path("/"))),
            without_replicas(home / "scaled"),
            {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "cron"}, "spec": cron},
        )
        hand_made(lab, "default", "volume", {"local": {"path": str(home / "volume")}})
        service = f'image: "{BUSYBOX}", command: [sleep, "3600"], volumes: ["./home/bind:/data"]'
        (tmp_path / "compose.yaml").write_text(f"services: {{app: {{{service}}}}}")
        old_steer("compose", "-p", "shop", "up", "--wait")
        lab.wait_ready("default", "writer")
        old_steer("lab", "stop", *name)

        lab.command("start")
        lab.wait_ready("default", "writer")
        lab.client.delete("deployments", "scaled", "default")
        lab.command("stop")
        lab.command("start")
        append("one", *kept, "read", "bind", "new")
        lab.wait_count("shop", "", 1)
        lab.steer("exec", "-n", "shop", "deployment/app", "--", "sh", "-c", "echo compose >>/data/log")
        lab.command("add-host", "--node")
        append("two", "scaled", "new", node="node-2")
        assert on_machine() == {
            "pod/starts": ["start"] * 3,
            "pod": ["one"],
            "scaled": ["one", "two"],
            "cron": ["one"],
            "volume": ["one"],
            "bind": ["compose"],
        }

        lab.command("stop")
        old_steer("lab", "start", *name)
        lab.apply(without_replicas(home / "rollback"))
        append("old", "rollback")
        old_steer("lab", "stop", *name)
        lab.command("start")
        append("three", "rollback", "scaled")
        assert on_machine()["rollback"] == ["old", "three"]
        assert on_machine()["scaled"] == ["one", "two", "three"]
        assert run(lab, "default", host_path(home / "new"), "cat /data/log") == ["one"]
