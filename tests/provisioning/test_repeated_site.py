"""site.yml on a cluster of several members that it has installed: without a change, and at each step of a CA rotation."""

from __future__ import annotations

import json

import pytest

from tests.provisioning.commands import NODE_PORT, serve_guestbook
from tests.provisioning.plays import ROOT, Site

pytestmark = [pytest.mark.release, pytest.mark.timeout(3600)]
HOSTS = (3, 2)


@pytest.fixture(scope="module", autouse=True)
def served(site: Site) -> None:
    site.preload_release()
    site.must_play("site.yml")
    serve_guestbook(site)


def test_a_second_run_changes_nothing(site: Site) -> None:
    again = site.must_play("site.yml")
    assert set(again.changed.values()) == {0}, again.output


def test_the_ca_is_rotated_while_the_application_is_served(site: Site) -> None:
    tool, pki = str(ROOT / ".venv" / "bin" / "steer-control"), str(site.secrets / "pki")
    old, before = site.steer("cluster", "ca", "-o", "json"), site.containers()
    with site.load(NODE_PORT) as load:
        for step in ("start", "switch", "finish"):
            assert site.run(tool, "pki", "rotate-ca", step, "--dir", pki, "--force").returncode == 0
            if step == "switch":
                prometheus = str(site.secrets / "monitoring" / "prometheus.crt")
                assert site.run(tool, "pki", "renew", prometheus, "--ca-dir", pki).returncode == 0
            site.must_play("site.yml")
            site.steer("cluster", "ca", "--wait", "2m")
    (authority,) = json.loads(site.steer("cluster", "ca", "-o", "json"))["authorities"]
    assert authority["hash"] not in old
    site.await_scraped()
    assert load.refused == []
    assert site.containers() == before
