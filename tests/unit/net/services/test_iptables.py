from __future__ import annotations

from steersman.types import EndpointSlice, Service
from steersman_net.kernel.ruleset import NO_RULES, RuleTable
from steersman_net.kernel.servicesyntax import DROP_MARK, IPTABLES, KEEP_SOURCE_MARK
from steersman_net.services.iptables import commands, split_rules
from steersman_net.services.rules import rules_of


def rules(endpoints, **spec):
    ports = [{"name": "http", "port": 80, "nodePort": 30080}]
    service = Service.from_dict(
        {
            "metadata": {"name": "web", "namespace": "default"},
            "spec": {"clusterIP": "10.96.0.7", "type": "NodePort", "ports": ports, **spec},
        }
    )
    piece = EndpointSlice.from_dict(
        {
            "metadata": {"name": "x", "namespace": "default"},
            "ports": [{"name": "http", "port": 8080}],
            "endpoints": [{"addresses": [one], "nodeName": node} for one, node in endpoints.items()],
        }
    )
    return rules_of(
        service,
        [piece],
        node_name="node-1",
        pod_cidr="10.244.1.0/24",
        cluster_cidrs=["10.244.0.0/16"],
        dns_ip="10.96.0.10",
        syntax=IPTABLES,
    )


TWO = {"10.244.1.5": "node-1", "10.244.2.9": "node-2"}


def test_each_endpoint_is_as_likely_as_any_other():
    own, rest = split_rules(rules(TWO))
    assert (
        "-m statistic --mode random --probability 0.5000000000 -p tcp -j DNAT --to-destination 10.244.1.5:8080",
        "-p tcp -j DNAT --to-destination 10.244.2.9:8080",
    ) in own.chains.values()
    assert set(rest.elements) == {("hairpin", "10.244.1.5 . 10.244.1.5")}
    assert rest.targets == {(6, "10.244.1.5", 8080), (6, "10.244.2.9", 8080)}


def test_a_service_comes_changes_and_goes_with_its_chains():
    table = RuleTable(commands)
    came = table.apply({"web": split_rules(rules(TWO))[0]}).commands
    chains = [line.split()[0][1:] for line in came if line.startswith(":")]
    assert len(chains) == 2
    assert all(len(name) <= 28 for name in chains)
    assert f"-A ST-SERVICES -d 10.96.0.7/32 -p tcp -m tcp --dport 80 -g {chains[0]}" in came
    assert f"-A ST-NODEPORTS -p tcp -m tcp --dport 30080 -g {chains[1]}" in came
    changed = table.apply({"web": split_rules(rules({"10.244.1.5": "node-1"}))[0]}).commands
    assert not any("ST-SERVICES" in line for line in changed), "clients come to the same chain"
    gone = table.apply({"web": NO_RULES}).commands
    assert [line for line in gone if line.startswith("-X")] == [f"-X {name}" for name in chains]
    assert sum(line.startswith("-D ") for line in gone) == 2
    assert table.everything() == ()


def test_with_local_traffic_clients_outside_keep_their_address_or_hear_nothing():
    here = split_rules(rules(TWO, externalTrafficPolicy="Local"))[0].chains.values()
    keep = f"-j MARK --or-mark {KEEP_SOURCE_MARK:#x}"
    (outside,) = [lines for lines in here if keep in lines]
    assert outside[-1] == "-p tcp -j DNAT --to-destination 10.244.1.5:8080"
    nobody = split_rules(rules({"10.244.2.9": "node-2"}, externalTrafficPolicy="Local"))[0].chains.values()
    assert any(lines[-1] == f"-j MARK --or-mark {DROP_MARK:#x}" for lines in nobody)


def test_affinity_asks_who_was_there_before():
    found = split_rules(rules(TWO, sessionAffinity="ClientIP"))[0].chains.values()
    again = [line for lines in found for line in lines if "--rcheck --seconds 10800 --reap" in line]
    assert len(again) == 4
    assert sum("--set -p tcp -j DNAT" in line for lines in found for line in lines) == 2
