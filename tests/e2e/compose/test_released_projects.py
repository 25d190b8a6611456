"""A project that version 0.8.0 started, through an upgrade of its stopped lab, its takeover and refused releases."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.e2e.compose.shop import Shop, page
from tests.e2e.raised import eventually
from tests.e2e.releasedlab import released_lab

pytestmark = [pytest.mark.release, pytest.mark.needs("history"), pytest.mark.timeout(1200)]


def test_only_accepted_releases_run_after_an_upgrade(tmp_path: Path) -> None:
    with released_lab("0.8.0", 1, tmp_path) as lab:
        shop = Shop(lab, tmp_path, "shop")

        def running() -> str:
            read = ("exec", "-n", shop.name, "deployment/web", "--", "wget", "-qO-", "http://127.0.0.1:8000/")
            return eventually(lambda: lab.steer(*read).strip(), "the container answers")

        shop.file.write_text(shop.file.read_text().replace("  migrate:\n", "  migrate:\n    build: .\n"))
        shop.write(1)
        shop.run("up", "--wait")
        lab.upgrade()
        assert running() == page(1)

        before = shop.pod()["metadata"]["uid"]
        assert "replaces each container once" in shop.release(2, "migration")
        assert shop.pod()["metadata"]["uid"] == before
        shop.restart_container()
        assert running() == page(1)
        shop.write(1)
        assert "steer compose up --publish" in shop.run("up", "--wait")
        assert shop.pod()["metadata"]["uid"] != before
        assert not lab.client.list("ingresses", shop.name).items
        shop.write(2, "migration")
        shop.run("up", "--build", "--wait", "migrate", code=1)  # web is not selected, but names the same tag
        shop.restart_container()
        assert running() == page(1)
        shop.release(3, "crash")
        assert running() == page(1)
        shop.write(4)
        shop.run("up", "--build", "--wait", "--publish")
        shop.release(5, "migration")
        assert shop.served() == page(4)
        assert shop.request(port=80)[0] == 308
        shop.run("rollback", "0")
        assert running() == page(1)
        shop.run("down", "--volumes")
        assert not lab.client.list("configmaps", shop.name, labels="compose.steersman.io/project").items
