"""One host on a LAN that lies inside the default pod range, at first without a default route."""

from __future__ import annotations

import pytest

from tests.e2e.raised import eventually
from tests.provisioning.layouts.internet import NAMESERVERS, OUTSIDE_NAME
from tests.provisioning.layouts.layout import REMEDY_S, Layout
from tests.provisioning.plays import COMMAND_S

pytestmark = [
    pytest.mark.needs("wireguard"),
    pytest.mark.release,
    pytest.mark.timeout(3600),
    pytest.mark.usefixtures("installed"),
]
HOSTS = (1, 0)
ROUTER, ADDRESS, NEIGHBOUR = "10.244.0.1", "10.244.0.10", "10.244.0.20"


@pytest.fixture(scope="module")
def installed(layout: Layout) -> None:
    """The outside client becomes the host's neighbour."""
    lan = layout.internet.lan_behind_nat(ROUTER, "198.51.100.1")
    layout.internet.connect(layout.control, lan, ADDRESS)
    layout.internet.connect_device(layout.internet.client, lan, NEIGHBOUR)
    layout.on(layout.control, "ip route delete default")
    layout.on(layout.control, "steer cluster init")
    layout.entrances = [ADDRESS]
    layout.deploy(layout.control)


def resolves_through(layout: Layout, nameserver: str) -> bool:
    """Each nameserver answers with its own address. The name is new, so that no cache has it."""
    name = f"from-{nameserver.replace('.', '-')}.{OUTSIDE_NAME}."
    return nameserver in layout.attempt(layout.control, f"steer exec {layout.control.name} -- nslookup {name}").stdout


def test_a_host_without_a_default_route_works_and_keeps_its_lan(layout: Layout) -> None:
    layout.await_working(COMMAND_S)
    layout.on(None, f"ssh root@{ADDRESS} true")
    assert "dev eth0" in layout.on(layout.control, f"ip route get {ROUTER}")


def test_pods_follow_the_resolver_of_the_host(layout: Layout) -> None:
    layout.on(layout.control, f"ip route add default via {ROUTER}")
    for nameserver in NAMESERVERS:
        layout.on(layout.control, f"echo nameserver {nameserver} >/etc/resolv.conf")
        eventually(lambda nameserver=nameserver: resolves_through(layout, nameserver), nameserver, REMEDY_S, every=2)


def test_doctor_names_a_dead_nameserver(layout: Layout) -> None:
    with layout.internet.dropping(f"ip daddr {NAMESERVERS[1]}"):
        layout.await_diagnosis(layout.control, "doctor", f"(error|warning) .*{NAMESERVERS[1]}")
