"""Two nodes at home, behind one router, and a VPS. It needs a kernel with WireGuard, so it runs in a guest."""

from __future__ import annotations

import pytest

from tests.e2e.raised import eventually
from tests.provisioning.layouts import recipes
from tests.provisioning.layouts.internet import Lan
from tests.provisioning.layouts.layout import REMEDY_S, Layout
from tests.provisioning.plays import COMMAND_S

pytestmark = [pytest.mark.unbounded, pytest.mark.needs("guest"), pytest.mark.timeout(7200)]
HOSTS = (1, 2)
PACKAGES = ("ufw",)
VPS = "203.0.113.10"


@pytest.fixture(scope="module")
def home(layout: Layout) -> Lan:
    vps, first, second = layout.hosts
    layout.internet.connect_public(vps, VPS)
    layout.enable_ufw(vps)
    lan = layout.internet.lan_behind_nat("192.168.1.1", "198.51.100.1")
    layout.internet.connect(first, lan, "192.168.1.11")
    layout.internet.connect(second, lan, "192.168.1.12")
    recipes.follow(layout, "A home node with a VPS", {"the VPS": [vps], "each machine at home": [first, second]})
    layout.entrances = [VPS]
    layout.deploy(*layout.hosts)
    return lan


@pytest.mark.usefixtures("home")
def test_all_three_pairs_work(layout: Layout) -> None:
    layout.await_working(COMMAND_S)
    layout.await_no_alarm()
    eventually(lambda: layout.steer("top pods").count("Mi") == len(layout.nodes), "all nodes report metrics", every=5)


@pytest.mark.usefixtures("home")
def test_traffic_continues_after_the_agents_restart(layout: Layout) -> None:
    for host in layout.hosts:
        layout.on(host, "systemctl restart steersman-node")
    layout.await_working()


def test_traffic_returns_after_the_router_gets_a_new_address(layout: Layout, home: Lan) -> None:
    layout.internet.renumber_router(home, "198.51.100.2")
    layout.await_working()
    layout.await_no_alarm()


@pytest.mark.usefixtures("home")
def test_nodes_behind_different_routers_are_named_and_a_port_forward_helps(layout: Layout) -> None:
    """Both homes use the same subnet, as most do. test_vpn.py has the other remedy."""
    vps, first, second = layout.hosts
    other_home = layout.internet.lan_behind_nat("192.168.1.1", "198.51.100.3")
    layout.internet.randomize_ports(other_home)
    layout.internet.connect(second, other_home, "192.168.1.12")
    layout.await_diagnosis(vps, f"why node/{second.name}", "different NATs", "VPN", first.name)
    layout.await_diagnosis(vps, "doctor --only cluster", "different NATs", "VPN")
    assert layout.broken_pod_paths() == [f"{first.name} to {second.name}", f"{second.name} to {first.name}"]
    assert layout.broken_entrances() == []

    layout.internet.forward_udp(other_home, "8473-8474", "192.168.1.12")
    layout.on(second, f"echo {layout.token()} | steer cluster join {VPS} --node-external-ip 198.51.100.3")
    layout.await_working()


@pytest.mark.usefixtures("home")
def test_the_vps_reaches_two_homes_whose_nodes_have_the_same_address(layout: Layout) -> None:
    _, first, second = layout.hosts
    other_home = layout.internet.lan_behind_nat("192.168.1.1", "198.51.100.4")
    layout.internet.connect(second, other_home, "192.168.1.11")
    eventually(lambda: layout.node_address(second) == layout.node_address(first), "the node has moved", every=5)
    eventually(lambda: not layout.broken_entrances(), "all downloads succeed", within=REMEDY_S, every=2)
