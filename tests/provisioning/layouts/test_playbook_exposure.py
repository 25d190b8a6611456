"""What the internet gets from public servers without a firewall that Ansible has installed. Grafana is a stand-in."""

from __future__ import annotations

import pytest

from steersman_installer.hostfacts import has_wireguard
from tests.e2e.raised import eventually
from tests.provisioning import grafana_package
from tests.provisioning.ansibles import each_ansible
from tests.provisioning.commands import give
from tests.provisioning.layouts import exposure
from tests.provisioning.layouts.exposure import SSH_PORT
from tests.provisioning.layouts.layout import Layout
from tests.provisioning.plays import PLAY_S

pytestmark = [pytest.mark.release, pytest.mark.timeout(3 * PLAY_S), each_ansible]
HOSTS = (1, 1)
PUBLIC = ("203.0.113.10", "203.0.113.11")
REPOSITORY = "http://127.0.0.1:8099"
GATEWAY_PORT = 9091
FROM_GRAFANA = "--start-at-task=Check whether a Grafana package is available"  # skips the cluster, which is installed


@pytest.fixture(scope="module")
def installed(layout: Layout, tmp_path_factory: pytest.TempPathFactory) -> str:
    """What the playbook prints. The first server runs everything, and the second is not in the inventory."""
    site, host = layout.site, layout.control
    layout.list_as_public_nodes(*PUBLIC)
    del site.inventory["all"]["children"]["nodes"]["hosts"][layout.hosts[1].name]
    site.inventory["all"]["vars"]["monitoring_grafana_repository"] = REPOSITORY
    archive = give(site, host, "apt.tar.gz", grafana_package.repository(tmp_path_factory.mktemp("grafana")))
    layout.on(host, f"mkdir -p /srv/apt; tar xzf {archive} -C /srv/apt")
    layout.on(host, "systemd-run python3 -m http.server -b 127.0.0.1 -d /srv/apt 8099")
    eventually(lambda: layout.on(host, f"curl -s {REPOSITORY}/gpg-full.key"), "the repository answers")
    return site.must_play("site.yml").one_line


def add_second_server(layout: Layout) -> None:
    variables = {"ansible_host": PUBLIC[1], "steersman_address": PUBLIC[1]}
    layout.site.inventory["all"]["children"]["nodes"]["hosts"][layout.hosts[1].name] = variables


def test_only_the_manuals_ports_answer_and_none_takes_a_password_in_clear_text(layout: Layout, installed: str) -> None:
    tcp = exposure.open_tcp_ports(layout, PUBLIC[0])
    assert tcp - exposure.listed_ports("TCP", ("control hosts", "nodes")) == {SSH_PORT, GATEWAY_PORT}
    assert exposure.udp_listeners(layout, PUBLIC[0]) <= exposure.listed_ports("UDP", ("nodes",))
    assert exposure.clear_text_logins(layout, PUBLIC[0], tcp) == []
    assert f"`ssh -N -L 3000:127.0.0.1:3000 root@{PUBLIC[0]}`" in installed
    assert "Autoscaler: connected" in installed


@pytest.mark.usefixtures("installed")
def test_a_grafana_that_is_public_already_needs_a_choice(layout: Layout) -> None:
    layout.site.must_play("site.yml", FROM_GRAFANA, monitoring_grafana_address="0.0.0.0")
    assert exposure.clear_text_logins(layout, PUBLIC[0], [3000]) == [f"{PUBLIC[0]}:3000"]
    refused = layout.site.play("site.yml")
    assert refused.code != 0
    assert "Set monitoring_grafana_address" in refused.one_line
    assert set(refused.changed.values()) == {0}
    layout.site.must_play("site.yml", FROM_GRAFANA, monitoring_grafana_address="127.0.0.1")
    assert exposure.clear_text_logins(layout, PUBLIC[0], [3000]) == []


@pytest.mark.usefixtures("installed")
def test_a_second_public_server_gets_no_password_in_clear_text(layout: Layout) -> None:
    add_second_server(layout)
    refused = layout.site.play("site.yml")
    assert refused.code != 0
    assert "steersman_allow_clear_text: true" in refused.one_line
    assert set(refused.changed.values()) == {0}


@pytest.mark.usefixtures("installed")
def test_a_second_public_server_gets_no_volumes_in_clear_text(layout: Layout, monkeypatch: pytest.MonkeyPatch) -> None:
    add_second_server(layout)
    groups = layout.site.inventory["all"]["children"]
    monkeypatch.setitem(groups, "storage", groups["control"])
    monkeypatch.delitem(groups, "monitoring")
    refused = layout.site.play("site.yml")
    assert refused.code != 0
    assert "NFS would send" in refused.one_line
    assert set(refused.changed.values()) == {0}


@pytest.mark.usefixtures("installed")
def test_without_wireguard_a_second_public_node_joins_only_by_choice(layout: Layout) -> None:
    if has_wireguard():
        pytest.skip("the cluster encrypts, as in test_guest_public_playbook.py")
    add_second_server(layout)
    layout.site.leave_out_monitoring()
    refused = layout.site.play("join-node.yml")
    assert refused.code != 0
    assert "--no-encrypt-pod-traffic" in refused.one_line
    assert not layout.is_installed(layout.hosts[1])
    layout.site.inventory["all"]["vars"]["control_flags"] = ["--no-encrypt-pod-traffic"]
    layout.site.must_play("site.yml")
    assert layout.is_installed(layout.hosts[1])
    assert set(layout.site.must_play("site.yml").changed.values()) == {0}
