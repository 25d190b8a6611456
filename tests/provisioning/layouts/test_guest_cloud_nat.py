"""A control host behind 1:1 NAT, and a node elsewhere. It needs a kernel with WireGuard, so it runs in a guest."""

from __future__ import annotations

import re

import pytest

from tests.provisioning.layouts.layout import Layout
from tests.provisioning.plays import COMMAND_S

pytestmark = [pytest.mark.unbounded, pytest.mark.needs("guest"), pytest.mark.timeout(7200)]
HOSTS = (1, 1)
PACKAGES = ("ufw",)
PUBLIC = "203.0.113.10"


@pytest.fixture(scope="module")
def joined(layout: Layout) -> None:
    """The first join is refused. The administrator runs only commands that the installer has printed."""
    control, node = layout.hosts
    vpc = layout.internet.lan_behind_nat("172.31.0.1", "203.0.113.1", {"172.31.0.10": PUBLIC})
    layout.internet.connect(control, vpc, "172.31.0.10")
    home = layout.internet.lan_behind_nat("192.168.1.1", "198.51.100.1")
    layout.internet.connect(node, home, "192.168.1.11")
    layout.enable_ufw(control)
    created = layout.on(control, f"steer cluster init --node-external-ip {PUBLIC}")
    (admit,) = re.findall(r"sudo (ufw allow from ADDRESS .*)", created)
    layout.on(control, admit.replace("ADDRESS", "198.51.100.1"))
    join = f"echo {layout.token()} | steer cluster join {PUBLIC}"
    refusal = layout.attempt(node, join).stdout
    assert not layout.is_installed(node)
    (remedy,) = re.findall(r"steer cluster init(?: --[\w-]+)+", refusal)
    layout.on(control, remedy)
    layout.on(node, join)
    layout.entrances = [PUBLIC]
    layout.deploy(control, node)


@pytest.mark.usefixtures("joined")
def test_a_node_at_home_works_once_encryption_is_on(layout: Layout) -> None:
    layout.await_working(COMMAND_S)
    layout.await_no_alarm()


@pytest.mark.usefixtures("joined")
def test_the_node_finds_the_control_host_after_all_servers_restart(layout: Layout) -> None:
    control, node = layout.hosts
    layout.on(control, "systemctl restart steersman-control steersman-node")
    layout.on(node, "systemctl stop steersman-node; ip link delete st-wg0; ip link delete st-wg1")  # as a reboot does
    layout.on(node, "systemctl start steersman-node")
    layout.await_working()
    layout.await_no_alarm()
