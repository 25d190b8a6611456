"""A VPS gets a second server over the internet, and later a private network between the two."""

from __future__ import annotations

import re

import pytest

from steersman_lab import network
from tests.provisioning.layouts import recipes, wire
from tests.provisioning.layouts.layout import CLUSTER_PORTS, Layout
from tests.provisioning.plays import COMMAND_S

pytestmark = [pytest.mark.needs("wireguard"), pytest.mark.release, pytest.mark.timeout(3600)]
HOSTS = (1, 1)
PACKAGES = ("ufw",)
PUBLIC = ("203.0.113.10", "203.0.113.11")
PRIVATE = ("10.0.0.10", "10.0.0.11")
ROUTED = """
ip address flush dev eth1
ip address add {address}/32 dev eth1
ip route add 10.0.0.1 dev eth1
ip route add 10.0.0.0/8 via 10.0.0.1
"""


@pytest.fixture(scope="module")
def vps(layout: Layout) -> str:
    """What the recipe prints."""
    for host, address in zip(layout.hosts, PUBLIC, strict=True):
        layout.internet.connect_public(host, address)
        layout.enable_ufw(host)
    output = recipes.follow(layout, "A VPS", {"the VPS": [layout.control]})
    layout.entrances = [PUBLIC[0]]
    layout.deploy(layout.control)
    layout.await_working(COMMAND_S)
    return output


@pytest.fixture(scope="module")
def joined(layout: Layout, vps: str) -> None:
    """The cluster does not encrypt, like an upgraded one. So the join is refused, until the owner accepts clear text."""
    layout.steer("cluster init --unset encrypt-pod-traffic")
    join = f"echo {layout.token()} | steer cluster join {PUBLIC[0]}"
    refusal = layout.attempt(layout.hosts[1], join)
    assert refusal.returncode == 1
    assert not layout.is_installed(layout.hosts[1])
    layout.on(layout.control, re.findall(r"To accept clear text, run `(.*?)`", refusal.stdout)[0])
    layout.on(layout.hosts[1], join)
    layout.entrances = list(PUBLIC)
    layout.deploy(layout.hosts[1])


@pytest.fixture(scope="module")
def moved(layout: Layout, joined: None) -> None:
    """The private network is routed, as at Hetzner, and its route covers the cluster's ranges."""
    lan = layout.internet.lan()
    gateway = layout.internet.new_device()
    layout.internet.connect_device(gateway, lan, "10.0.0.1")
    network.shell(
        gateway,
        "sysctl -q net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 net.ipv4.conf.eth0.send_redirects=0",
    )
    for host, address in zip(layout.hosts, PRIVATE, strict=True):
        layout.internet.connect(host, lan, address, "eth1")
        layout.internet.set_mtu(host, 1450, "eth1")
        layout.on(host, ROUTED.format(address=address))
    places = {"the first server": layout.hosts[:1], "the second server": layout.hosts[1:]}
    recipes.follow(layout, "Add the private network later", places)


def test_the_workstation_reaches_a_vps_with_an_on_link_gateway(layout: Layout, vps: str) -> None:
    assert re.search(rf"^{layout.control.name} +Ready", vps, re.MULTILINE)


@pytest.mark.usefixtures("joined")
def test_a_join_over_the_internet_works_once_the_owner_accepts_clear_text(layout: Layout) -> None:
    layout.await_working(COMMAND_S)
    assert wire.is_readable(layout, *layout.hosts)
    assert "not encrypted" not in layout.attempt(layout.control, "steer doctor --only cluster").stdout


@pytest.mark.usefixtures("joined")
def test_running_pods_follow_different_mtus_on_a_routed_network(layout: Layout) -> None:
    for host, mtu in zip(layout.hosts, (1450, 1400), strict=True):
        layout.internet.set_mtu(host, mtu)
    layout.await_working()
    layout.await_no_alarm()


@pytest.mark.usefixtures("moved")
def test_the_cluster_stays_on_a_private_network_that_is_added_later(layout: Layout) -> None:
    with layout.internet.dropping("ip saddr 203.0.113.0/24 ip daddr 203.0.113.0/24"):
        layout.await_working()
        layout.on(layout.control, "systemctl restart steersman-control steersman-node")
        layout.on(layout.hosts[1], "systemctl restart steersman-node")
        layout.await_working()
        layout.await_no_alarm()
        assert tuple(layout.node_address(host) for host in layout.hosts) == PRIVATE


@pytest.mark.usefixtures("moved")
def test_the_firewall_rules_move_to_the_private_network(layout: Layout) -> None:
    for address in PUBLIC:
        assert layout.open_ports(address, 22, *CLUSTER_PORTS) == [22]
