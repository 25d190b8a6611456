"""Three servers with a public and a private interface, and the faults of the private network."""

from __future__ import annotations

import re

import pytest

from tests.provisioning.layouts import recipes
from tests.provisioning.layouts.layout import CLUSTER_PORTS, Layout
from tests.provisioning.plays import COMMAND_S

pytestmark = [
    pytest.mark.needs("wireguard"),
    pytest.mark.release,
    pytest.mark.timeout(3600),
    pytest.mark.usefixtures("installed"),
]
HOSTS = (1, 2)
PACKAGES = ("ufw",)
PUBLIC = ("203.0.113.10", "203.0.113.11", "203.0.113.12")
PRIVATE = ("10.0.0.10", "10.0.0.11", "10.0.0.12")
MTU_COMMAND = r"ip link set \w+ mtu \d+"
LARGE = "meta length > 1300"


@pytest.fixture(scope="module")
def installed(layout: Layout) -> None:
    first, second, third = layout.hosts
    lan = layout.internet.lan()
    for host, public, private in zip(layout.hosts, PUBLIC, PRIVATE, strict=True):
        layout.internet.connect_public(host, public)
        layout.internet.connect(host, lan, private, "eth1")
        layout.enable_ufw(host)
    recipes.follow(layout, "A private network", {"the first server": [first], "the second server": [second]})
    layout.on(third, f"echo {layout.token()} | steer cluster join {PRIVATE[0]}")
    layout.entrances = list(PUBLIC[:2])
    layout.deploy(*layout.hosts)


def between(first: str, second: str) -> str:
    return f"ip saddr {{ {first}, {second} }} ip daddr {{ {first}, {second} }}"


def lower_mtu_as_advised(layout: Layout, answer: str) -> None:
    command = re.findall(MTU_COMMAND, answer)[0]
    for host in layout.hosts:
        layout.on(host, command)
    layout.await_working()
    layout.await_no_alarm()


def restore_mtu(layout: Layout) -> None:
    for host in layout.hosts:
        layout.internet.set_mtu(host, 1500, "eth1")


def test_the_cluster_works_without_the_public_paths_between_servers(layout: Layout) -> None:
    with layout.internet.dropping("ip saddr 203.0.113.0/24 ip daddr 203.0.113.0/24"):
        layout.await_working(COMMAND_S)
        layout.await_no_alarm()


def test_the_cluster_ports_are_closed_to_the_internet(layout: Layout) -> None:
    for address in PUBLIC:
        assert layout.open_ports(address, 22, *CLUSTER_PORTS) == [22]


def test_only_public_addresses_are_published(layout: Layout) -> None:
    assert layout.published_addresses("ingress") == set(PUBLIC[:2])


def test_flushed_routes_and_disabled_forwarding_are_repaired(layout: Layout) -> None:
    layout.on(layout.hosts[1], "ip route flush root 10.244.0.0/16; sysctl -q net.ipv4.ip_forward=0")
    layout.await_working()


def test_a_cut_between_two_nodes_is_named(layout: Layout) -> None:
    control, first, second = layout.hosts
    with layout.internet.dropping(between(*PRIVATE[1:])):
        layout.await_diagnosis(control, f"why node/{first.name}", f"no connection .*{second.name}")
        layout.await_diagnosis(control, "doctor --only cluster", f"(error|warning) .*{first.name}.*{second.name}")
    layout.await_working()
    layout.await_no_alarm()


def test_a_closed_tunnel_port_is_named(layout: Layout) -> None:
    control, _, node = layout.hosts
    with layout.internet.dropping(f"ip daddr {PRIVATE[2]} udp dport 8472"):
        layout.await_diagnosis(control, f"why node/{node.name}", "UDP.* 8472")
    layout.await_working()
    layout.await_no_alarm()


def test_large_packets_lost_between_two_nodes_are_named_and_a_lower_mtu_helps(layout: Layout) -> None:
    control, first, second = layout.hosts
    with layout.internet.dropping(f"{between(*PRIVATE[1:])} {LARGE}"):
        answer = layout.await_diagnosis(control, f"why node/{first.name}", "large packets", second.name)
        layout.await_diagnosis(control, f"why service/{second.name} --from {first.name}", "large packets")
        lower_mtu_as_advised(layout, answer)
    restore_mtu(layout)


def test_large_packets_lost_on_all_paths_of_a_node_are_named_on_that_node(layout: Layout) -> None:
    node = layout.hosts[2]
    with layout.internet.dropping(f"ip saddr {PRIVATE[2]} {LARGE}", f"ip daddr {PRIVATE[2]} {LARGE}"):
        answer = layout.await_diagnosis(node, "doctor", "(error|warning) .*large packets", MTU_COMMAND)
        lower_mtu_as_advised(layout, answer)
    restore_mtu(layout)


def test_jumbo_frames_on_one_node_are_named_and_a_lower_mtu_helps(layout: Layout) -> None:
    control, node, _ = layout.hosts
    layout.internet.set_mtu(node, 9001, "eth1")
    answer = layout.await_diagnosis(control, f"why node/{node.name}", "large packets", "9001")
    lower_mtu_as_advised(layout, answer)
