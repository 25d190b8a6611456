from __future__ import annotations

from steersman_net.diagnosis import Site, diagnose
from steersman_net.firewall.keeper import Suspect
from steersman_net.ipam import Ipam
from steersman_net.plan import Underlay
from steersman_net.selftest import Check, Failure, probe_addresses
from steersman_net.view import HostNetwork


def test_no_pod_gets_the_address_of_a_probe():
    ipam, used = Ipam("10.244.1.0/29"), {}
    while address := ipam.allocate(f"pod-{len(used)}", used).address:
        used[f"pod-{len(used)}"] = address
    assert not {*used.values(), ipam.gateway} & set(probe_addresses("10.244.1.0/29"))


def test_a_firewall_that_cannot_be_edited_is_named_and_its_error_stays_in_the_cause():
    suspect = Suspect("ufw", "iptables-nft -S", denies_by_default=True, error="no lock; try again")
    for check in set(Check) - {Check.TUNNEL, Check.MTU}:
        problem = diagnose(Failure(check), Site(HostNetwork("node-1", "192.0.2.1"), Underlay("eth0", 1500), [suspect]))
        assert "cannot add its rule to ufw (no lock; try again)" in problem.cause
        assert "allow " in problem.fix
