"""A project that version 0.8.0 started, through an upgrade, refused releases and a rollback of the cluster."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.e2e import labs
from tests.e2e.compose.shop import Shop, page
from tests.e2e.raised import eventually
from tests.support.releases import RELEASES, released_steer

pytestmark = [pytest.mark.suite("compose"), pytest.mark.needs("history"), pytest.mark.timeout(1200)]


def test_only_accepted_releases_run_after_an_upgrade_and_a_rollback(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    old = released_steer(RELEASES["0.8.0"])
    monkeypatch.setattr("tests.e2e.raised.STEER", old)
    with labs.raised("cu", 1, 1, tmp_path, "--offline") as lab:
        monkeypatch.undo()
        shop, name = Shop(lab, tmp_path, "shop"), ("--name", lab.topology.name)

        def old_steer(*arguments: str) -> None:
            subprocess.run([old, *arguments], env=lab.environment, cwd=tmp_path, check=True)

        def running() -> str:
            read = ("exec", "-n", shop.name, "deployment/web", "--", "wget", "-qO-", "http://127.0.0.1:8000/")
            return eventually(lambda: lab.steer(*read).strip(), "the container answers")

        shop.file.write_text(shop.file.read_text().replace("  migrate:\n", "  migrate:\n    build: .\n"))
        shop.write(1)
        old_steer(*shop.command, "up", "--wait")
        old_steer("lab", "stop", *name)
        lab.command("start")
        assert running() == page(1)

        before = shop.pod()["metadata"]["uid"]
        assert "steer compose up --publish" in shop.run("up", "--wait")
        assert shop.pod()["metadata"]["uid"] == before
        assert not lab.client.list("ingresses", shop.name).items
        shop.release(2, "migration")
        shop.restart_container()
        assert running() == page(1)
        shop.run("up", "--build", "--wait", "migrate", code=1)  # web is not selected, but names the same tag
        shop.restart_container()
        assert running() == page(1)
        shop.release(3, "crash")
        assert running() == page(1)
        shop.write(4)
        shop.run("up", "--build", "--wait", "--publish")
        shop.release(5, "migration")

        lab.command("stop")
        old_steer("lab", "start", *name)
        lab.steer("delete", "pod", "-n", shop.name, shop.pod()["metadata"]["name"])
        assert shop.served() == page(4)
        assert shop.request(port=80)[0] == 308
        shop.release(6, "crash")  # today's steer, with the members of 0.8.0
        assert shop.served() == page(4)

        shop.write(7)
        old_steer(*shop.command, "up", "--build", "--wait")
        assert running() == page(7)
        eventually(lambda: shop.request()[0] == 503, "the host has no backend, as the rollback check warns")
        shop.run("down", "--volumes")
        assert not lab.client.list("configmaps", shop.name, labels="compose.steersman.io/project").items
