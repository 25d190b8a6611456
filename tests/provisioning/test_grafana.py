"""The role `monitoring` installs Grafana from a package repository, here a stand-in."""

from __future__ import annotations

import base64
import os
import subprocess
from pathlib import Path

import pytest

from tests.e2e.raised import eventually
from tests.provisioning.plays import PLAY_S, Site

pytestmark = [pytest.mark.suite("ansible"), pytest.mark.timeout(3 * PLAY_S)]
HOSTS = (1, 1)
REPOSITORY = "http://127.0.0.1:8099"
KEY = "/etc/apt/keyrings/steersman-grafana.asc"
FROM_GRAFANA = "--start-at-task=Check whether a Grafana package is available"  # skips the cluster, which is installed
# The server answers /api/health with the password that it was given, and creates its database as Grafana does.
PACKAGE = {
    "DEBIAN/control": "Package: grafana\nVersion: 1\nArchitecture: all\nMaintainer: tests\nDescription: stand-in\n",
    "DEBIAN/postinst": "#!/bin/sh\ngroupadd --system --force grafana\n",
    "usr/sbin/grafana-server": (
        "#!/bin/sh\nmkdir -p /var/lib/grafana/api && cd /var/lib/grafana && touch grafana.db\n"
        "echo $GF_SECURITY_ADMIN_PASSWORD >api/health\n"
        "mkdir -p api/datasources/uid/prometheus\n"
        '[ "$GF_PLUGINS_PREINSTALL_AUTO_UPDATE" != false ] || touch api/datasources/uid/prometheus/health\n'
        "exec python3 -m http.server 3000\n"
    ),
    "usr/lib/systemd/system/grafana-server.service": (
        "[Service]\nExecStart=/usr/sbin/grafana-server\n[Install]\nWantedBy=multi-user.target\n"
    ),
}
BUILD = """
mkdir -p served/dists/stable/main/binary-all && dpkg-deb -Zgzip --build package served/grafana.deb && cd served
{ cat ../package/DEBIAN/control; echo Filename: grafana.deb; echo Size: $(stat -c %s grafana.deb)
  echo SHA256: $(sha256sum <grafana.deb | cut -c-64); } >dists/stable/main/binary-all/Packages
gpg --batch --passphrase '' --quick-generate-key tests ed25519 && gpg --export --armor >gpg-full.key
cd dists/stable && list=main/binary-all/Packages
printf 'Suite: stable\\nDate: %s\\nComponents: main\\nArchitectures: all\\nSHA256:\\n %s %s %s\\n' \\
  "$(date -Ru)" $(sha256sum <$list | cut -c-64) $(stat -c %s $list) $list | gpg --clearsign >InRelease
gpgconf --kill gpg-agent && cd ../.. && tar czf ../served.tar.gz .
"""


def repository(directory: Path) -> bytes:
    for name, text in PACKAGE.items():
        (file := directory / "package" / name).parent.mkdir(parents=True, exist_ok=True)
        file.write_text(text)
        file.chmod(0o755 if text.startswith("#!") else 0o644)
    (directory / "keys").mkdir(0o700)
    environment = {**os.environ, "GNUPGHOME": str(directory / "keys")}
    subprocess.run(["bash", "-ec", BUILD], cwd=directory, env=environment, check=True, capture_output=True)
    return (directory / "served.tar.gz").read_bytes()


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
