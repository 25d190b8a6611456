"""site.yml creates a cluster exactly once."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.e2e.raised import eventually
from tests.provisioning.plays import Site

pytestmark = [pytest.mark.release, pytest.mark.timeout(3600)]
HOSTS = (3, 1)
LOG = "ls /var/lib/steersman/control/raft 2>/dev/null || true"


def test_an_interrupted_creation_continues_and_a_lost_cluster_is_not_created_again(site: Site, tmp_path: Path) -> None:
    del site.inventory["all"]["children"]["monitoring"]
    first, *others = controls = site.topology.controls
    obstacle = "/etc/systemd/system/steersman-control.service"
    for host in others:
        site.on(host, f"mkdir {obstacle}")
    assert site.play("site.yml").code != 0
    eventually(lambda: site.on(first, LOG), "the first member has started")
    for host in others:
        site.on(host, f"rmdir {obstacle}")
    site.must_play("site.yml")
    site.steer("create", "configmap", "precious")
    site.must_play("backup.yml", backup=str(tmp_path / "backup"))

    for host in controls:  # now only the node remembers the cluster
        site.on(
            host, f"systemctl disable --now steersman-control; rm -r {obstacle} /etc/steersman /var/lib/steersman/*"
        )
    for limit in (("--limit", "control"), ()):
        assert "will not create a second, empty cluster" in site.play("site.yml", *limit).one_line
    assert [site.on(host, LOG) for host in controls] == ["", "", ""]
    site.must_play("restore.yml", backup=str(tmp_path / "backup"))
    site.must_play("site.yml")
    assert site.steer("get", "configmap", "precious")
