"""The owner of two public servers with the previous release follows the upgrade's check. The tests run in order.

The cluster has monitoring, a user of one namespace and a Compose project. Prometheus and Grafana are stand-ins.
"""

from __future__ import annotations

import re
import shlex
import subprocess

import pytest

from steersman.version import VERSION
from steersman_common.cluster.versions import PREVIOUS_RELEASE
from steersman_monitoring.images import GRAFANA_IMAGE, PROMETHEUS_IMAGE
from tests.e2e.compose.comparison import write_archive
from tests.e2e.monitored.programs import stand_in
from tests.provisioning.commands import give
from tests.provisioning.layouts.exposure import await_page, with_login
from tests.provisioning.layouts.layout import SSH_OPTIONS, Layout
from tests.provisioning.plays import RELEASE, build_release
from tests.provisioning.upgrades.archives import ARCHIVE, released

pytestmark = [
    pytest.mark.xdist_group("releases"),
    pytest.mark.release,
    pytest.mark.needs("history"),
    pytest.mark.timeout(1800),
]
HOSTS = (1, 1)
PUBLIC = ("203.0.113.10", "203.0.113.11")
PROJECT = 'services: {shop: {image: "registry.example/page:v1", ports: ["8080:3000"]}}'
# Serves 0.9.0: the owner's choice among the printed commands. Not every kernel has WireGuard.
CHOICES = (r"To confine them: (.*)", r"To accept clear text instead, run `(.*?)`", r"close it with `(.*?)`")


@pytest.fixture(scope="module")
def installed(layout: Layout, tmp_path_factory: pytest.TempPathFactory) -> None:
    site, control = layout.site, layout.control
    build_release()
    site.unpack("previous", archive=released(PREVIOUS_RELEASE) / ARCHIVE)
    for host, address in zip(layout.hosts, PUBLIC, strict=True):
        layout.internet.connect_public(host, address)
    layout.on(control, "/opt/previous/bin/steer cluster init")
    layout.on(layout.hosts[1], f"echo {layout.token()} | /opt/previous/bin/steer cluster join {PUBLIC[0]}")
    images = tmp_path_factory.mktemp("images") / "images.tar"
    shop = stand_in(3000, "/index.html", answer="shop")
    write_archive(
        images, {GRAFANA_IMAGE: with_login(3000), PROMETHEUS_IMAGE: with_login(9090), "registry.example/page:v1": shop}
    )
    layout.steer(f"image load {give(site, control, 'images.tar', images.read_bytes())}")
    layout.steer("monitoring install")
    layout.steer(f"compose -p shop -f {give(site, control, 'compose.yaml', PROJECT.encode())} up --wait")
    layout.steer("create namespace team")
    layout.steer("user add alice --namespace team --role edit --file alice.kubeconfig")
    home = site.topology.host_directory(control) / "home"
    (site.home / ".steersman").mkdir(exist_ok=True)
    config = (home / ".steersman/config.yaml").read_text()
    (site.home / ".steersman/config.yaml").write_text(config.replace("/root/", f"{home}/"))


def upgrade(layout: Layout, argument: str) -> subprocess.CompletedProcess[str]:
    """Run this checkout's steer on the owner's workstation."""
    ssh = f"ssh {SSH_OPTIONS} -i {layout.site.lab.key} root@{{address}}"
    return layout.attempt(None, f"steer cluster upgrade {argument} --ssh {shlex.quote(ssh)}")


def versions(layout: Layout) -> set[str]:
    return {layout.on(host, "head -n 1 /opt/steersman/current/VERSION").strip() for host in layout.hosts}


@pytest.mark.usefixtures("installed")
def test_one_run_prints_all_that_the_upgrade_needs(layout: Layout) -> None:
    first = upgrade(layout, "--dry-run")
    assert first.returncode == 1

    for choice in CHOICES:
        (command,) = re.findall(choice, first.stdout)
        layout.on(None, command)

    assert upgrade(layout, "--dry-run").returncode == 0


@pytest.mark.usefixtures("installed")
@pytest.mark.parametrize(
    ("argument", "version"), [(str(RELEASE), VERSION), ("--rollback", PREVIOUS_RELEASE)], ids=["upgrade", "rollback"]
)
def test_the_project_keeps_its_container(layout: Layout, argument: str, version: str) -> None:
    containers = "get pods -A -o jsonpath={..containerID}"
    before = layout.steer(containers)
    assert len(before.split()) >= 3  # the shop, Prometheus and Grafana

    assert upgrade(layout, argument).returncode == 0

    assert versions(layout) == {version}
    for address in PUBLIC:  # Serves 0.9.0: its published ports answer on every node
        await_page(layout, f"http://{address}:8080/", "shop")
    assert layout.steer(containers) == before
