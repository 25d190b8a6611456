"""Where the rule for the cluster's traffic goes among foreign rules, and what firewalld is asked to do."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from steersman_common.network.ipfamilies import IPV4, IPV6
from steersman_net.firewall import firewalld, iptables, nftables
from steersman_net.firewall.marks import Openings
from steersman_net.firewall.ruleset import default_denials, misplaced
from steersman_net.view import HostNetwork, OpenPort

OURS = f"-A INPUT {iptables.ACCEPT_RULE}"


def table(*lines):
    return iptables.parse("iptables-nft", "\n".join(lines), "eth0")


@pytest.mark.parametrize(
    ("rules", "position"),
    [
        (["-s 192.0.2.1/32 -j DROP", "-p tcp -m tcp --dport 25 -j REJECT", "-p icmp -j DROP"], None),
        (["-m conntrack --ctstate INVALID -j DROP", "! -i lo -d 127.0.0.0/8 -j DROP", "-i docker0 -j DROP"], None),
        (["-s 192.0.2.1/32 -j DROP", "-j REJECT --reject-with icmp-host-prohibited", "-j DROP"], 1),
        (["-i lo -j ACCEPT", "-p udp -j REJECT", "-p tcp -j REJECT --reject-with tcp-reset"], 1),
        (["-i lo -j ACCEPT", '-m state --state NEW -m comment --comment "all the rest" -j DROP'], 1),
        (["-i lo -j ACCEPT", "-i eth0 -j DROP"], 1),
        (["-i lo -j ACCEPT", '-m limit --limit 3/min -j LOG --log-prefix "[BLOCK] "', "-j DROP"], 1),
        (["-j ACCEPT", "-j DROP"], None),
    ],
)
def test_only_a_catch_all_rule_is_overridden(rules, position):
    positions = default_denials(table("-P INPUT ACCEPT", *(f"-A INPUT {rule}" for rule in rules)))
    assert positions.get("INPUT") == position


def test_the_rule_follows_ufws_user_rules_and_precedes_its_logging_and_rejecting():
    ufw = table(
        "-P INPUT DROP",
        *(f"-N {name}" for name in ("before", "not-local", "ufw-user-input", "logging", "reject")),
        *(f"-A INPUT -j {name}" for name in ("before", "logging", "reject")),
        "-A before -j not-local",
        "-A before -j ufw-user-input",
        "-A not-local -m addrtype --dst-type LOCAL -j RETURN",
        "-A not-local -j DROP",
        "-A ufw-user-input -s 192.0.2.1/32 -j DROP",
        "-A logging -m limit --limit 3/min --limit-burst 10 -j LOG",
        "-A reject -j REJECT",
    )
    assert default_denials(ufw) == {"INPUT": 1}
    assert (ufw.owner("input"), ufw.can_deny("input"), ufw.can_deny("forward")) == ("ufw", True, False)


def test_dockers_isolation_and_the_administrators_docker_rules_stay_in_force():
    docker = table(
        "-P FORWARD DROP",
        "-N DOCKER",
        "-N DOCKER-USER",
        "-A FORWARD -j DOCKER-USER",
        "-A FORWARD -j DOCKER",
        "-A DOCKER ! -i docker0 -o docker0 -j DROP",
        "-A DOCKER-USER -i eth0 -j DROP",
    )
    assert default_denials(docker) == {"FORWARD": 2}


@pytest.mark.parametrize(
    ("lines", "wrong"),
    [
        (["-P INPUT DROP", "-A INPUT -i lo -j ACCEPT", OURS], False),
        (["-P INPUT DROP"], True),
        (["-P INPUT DROP", OURS, OURS], True),
        (["-P INPUT DROP", OURS, "-A INPUT -s 192.0.2.1/32 -j DROP"], True),
        (["-P INPUT ACCEPT", OURS], True),
    ],
)
def test_a_rule_that_is_missing_duplicated_too_early_or_needless_is_noticed(lines, wrong):
    rules = table(*lines)
    assert misplaced(rules, default_denials(rules)) == ["INPUT"] * wrong


HOST = HostNetwork("node-1", "192.0.2.1")
OPENINGS = Openings(frozenset({"192.0.2.2"}), frozenset({OpenPort("TCP", 80)}))


def firewalld_changes(monkeypatch, zones, openings, permanent=""):
    changes = []

    def run(_program, *arguments):
        answers = {"--list-all-zones": zones, "--get-default-zone": "public\n", "--permanent": permanent}
        changes.extend(f"{arguments[0]} {change}" for change in arguments[1:] if arguments[0] not in answers)
        return answers.get(arguments[0], "success\n")

    monkeypatch.setattr(firewalld, "run", run)
    assert firewalld.configure(HOST, "eth0", openings) == bool(changes)
    return changes


def zone(name, interfaces="", rules=()):
    return (
        f"{name} (active)\n  interfaces: {interfaces}\n  rich rules: \n"
        + "".join(f"\t{rule}\n" for rule in rules)
        + "\n"
    )


def test_firewalld_restricts_pods_before_it_trusts_them_and_is_then_left_alone(monkeypatch):
    changes = firewalld_changes(monkeypatch, zone("public") + zone("trusted") + zone("work", "eth0"), OPENINGS)
    assert changes[-2:] == ["--zone=trusted --add-interface=st-br0", "--zone=trusted --add-interface=st-vx0"]
    assert [change.split()[0] for change in changes if "192.0.2.2" in change] == ["--zone=work"]
    configured = zone(
        "public", "", [*firewalld.node_zone_rules(HOST, OPENINGS), 'rule family="ipv4" source address="192.0.2.9" drop']
    )
    configured += zone("trusted", "st-br0 st-vx0", firewalld.pod_zone_rules(HOST, OPENINGS))
    assert firewalld_changes(monkeypatch, configured, OPENINGS) == []
    removal = firewalld_changes(monkeypatch, configured, None)
    assert len(removal) == len(changes)
    assert all("--remove-" in change and "192.0.2.9" not in change for change in removal)


@pytest.mark.parametrize("openings", [OPENINGS, None])
def test_pods_that_the_administrator_trusts_stay_trusted(monkeypatch, openings):
    zones = zone("public") + zone("trusted", "st-br0 st-vx0")
    changes = firewalld_changes(monkeypatch, zones, openings, permanent=zone("trusted", "st-br0 st-vx0"))
    assert not [change for change in changes if change.startswith("--zone=trusted")]


@pytest.mark.parametrize(("families", "position"), [([IPV6], 0), ([IPV4], 1), ([IPV4, IPV6], 1)])
def test_dropping_the_clusters_first_family_is_a_catch_all_rule(families, position):
    listing = [{"chain": {"type": "filter", "hook": "input", "prio": 0}}]
    for name in ("ipv6", "ipv4"):
        match = {"op": "==", "left": {"meta": {"key": "nfproto"}}, "right": name}
        listing.append({"rule": {"handle": 1, "expr": [{"match": match}, {"drop": None}]}})
    parsed = nftables.read(Mock(list_objects=lambda _: listing), "inet filter", ["input"], "eth0", families)
    assert default_denials(parsed) == {"input": position}


def test_firewalld_admits_everyone_to_wireguard_and_applications_but_not_to_a_private_health_check():
    ports = frozenset({OpenPort("TCP", 80), OpenPort("TCP", 10256)})
    rules = firewalld.node_zone_rules(HOST, Openings(OPENINGS.nodes, ports, encrypted=True, private_interface="eth0"))
    assert {rule.split('port="')[1].partition('"')[0] for rule in rules if "source" not in rule} == {
        "80",
        "8473",
        "8474",
    }
    assert any("10256" in rule and "10.0.0.0/8" in rule for rule in rules)
