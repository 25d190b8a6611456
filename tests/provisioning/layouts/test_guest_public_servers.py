"""Two servers with only public addresses, and default options. It needs a kernel with WireGuard, so it runs in a guest."""

from __future__ import annotations

import pytest

from tests.e2e.raised import eventually
from tests.provisioning.layouts import wire
from tests.provisioning.layouts.layout import REMEDY_S, Layout
from tests.provisioning.plays import COMMAND_S

pytestmark = [pytest.mark.unbounded, pytest.mark.needs("guest"), pytest.mark.timeout(7200)]
HOSTS = (1, 1)
PACKAGES = ("ufw",)
PUBLIC = ("203.0.113.10", "203.0.113.11")


@pytest.fixture(scope="module")
def created(layout: Layout) -> str:
    """What `init` prints."""
    for host, address in zip(layout.hosts, PUBLIC, strict=True):
        layout.internet.connect_public(host, address)
    output = layout.steer("cluster init")
    layout.on(layout.hosts[1], f"echo {layout.token()} | steer cluster join {PUBLIC[0]}")
    layout.deploy(*layout.hosts)
    layout.await_working(COMMAND_S)
    return output


def test_pod_traffic_is_encrypted(layout: Layout, created: str) -> None:
    assert not wire.is_readable(layout, *layout.hosts)
    assert "UDP ports 8473 and 8474" in created


@pytest.mark.usefixtures("created")
def test_only_the_owner_switches_encryption(layout: Layout) -> None:
    assert "WireGuard" in layout.steer("cluster init")
    assert "WireGuard" not in layout.steer("cluster init --no-encrypt-pod-traffic")
    assert "WireGuard" not in layout.steer("cluster init")
    eventually(lambda: wire.is_readable(layout, *layout.hosts), "clear text", within=REMEDY_S, every=2)
