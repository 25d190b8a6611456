"""Which address a server, and a control host's `steer`, use after the host's addresses have changed."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable
from ipaddress import ip_interface
from pathlib import Path

import pytest

from steersman import _interfaces, config
from steersman._interfaces import HostAddress
from steersman_common.cluster import relocation
from steersman_common.cluster.relocation import Location
from tests.support.patience import until

Assign = Callable[[str], None]


@pytest.fixture
def assign(monkeypatch: pytest.MonkeyPatch) -> Assign:
    """Set the host's addresses, as "ADDRESS/PREFIX INTERFACE [default] [temporary], …"."""

    def parse(cidr: str, name: str, *flags: str) -> HostAddress:
        address = ip_interface(cidr)
        return HostAddress(str(address.ip), name, str(address.network), "default" in flags, "temporary" not in flags)

    return lambda text: monkeypatch.setattr(
        _interfaces, "read", lambda: [parse(*entry.split()) for entry in text.split(",") if entry]
    )


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ("10.0.0.5/24 eth0", "10.0.0.6/24 eth0, 10.0.0.5/24 eth0", "10.0.0.5"),
        ("10.0.0.5/24 eth0", "10.0.0.6/24 eth0, 10.0.0.7/24 wlan0, 10.0.0.9/32 eth0", "10.0.0.6"),
        ("10.0.0.5/24 eth0", "192.168.1.6/24 eth0, 172.17.0.1/16 docker0", "192.168.1.6"),
        ("10.0.0.5/24 eth0", "10.0.0.6/24 br0", "10.0.0.6"),
        ("10.0.0.5/24 eth0 default", "192.168.1.6/24 wlan0 default", "192.168.1.6"),
        ("fd00::5/64 eth0", "fd01::9/64 eth0 temporary, fd01::5/64 eth0, 10.0.0.5/24 eth0", "fd01::5"),
        ("10.0.0.5/24 eth0 default", "172.17.0.1/16 docker0", None),
        ("10.0.0.5/24 eth0 default", "11.0.0.1/24 wwan0 default", None),
        ("10.0.0.5/24 eth0, 10.0.0.9/24 eth0", "10.0.0.9/24 eth0", None),
        ("10.0.0.5/24 eth0, 10.0.0.9/24 eth0", "10.0.0.9/24 eth0, 10.0.0.6/24 eth0", "10.0.0.6"),
        ("10.0.0.5/24 wg0", "192.168.1.6/24 eth0 default", None),
        ("10.0.0.5/24 eth0", "10.0.0.6/24 eth0, 10.0.0.7/24 eth0", None),
        ("10.0.0.5/24 eth0", "10.0.0.9/32 eth0", None),
    ],
)
def test_only_a_clear_successor_is_used(tmp_path: Path, assign: Assign, before: str, after: str, expected: str) -> None:
    configured = before.partition("/")[0]
    assign(before)
    Location(tmp_path, configured).save()
    assign(after)
    location = Location(tmp_path, configured)
    assert (location.address, location.is_lost) == (expected or configured, not expected)


def test_an_address_that_the_host_never_had_is_not_replaced(tmp_path: Path, assign: Assign) -> None:
    assign("10.0.0.5/24 eth0")
    Location(tmp_path, "10.0.0.5").save()
    assert Location(tmp_path, "10.0.0.50").address == "10.0.0.50"


def test_an_agent_looks_for_members_on_its_own_host_and_at_the_hints(tmp_path: Path, assign: Assign) -> None:
    for number in (5, 6, 7, 7):
        assign(f"10.0.0.{number}/24 eth0")
        Location(tmp_path, "10.0.0.5").save()
    relocation.save_hints(tmp_path, ["10.0.0.9"])
    found = Location(tmp_path, "10.0.0.5").alternatives(["10.0.0.6:7443", "10.0.0.60:7443"])
    assert found == ["10.0.0.7:7443", "10.0.0.9:7443"]


async def test_a_server_without_an_address_keeps_running_and_names_the_repair(
    tmp_path: Path, assign: Assign, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(relocation, "POLL_S", 0.001)
    assign("10.0.0.5/24 eth0")
    waiting = asyncio.create_task(Location(tmp_path, "10.0.0.5").wait_for_change(lambda: True))
    assign("")
    await until(lambda: "steer cluster reconnect --address" in caplog.text, "the repair is logged")
    assert not waiting.done()
    assign("10.0.0.6/24 eth0")
    assert await waiting == relocation.EXIT_CODE


def test_a_control_hosts_configuration_follows_but_a_copy_does_not(
    tmp_path: Path, assign: Assign, monkeypatch: pytest.MonkeyPatch
) -> None:
    assign("10.0.0.5/24 eth0")
    path, members, (local,) = tmp_path / "config.yaml", ("10.0.0.5:7443", "10.0.0.50:7443"), _interfaces.read()
    config.save(
        config.ClusterConfig("c", members, path, path, path, "", "https://10.0.0.5:6443", local_address=local), path
    )
    assign("10.0.0.6/24 eth0")
    assert config.load(path).members == ("10.0.0.6:7443", "10.0.0.50:7443")
    assert config.load(path).server == "https://10.0.0.6:6443"
    monkeypatch.setattr(socket, "gethostname", lambda: "another")
    assert config.load(path).members == members
