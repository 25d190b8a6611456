"""The ranges that a new cluster gets, and the overlaps that stop an installation."""

from __future__ import annotations

import json
import subprocess
import sys
from ipaddress import ip_interface

import pytest

from steersman_installer import overlaps, ranges
from steersman_installer.flags import Flags
from steersman_installer.host import Host
from steersman_node.checks import addresses

ADDRESS = "192.0.2.11"


def network(monkeypatch: pytest.MonkeyPatch, *lines: str) -> None:
    """Give the host addresses ("eth0 10.0.0.1/24") and routes ("eth0 10.0.0.0/8 via 10.0.0.1")."""
    links, routes, networks = [], [], []
    for line in (f"eth0 {ADDRESS}/24", *lines):
        name, cidr, *via = line.split()
        if via:
            routes.append({"dst": cidr, "dev": name, "gateway": via[1]})
        else:
            address, _, prefix = cidr.partition("/")
            links.append({"ifname": name, "addr_info": [{"local": address, "prefixlen": int(prefix)}]})
        if cidr != "default":
            networks.append(addresses.Route(ip_interface(cidr).network, name))
    monkeypatch.setattr(overlaps, "read", lambda: list(overlaps.parse(links, routes)))
    monkeypatch.setattr(addresses, "read", lambda: networks)


@pytest.mark.parametrize(
    ("line", "given", "chosen"),
    [
        ("eth1 10.244.0.11/24", "", "--cluster-cidr=10.128.0.0/16"),
        ("eth1 10.96.3.11/24", "", "--service-cidr=10.128.0.0/16 --dns-ip=10.128.0.10"),
        ("eth0 default via 10.244.0.1", "", "--cluster-cidr=10.128.0.0/16"),
        ("tun0 10.0.0.0/8 via 192.0.2.1", "--dns-ip=10.96.0.53", "--cluster-cidr=172.24.0.0/16"),
        ("eth1 10.244.0.11/24", "--service-cidr=10.128.0.0/20", "--cluster-cidr=10.129.0.0/16"),
        ("eth1 10.244.0.11/24", "--cluster-cidr=10.244.0.0/16", ""),
        ("tun0 0.0.0.0/1 via 192.0.2.1", "", ""),
        ("st-br0 10.244.0.1/24", "", ""),
        ("eth1 fd00:10:244::11/64", "", ""),
        ("eth1 fd00:10:244::11/64", "--ip-family=dual", "--cluster-cidr=10.244.0.0/16,fd01:10::/48"),
        ("eth1 fd00:10:96::11/64", "--ip-family=ipv6", "--service-cidr=fd01:10::/112 --dns-ip=fd01:10::a"),
    ],
)
def test_a_new_cluster_avoids_the_hosts_networks(
    monkeypatch: pytest.MonkeyPatch, line: str, given: str, chosen: str
) -> None:
    network(monkeypatch, line)
    messages: list[str] = []
    assert ranges.choose(Host(progress=messages.append), Flags.parse(given.split())).words == chosen.split()
    assert bool(messages) == bool(chosen)


@pytest.mark.parametrize(
    ("line", "member", "lost"),
    [
        ("eth1 10.244.7.11/24", "", "its subnet 10.244.7.0/24 on eth1"),
        ("br-lan 10.96.7.11/24", "", "its subnet 10.96.7.0/24 on br-lan"),
        ("eth1 fd00:10:244::11/64", "", "its subnet fd00:10:244::/64 on eth1"),
        ("eth1 10.245.0.11/15", "", "its subnet 10.244.0.0/15 on eth1"),
        ("eth1 10.245.0.11/15", "10.245.0.10", ""),
        ("eth0 default via 10.96.0.1", "", "its gateway 10.96.0.1"),
        ("eth0 default via 192.0.2.1", "10.244.9.9", "the member at 10.244.9.9"),
        ("eth1 10.0.0.11/8", "", ""),
        ("tun0 10.244.7.0/24 via 192.0.2.1", "", ""),
        ("docker0 10.244.0.1/16", "", ""),
        ("cni0 10.244.0.1/24", "", ""),
        ("st-vx0 10.244.1.0/24 via 10.244.1.0", "", ""),
    ],
)
def test_only_an_overlap_that_cuts_the_host_off_is_refused(
    monkeypatch: pytest.MonkeyPatch, line: str, member: str, lost: str
) -> None:
    network(monkeypatch, line)
    problems = ranges.problems(Flags.of(ip_family="dual"), ADDRESS, [member], runs_pods=True)
    assert [lost in problem for problem in problems] == ([True] if lost else [])


def test_a_host_without_pods_needs_only_its_address_outside_the_ranges(monkeypatch: pytest.MonkeyPatch) -> None:
    network(monkeypatch, "eth1 10.244.7.11/24")
    assert not ranges.problems(Flags(), ADDRESS, [], runs_pods=False)
    assert ranges.problems(Flags(), "10.244.7.11", [], runs_pods=False)


def test_the_playbooks_can_run_the_check_without_steersman() -> None:
    plan = {"ranges": {"pods": ["10.244.0.0/16"]}, "address": "10.244.0.11", "members": [], "runs_pods": False}
    command = [sys.executable, "-I", "-S", overlaps.__file__, json.dumps(plan)]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, "pods 10.244.0.0/16 overlaps its address" in done.stderr) == (1, True)
