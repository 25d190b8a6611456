"""Which of the cluster's ports `steer doctor` names as open to everyone."""

import pytest

from steersman_net.firewall import listings
from steersman_node.checks import exposure


@pytest.mark.parametrize(
    ("rule", "is_open"),
    [
        ("6443,7443/tcp              ALLOW IN    Anywhere                   # Steersman", True),
        ("6000:7000/tcp (v6)         LIMIT IN    Anywhere (v6)", True),
        ("6443/tcp on st-+           ALLOW IN    Anywhere", False),
        ("10.0.0.11 6443/tcp         ALLOW IN    Anywhere", False),
        ("6443/tcp                   ALLOW IN    10.0.0.0/8", False),
        ("6443/tcp                   DENY IN     Anywhere", False),
    ],
)
def test_rules_of_ufw_that_admit_everyone(rule, is_open):
    assert any(parsed.admits_everyone for parsed in listings.ufw_rules(rule)) == is_open


@pytest.mark.parametrize(
    ("address", "public_addresses", "is_filtered", "status"),
    [
        ("10.0.0.11", ["203.0.113.11"], False, "warning"),
        ("10.0.0.11", [], True, "warning"),  # a router may forward the ports
        ("10.0.0.11", [], False, "ok"),
        ("203.0.113.11", ["203.0.113.11"], True, "ok"),
    ],
)
def test_open_ports_are_named_and_are_a_problem_in_a_private_cluster(address, public_addresses, is_filtered, status):
    finding = exposure.judge([6443, 10256], address, public_addresses, is_filtered=is_filtered)
    assert (finding.status, "6443, 10256" in finding.message) == (status, True)
