"""A real Docker Engine on a bare host, as Debian installs it: with its own units, and on the host's containerd.

`scripts/setup --dev` unpacks the programs. The engine starts again when the host boots.
"""

from __future__ import annotations

import shutil

from steersman_lab.topology import Host
from tests.e2e.compose.comparison import DOCKER_COMPOSE
from tests.e2e.dockerengine import BUILDX
from tests.provisioning.plays import ROOT, Site

PACKAGES = ("docker.io", "docker-cli", "tini")
# Docker's storage driver cannot use the host's overlay root, so /var/lib/docker is a mount, as a data disk would be.
INSTALL = """
set -e
cp --archive /opt/docker/usr /
mkdir /opt/docker/data /var/lib/docker
echo /opt/docker/data /var/lib/docker none bind >>/etc/fstab
groupadd --force --system docker
systemctl daemon-reload
mount /var/lib/docker
systemctl enable --quiet --now docker
"""
SLEEP = "trap exit TERM QUIT; sleep 3600 & wait"
UP = "up --wait --wait-timeout 120"
# With another machine ID, the cluster does not take this host for one of its nodes.
ELSEWHERE = """unshare --mount sh -c 'echo 0123456789abcdef0123456789abcdef >/tmp/id
mount --bind /tmp/id /etc/machine-id; exec "$@"' sh steer"""


def install_docker(site: Site, host: Host) -> None:
    """Start the engine, and give the host the commands `docker` and `docker compose`."""
    assert BUILDX.exists(), "Docker Engine is not unpacked: run `scripts/setup --dev`"
    root = site.topology.host_directory(host) / "opt/docker"
    for package in PACKAGES:
        shutil.copytree(ROOT / ".tools" / package / "usr", root / "usr", symlinks=True, dirs_exist_ok=True)
    plugins = root / "usr/libexec/docker/cli-plugins"
    plugins.mkdir(parents=True)
    shutil.copy(DOCKER_COMPOSE, plugins)
    site.on(host, INSTALL)
