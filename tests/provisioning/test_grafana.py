"""The role `monitoring` installs Grafana from a package repository, here a stand-in."""

from __future__ import annotations

import base64
from pathlib import Path

import pytest

from tests.e2e.raised import eventually
from tests.provisioning.ansibles import each_ansible
from tests.provisioning.grafana_package import repository
from tests.provisioning.plays import PLAY_S, Site

pytestmark = [pytest.mark.release, pytest.mark.timeout(3 * PLAY_S), each_ansible]
HOSTS = (1, 1)
REPOSITORY = "http://127.0.0.1:8099"
KEY = "/etc/apt/keyrings/steersman-grafana.asc"
FROM_GRAFANA = "--start-at-task=Check whether a Grafana package is available"  # skips the cluster, which is installed


def test_grafana_is_missing_without_its_repository_and_installed_with_it(site: Site, tmp_path: Path) -> None:
    host = site.topology.controls[0]
    site.preload_release()
    without = site.play("site.yml", monitoring_grafana_repository=REPOSITORY)
    assert without.code != 0
    assert "but Grafana is missing" in without.one_line
    assert f"{REPOSITORY} could not be used" in without.one_line
    assert "grafana" not in site.on(host, "ls /etc/apt/sources.list.d")
    site.await_scraped()
    site.on(host, "echo 127.0.0.1 localhost >/etc/hosts; systemctl restart prometheus")  # as at a boot with cloud-init
    assert host.address in site.on(host, "getent hosts kubernetes")
    site.await_scraped()

    archive = base64.b64encode(repository(tmp_path)).decode()
    site.on(host, f"mkdir -p /srv/apt && echo {archive} | base64 -d | tar xz -C /srv/apt")
    site.on(host, "systemd-run python3 -m http.server -b 127.0.0.1 -d /srv/apt 8099")
    eventually(lambda: site.on(host, f"curl -s {REPOSITORY}/gpg-full.key || true"), "the repository answers")
    installed = site.must_play("site.yml", FROM_GRAFANA, monitoring_grafana_repository=REPOSITORY)
    password_file = site.secrets / "monitoring" / "grafana-password"
    assert f"Grafana: http://{host.address}:3000" in installed.one_line
    assert password_file.read_text().strip() not in installed.output
    assert site.on(host, "curl -s 127.0.0.1:3000/api/health") == password_file.read_text()
    assert "cluster.json" in site.on(host, "ls /etc/grafana/dashboards/steersman")

    assert set(site.must_play("site.yml", monitoring_grafana_repository=REPOSITORY).changed.values()) == {0}

    site.on(host, f"echo expired >{KEY}")
    site.must_play("site.yml", FROM_GRAFANA, monitoring_grafana_repository=REPOSITORY)
    assert site.on(host, f"cat {KEY}") == site.on(host, "cat /srv/apt/gpg-full.key")
    assert "status=0" in site.on(host, "systemctl show chrony -p ExecStartPost")  # lets it step the clock

    site.on(host, "rm -r /var/lib/grafana/api/datasources")
    broken = site.play("site.yml", FROM_GRAFANA, monitoring_grafana_repository=REPOSITORY)
    assert broken.code != 0
    assert "Grafana cannot query Prometheus" in broken.one_line
