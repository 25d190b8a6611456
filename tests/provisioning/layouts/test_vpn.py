"""A VPS and two nodes behind different routers, connected by a VPN that is added after the cluster was created."""

from __future__ import annotations

import pytest

from tests.provisioning.layouts import recipes
from tests.provisioning.layouts.layout import Layout
from tests.provisioning.layouts.vpn import Vpn
from tests.provisioning.plays import COMMAND_S

pytestmark = [
    pytest.mark.release,
    pytest.mark.needs("wireguard"),
    pytest.mark.timeout(3600),
]
HOSTS = (1, 2)
PACKAGES = ("ufw",)
VPS = "203.0.113.10"


@pytest.fixture(scope="module")
def created(layout: Layout) -> None:
    vps, *nodes = layout.hosts
    layout.internet.connect_public(vps, VPS)
    layout.enable_ufw(vps)
    for number, node in enumerate(nodes, 1):
        home = layout.internet.lan_behind_nat("192.168.1.1", f"198.51.100.{number}")
        layout.internet.connect(node, home, "192.168.1.11")
    layout.on(vps, "steer cluster init --no-encrypt-pod-traffic")


@pytest.fixture(scope="module")
def vpn(layout: Layout, created: None) -> Vpn:
    vpn = Vpn(layout)
    for host in layout.hosts:
        vpn.start(host)
    places = {"the VPS": layout.hosts[:1], "each machine at home": layout.hosts[1:]}
    recipes.follow(layout, "Nodes behind different routers", places)
    layout.entrances = [VPS]
    layout.deploy(*layout.hosts)
    return vpn


@pytest.mark.usefixtures("created")
def test_a_join_from_home_without_encryption_names_nat_and_installs_nothing(layout: Layout) -> None:
    node = layout.hosts[1]
    done = layout.attempt(node, f"echo {layout.token()} | steer cluster join {VPS} --timeout 1m")
    assert done.returncode == 1
    assert "NAT" in done.stdout
    assert "steer cluster init --encrypt-pod-traffic" in done.stdout
    assert not layout.is_installed(node)


def test_the_cluster_works_over_the_vpn_and_publishes_only_the_public_address(layout: Layout, vpn: Vpn) -> None:
    layout.await_working(COMMAND_S)
    layout.await_no_alarm()
    assert [layout.node_address(host) for host in layout.hosts] == [vpn.address(host) for host in layout.hosts]
    assert layout.published_addresses("ingress") == {VPS}


def test_traffic_returns_after_the_device_is_recreated(layout: Layout, vpn: Vpn) -> None:
    for host in layout.hosts[:2]:
        vpn.stop(host)
        vpn.start(host)
    layout.await_working()


def test_an_exit_node_does_not_capture_the_cluster_ranges(layout: Layout, vpn: Vpn) -> None:
    node = layout.hosts[1]
    vpn.use_exit_node(node, enabled=True)
    layout.await_working()
    layout.await_no_alarm()
    vpn.use_exit_node(node, enabled=False)


def test_the_control_host_waits_for_a_vpn_that_is_late_at_boot(layout: Layout, vpn: Vpn) -> None:
    vps = layout.control
    layout.reboot(vps, VPS)
    layout.await_diagnosis(vps, "doctor", f"error .*{vpn.address(vps)}")
    vpn.start(vps)
    layout.await_working()
    assert layout.node_address(vps) == vpn.address(vps)
