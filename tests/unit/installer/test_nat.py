"""Hosts behind the NAT of VirtualBox or QEMU, which gives every machine the same address."""

from __future__ import annotations

import pytest

from steersman_installer import bootstrap, hostfacts, preflight
from steersman_installer.flags import Flags
from steersman_installer.host import Host, InstallError

NAT = {"name": "eth0", "address": "10.0.2.15"}
NAT_ROUTE = {"dev": "eth0", "gateway": "10.0.2.2", "prefsrc": "10.0.2.15", "metric": 100}
PRIVATE = {"name": "eth1", "address": "192.168.56.11"}
BRIDGED = {"name": "eth2", "address": "192.0.2.11"}
REFUSED = ConnectionRefusedError("Connection refused")


@pytest.mark.parametrize(
    "ignored", [{"name": "docker0", "address": "172.17.0.1"}, {"name": "eth3", "address": "10.0.5.15"}]
)
def test_the_private_address_is_chosen_instead_of_the_nat_address(ignored: dict[str, str]) -> None:
    assert preflight.choose_address([NAT_ROUTE], [NAT, ignored, PRIVATE]) == "192.168.56.11"


def test_the_private_ipv6_address_is_chosen_instead_of_the_nat_address() -> None:
    links = [{"name": "eth0", "address": "fd17:625c:f037:2:a00:27ff:fe00:1"}, {"name": "eth1", "address": "fd00:1::11"}]
    assert preflight.choose_address([{"dev": "eth0", "gateway": "fe80::2"}], links) == "fd00:1::11"


def test_a_second_default_route_is_preferred_to_the_nat() -> None:
    routes = [NAT_ROUTE, {"dev": "eth2", "gateway": "192.0.2.1", "metric": 200}]
    assert preflight.choose_address(routes, [NAT, PRIVATE, BRIDGED]) == "192.0.2.11"


def test_several_other_addresses_need_the_address_flag() -> None:
    with pytest.raises(InstallError, match=r"10\.0\.2\.15.*NAT.*pass --address.*192\.168\.56\.11, 192\.0\.2\.11$"):
        preflight.choose_address([NAT_ROUTE], [NAT, PRIVATE, BRIDGED])


def test_a_machine_with_only_the_nat_address_uses_it() -> None:
    assert preflight.choose_address([NAT_ROUTE], [NAT]) == "10.0.2.15"


def test_the_same_address_in_an_ordinary_network_is_chosen() -> None:
    assert preflight.choose_address([NAT_ROUTE | {"gateway": "10.0.2.1"}], [NAT, PRIVATE]) == "10.0.2.15"


@pytest.mark.parametrize(("address", "warnings"), [("10.0.2.15", 1), ("192.168.56.11", 0)])
def test_installing_at_the_nat_address_gives_a_warning(
    monkeypatch: pytest.MonkeyPatch, address: str, warnings: int
) -> None:
    monkeypatch.setattr(hostfacts, "default_routes", lambda _: [NAT_ROUTE])
    monkeypatch.setattr(hostfacts, "interfaces", list)
    monkeypatch.setattr(hostfacts, "judge", lambda *_: [])
    monkeypatch.setattr(preflight.interpreter, "find", lambda _: None)
    host = Host()
    preflight.check_host(host, hostfacts.Requirements(address, "cluster"), None, Flags())
    assert sum("NAT" in warning and "--address" in warning for warning in host.warnings) == warnings


def unreachable(monkeypatch: pytest.MonkeyPatch, address: str) -> str:
    monkeypatch.setattr(hostfacts, "interfaces", lambda: [NAT, PRIVATE])
    return str(bootstrap.UnreachableError(f"{address}:7445", REFUSED))


@pytest.mark.parametrize("address", ["10.0.2.15", "192.168.56.11", "127.0.1.1"])
def test_joining_an_own_address_says_so_instead_of_blaming_firewalls(
    monkeypatch: pytest.MonkeyPatch, address: str
) -> None:
    message = unreachable(monkeypatch, address)
    assert f"{address} is this machine's own address" in message
    assert "firewalls" not in message


@pytest.mark.parametrize(
    ("address", "names_nat"), [("10.0.2.15", True), ("10.0.3.15", True), ("192.168.56.11", False), ("192.0.2.1", False)]
)
def test_joining_a_nat_address_names_the_nat(monkeypatch: pytest.MonkeyPatch, address: str, names_nat: bool) -> None:
    assert ("NAT" in unreachable(monkeypatch, address)) == names_nat
