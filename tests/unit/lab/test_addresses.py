"""What `steer lab up` and `steer lab status` say about the addresses of Services."""

import pytest

from steersman_lab import addresses
from steersman_lab.topology import Topology
from steersman_node.checks import system

POOL = "172.29.0.200-172.29.0.210"


@pytest.fixture(autouse=True)
def linux(monkeypatch):
    monkeypatch.setattr(system, "read", system.System)


@pytest.mark.parametrize("flags", [(f"--load-balancer-addresses={POOL}",), ("--load-balancer-addresses", POOL)])
def test_a_pool_of_the_users_own_is_named_as_unreachable(flags):
    services, reach = addresses.describe(Topology(control_flags=flags))
    assert f"load balancers at {POOL}," in services
    assert "steer port-forward" in reach


def test_a_part_of_the_labs_own_pool_needs_no_advice():
    (services,) = addresses.describe(Topology(control_flags=("--load-balancer-addresses=127.1.0.8/29",)))
    assert "load balancers at 127.1.0.8/29," in services


def test_without_a_pool_load_balancers_are_at_the_nodes():
    assert "at the nodes' addresses" in addresses.describe(Topology(control_flags=("--load-balancer-addresses=",)))[0]


def test_wsl_gets_the_way_to_open_a_service_in_a_browser(monkeypatch):
    monkeypatch.setattr(system, "read", lambda: system.System(kernel="6.6.87.2-microsoft-standard-WSL2"))
    assert addresses.describe(Topology())[-1].endswith("open http://127.0.0.1:8080")
