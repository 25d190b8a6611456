"""What the Ansible roles derive from an inventory's addresses, with the real Ansible and without hosts."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path
from typing import Any

import pytest
import yaml

ANSIBLE = Path(__file__).resolve().parents[3] / "ansible"
HOSTS = {
    "ipv4": {"steersman_address": "192.0.2.1"},
    "ipv6": {"steersman_address": "2001:db8::1", "steersman_ip_family": "ipv6"},
    "both": {"steersman_address": "2001:db8::2", "steersman_client_address": "192.0.2.2"},
}


def template(path: str) -> str:
    return f"{{{{ lookup('template', '{ANSIBLE}/roles/{path}.j2') }}}}"


@pytest.fixture(scope="module")
def derived(tmp_path_factory: pytest.TempPathFactory) -> dict[str, Any]:
    directory = tmp_path_factory.mktemp("ansible")
    values = {
        "members": "{{ steersman_members }}",
        "initial_cluster": "{{ steersman_initial_cluster }}",
        "disabled": "{{ steersman_disabled }}",
        "config": template("common/templates/config.yaml"),
        "mount": template("storage/templates/shared.mount"),
        "problems": template("common/templates/inventory-problems"),
    }
    play = {
        "hosts": "both",
        "connection": "local",
        "gather_facts": False,
        "roles": ["steersman"],
        "vars": {
            "derived": values,
            "controls": 3,
            "steersman_disable": ["traefik, servicelb", "coredns"],
            "addresses": [],
            "storage_export": "/srv",
            "storage_mount_options": "",
        },
        "tasks": [{"copy": {"content": "{{ derived | to_json }}", "dest": str(directory / "derived")}}],
    }
    (directory / "play.yml").write_text(yaml.safe_dump([play]))
    groups = {"control": {"hosts": HOSTS}, "storage": {"hosts": {"ipv6": None}}}
    (directory / "inventory.yml").write_text(yaml.safe_dump(groups, sort_keys=False))
    done = subprocess.run(
        ["ansible-playbook", "-i", directory / "inventory.yml", directory / "play.yml"],
        cwd=ANSIBLE,
        env={**os.environ, "HOME": str(directory), "LC_ALL": "C.UTF-8"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return yaml.safe_load((directory / "derived").read_text())


@pytest.mark.release
def test_ipv6_addresses_get_brackets(derived: dict[str, Any]) -> None:
    assert derived["members"] == ["192.0.2.1:7443", "[2001:db8::1]:7443", "[2001:db8::2]:7443"]
    assert derived["initial_cluster"] == "ipv4=192.0.2.1:7444,ipv6=[2001:db8::1]:7444,both=[2001:db8::2]:7444"
    assert "What=[2001:db8::1]:/srv\n" in derived["mount"]


def test_clients_use_the_client_address(derived: dict[str, Any]) -> None:
    members = yaml.safe_load(derived["config"])["clusters"]["lab"]["members"]
    assert members == ["192.0.2.1:7443", "[2001:db8::1]:7443", "192.0.2.2:7443"]


def test_an_ipv6_address_needs_an_ipv6_cluster(derived: dict[str, Any]) -> None:
    assert "set steersman_ip_family to ipv6" in derived["problems"]


def test_disable_takes_lists(derived: dict[str, Any]) -> None:
    assert derived["disabled"] == ["traefik", "servicelb", "coredns"]


def first_play(directory: Path, playbook: str, variables: str) -> subprocess.CompletedProcess[str]:
    """Run the checks that a playbook starts with."""
    host = "[control]\ncontrol-1 steersman_address=192.0.2.1\n[nodes]\ncontrol-1\n"
    (directory / "inventory.ini").write_text(f"{host}[all:vars]\n{variables}")
    play = yaml.safe_load((ANSIBLE / playbook).read_text())[0]
    (directory / "play.yml").write_text(yaml.safe_dump([play | {"tasks": play["tasks"][:1], "connection": "local"}]))
    (directory / "lookup_plugins").symlink_to(ANSIBLE / "lookup_plugins")
    return subprocess.run(
        [
            "ansible-playbook",
            "-i",
            directory / "inventory.ini",
            directory / "play.yml",
            "-e",
            "ansible_connection=local",
        ],
        cwd=ANSIBLE,
        env={**os.environ, "HOME": str(directory), "LC_ALL": "C.UTF-8"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )


@pytest.mark.release
@pytest.mark.parametrize(
    "playbook", sorted(path.name for path in ANSIBLE.glob("*.yml") if "inventory" not in path.name)
)
def test_every_playbook_first_names_unknown_variables_and_invalid_values(tmp_path: Path, playbook: str) -> None:
    mistakes = {
        "steersman_open_firewall=true # yes": "steersman_open_firewall is 'true # yes': use true or false",
        "steersman_cluster=shop # ours": "steersman_cluster is 'shop # ours'",
        "steersman_profil=hardened": "did you mean steersman_profile?",
        "STEERSMAN_IP_FAMILY=dual": "did you mean steersman_ip_family?",
        "steersman_disable=coredns": "use a list of traefik and servicelb",
        "steersman_tls_sans=api.example.com": "steersman_tls_sans is 'api.example.com': use a list",
        "steersman_rest_port=64430000": "use a port number",
        "steersman_disabled=traefik": "did you mean steersman_disable?",
        "steersman_node_flags=--max-pods=50": "did you mean node_flags?",
    }
    done = first_play(tmp_path, playbook, "\n".join(mistakes))
    output = " ".join(done.stdout.replace("''", "'").split())
    assert done.returncode == 2, done.stdout + done.stderr
    assert [message for message in mistakes.values() if message not in output] == []


@pytest.mark.release
def test_valid_values_pass(tmp_path: Path) -> None:
    variables = """
        steersman_open_firewall=no
        steersman_cluster={{ team }}-1
        team=shop
        steersman_disable=traefik,servicelb
        steersman_tls_sans=["*.example.com", "2001:db8::1"]
        steersman_cluster_cidr=10.1.0.0/16, fd00::/48
        steersman_load_balancer_addresses=192.0.2.200-192.0.2.220, 192.0.2.8/30
        steersman_registry_mirrors={"docker.io": "http://192.0.2.2:5000"}
        steersman_rest_port=443
    """
    done = first_play(tmp_path, "site.yml", variables)
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.release
def test_only_the_host_at_virtualboxs_nat_address_is_told_to_use_another(tmp_path: Path) -> None:
    hosts = {"nat": {"steersman_address": "10.0.2.15"}, "private": {"steersman_address": "192.168.56.11"}}
    groups = {"control": {"hosts": {"nat": None}}, "nodes": {"hosts": hosts}}
    task = {"include_role": {"name": "common", "tasks_from": "look"}}
    play = {"hosts": "all", "connection": "local", "gather_facts": False, "tasks": [task]}
    (tmp_path / "inventory.yml").write_text(yaml.safe_dump(groups))
    (tmp_path / "play.yml").write_text(yaml.safe_dump([play]))
    script = """
        ip link add eth0 up type veth peer name eth1; ip link set eth1 up
        ip address add 10.0.2.15/24 dev eth0; ip address add 192.168.56.11/24 dev eth1
        ip route add default via 10.0.2.2
        exec ansible-playbook -i "$HOME/inventory.yml" "$HOME/play.yml"
    """
    done = subprocess.run(
        ["unshare", "--net", "sh", "-ec", script],
        cwd=ANSIBLE,
        env={**os.environ, "HOME": str(tmp_path), "LC_ALL": "C.UTF-8"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    output = " ".join(done.stdout.split())
    assert "other hosts cannot reach 10.0.2.15" in output, done.stdout + done.stderr
    assert "other hosts cannot reach 192.168.56.11" not in output


@pytest.mark.release
def test_a_value_may_use_a_variable_that_only_the_control_hosts_have(tmp_path: Path) -> None:
    variables = 'steersman_client_address={{ public }}\nsteersman_tls_sans=["{{ public }}"]\n'
    done = first_play(tmp_path, "restore.yml", variables + "[control:vars]\npublic=api.example.com")
    assert done.returncode == 0, done.stdout + done.stderr


@pytest.mark.release
def test_a_value_that_is_undefined_on_a_control_host_is_named(tmp_path: Path) -> None:
    done = first_play(tmp_path, "site.yml", 'steersman_tls_sans=["{{ public }}"]')
    assert done.returncode == 2
    assert "steersman_tls_sans cannot be evaluated" in " ".join(done.stdout.split())


@pytest.mark.release
def test_a_blank_repository_and_the_text_false_ask_the_monitoring_role_for_nothing(tmp_path: Path) -> None:
    names = ("Add Grafana's package repository", "Create or replace Prometheus' client certificate")
    role = yaml.safe_load((ANSIBLE / "roles/monitoring/tasks/main.yml").read_text())
    tasks = [{"fail": {"msg": task["name"]}, "when": task["when"]} for task in role if task["name"] in names]
    assert len(tasks) == len(names)
    variables = {"monitoring_grafana_repository": None, "monitoring_grafana": {"rc": 1}, "monitoring_held": {"rc": 0}}
    play = {"hosts": "localhost", "gather_facts": False, "vars": variables, "tasks": tasks}
    (tmp_path / "play.yml").write_text(yaml.safe_dump([play]))
    done = subprocess.run(
        ["ansible-playbook", tmp_path / "play.yml", "-e", "monitoring_new_certificate=false"],
        env={**os.environ, "HOME": str(tmp_path), "LC_ALL": "C.UTF-8"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stdout + done.stderr
