"""Which of a member's ports get a rule. tests/provisioning/test_host_networks.py runs the real firewalls."""

import pytest

from steersman_installer import firewall, frontends, hostfacts
from steersman_installer.host import Host, Layout

ADDRESS, PORTS = "192.0.2.11", [6443, 7443]
PRIVATE = "10.0.0.11"
ZONES = """FedoraServer (default, active)
  interfaces: eth0
  sources:
  ports: 7443/tcp

FedoraWorkstation
  interfaces:
  sources:
  ports: 1025-65535/udp 1025-65535/tcp

internal (active)
  interfaces: eth1
"""


@pytest.fixture
def host(tmp_path):
    return Host(Layout(etc=tmp_path))


def answer(monkeypatch, replies):
    """Answer commands by their first argument. Return a list that collects the other commands."""
    commands = []
    replies = {"-json": "[]", "status": "", "--get-default-zone": "FedoraServer", **replies}

    def run(*words, **_):
        if words[1] not in replies:
            commands.append(" ".join(words))
        return replies.get(words[1], "")

    monkeypatch.setattr(firewall, "run", run)
    monkeypatch.setattr(frontends, "run", run)
    monkeypatch.setattr(
        hostfacts, "interfaces", lambda: [{"name": "eth1", "address": ADDRESS}, {"name": "ens10", "address": PRIVATE}]
    )
    return commands


@pytest.mark.parametrize(
    ("rule", "opened"),
    [
        ("22/tcp ALLOW IN 2001:8003:1234::/48", "6443,7443"),
        ("2001:8003::1 22/tcp ALLOW IN Anywhere (v6) # not 6443", "6443,7443"),
        ("6443/udp ALLOW IN Anywhere", "6443,7443"),
        ("6443 ALLOW OUT Anywhere", "6443,7443"),
        ("17443 ALLOW IN 10.0.0.1 6443", "6443,7443"),
        ("192.0.2.11 6443 on eth1 DENY IN Anywhere", "7443"),
        ("80,7000:8000/tcp (My App) ALLOW IN 10.0.0.0/8", "6443"),
    ],
)
def test_only_incoming_tcp_rules_of_ufw_count(host, monkeypatch, rule, opened):
    commands = answer(monkeypatch, {"status": f"Status: active\n{rule}\n"})
    firewall.open_ports(host, ADDRESS, PORTS)
    assert commands == [f"ufw allow {opened}/tcp comment Steersman"]
    assert bool(host.warnings) == (opened != "6443,7443")


@pytest.mark.parametrize(
    ("rules", "opened"),
    [
        ("  ports: 6443/udp\n  source-ports: 7443/tcp", PORTS),
        ("  ports: 6000-6500/tcp", [7443]),
        ("  services: kube-control-plane", [7443]),
        ('  rich rules:\n\trule source address="10.0.0.0/8" port port="7443" protocol="tcp" accept', [6443]),
        ("\noffice (active)\n  sources: 10.0.0.0/8\n  ports: 6443/tcp", [7443]),
    ],
)
def test_only_the_zones_that_handle_the_members_connections_count(host, monkeypatch, rules, opened):
    replies = {
        "--state": "running",
        "--list-all-zones": ZONES + rules,
        "--info-service=kube-control-plane": "kube-control-plane\n  ports:\n  includes: kube-apiserver",
        "--info-service=kube-apiserver": "kube-apiserver\n  ports: 6443/tcp",
    }
    commands = answer(monkeypatch, replies)
    firewall.open_ports(host, ADDRESS, PORTS)
    assert commands[-1].split() == ["firewall-cmd", "--zone=internal", *(f"--add-port={port}/tcp" for port in opened)]


def test_an_upgrade_names_the_command_instead_of_opening_ports(host, monkeypatch):
    commands = answer(monkeypatch, {"status": "Status: active\n"})
    firewall.warn_about_closed_ports(host, ADDRESS, PORTS)
    assert not commands
    assert "ufw allow from ADDRESS to any port 6443,7443 proto tcp" in host.warnings[0]


def test_a_private_address_admits_only_its_interface_and_the_pods(host, monkeypatch):
    commands = answer(monkeypatch, {"status": "Status: active\n"})
    firewall.open_ports(host, PRIVATE, PORTS)
    assert [command.split()[4] for command in commands] == ["ens10"] * 4 + ["st-+"]
    assert "ufw allow from ADDRESS" in host.notices[0]


def test_the_rule_of_an_earlier_release_is_narrowed_only_by_a_deliberate_move(host, monkeypatch):
    (host.layout.etc / firewall.RECORD).write_text("ufw delete allow 6443,7443/tcp\n")
    commands = answer(monkeypatch, {"status": "Status: active\n6443,7443/tcp ALLOW IN Anywhere\n"})
    firewall.follow(host, PRIVATE, PORTS)
    firewall.close_former(host)
    assert commands == []
    firewall.follow(host, PRIVATE, PORTS, public=())
    assert not any("delete" in command for command in commands)
    firewall.close_former(host)
    assert commands[-1] == "ufw delete allow 6443,7443/tcp"


def test_a_move_leaves_the_administrators_rules_alone(host, monkeypatch):
    commands = answer(monkeypatch, {"status": "Status: active\n6443 ALLOW IN 198.51.100.7\n"})
    firewall.open_ports(host, ADDRESS, PORTS)
    firewall.follow(host, PRIVATE, PORTS, public=())
    firewall.close_former(host)
    assert not any("6443" in command for command in commands)
    assert f"reach {PRIVATE}" in host.warnings[-1]
