"""The playbooks on bare hosts that have only IPv6, on dual-stack hosts, and on IPv4 hosts that get an IPv6 address as
Vagrant's machines do. The tests follow each other.

test_recovery.py and test_host_networks.py cover `steer cluster` with IPv6.
"""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from steersman_common.network.ipfamilies import family_of, host_port
from steersman_lab.topology import REGISTRY_PORT
from tests.e2e.raised import eventually
from tests.provisioning.commands import AWAIT_NETWORKD, WITHOUT_UDEV, everywhere, give
from tests.provisioning.plays import ROOT, Site

pytestmark = [
    pytest.mark.release,
    pytest.mark.timeout(3600),
    pytest.mark.parametrize("site", ["ipv6", "dual", pytest.param("ipv4", id="vagrant")], indirect=True),
    pytest.mark.usefixtures("cluster"),
]
HOSTS = (3, 2)


def is_dual(site: Site) -> bool:
    return site.topology.ip_family == "dual"


def add_ipv6_addresses(site: Site) -> None:
    """Do what Vagrant's provisioner does. The administrator's machine keeps only IPv4."""
    for host in everywhere(site):
        network = f"[Match]\nName=eth0\n[Network]\nAddress={host.address}/24\n".encode()
        site.on(host, f"cp {give(site, host, '50-vagrant-eth0.network', network)} /etc/systemd/network")
        site.on(
            host,
            f"{WITHOUT_UDEV}; ip -4 address flush dev eth0; systemctl start dbus systemd-networkd; {AWAIT_NETWORKD}",
        )
        script = give(site, host, "add-address", (ROOT / "scripts/vagrant/add-address").read_bytes())
        address = f"fd00:172:29::{host.address.rpartition('.')[2]}"
        site.on(host, f"sh {script} {host.address} {address}")
        group = site.inventory["all"]["children"]["control" if host.role == "control" else "nodes"]
        group["hosts"][host.name] |= {"steersman_address": address, "steersman_client_address": host.address}


def create(site: Site, kind: str, name: str, spec: dict[str, object]) -> None:
    manifest = site.home / "manifest.json"
    metadata = {"name": name, "labels": {"app": name}}
    manifest.write_text(json.dumps({"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec}))
    site.steer("apply", "-f", str(manifest))


def run_pod(site: Site, name: str, node: str, image: str = "busybox") -> None:
    container = {"name": "web", "image": image, "imagePullPolicy": "Always", "command": ["httpd", "-f", "-h", "/etc"]}
    create(site, "Pod", name, {"nodeName": node, "containers": [container]})
    try:
        site.steer("wait", "pod", name, "--for=condition=Ready", "--timeout=60s")
    except AssertionError:
        pytest.fail(site.steer("describe", "pod", name))


def await_service_traffic(site: Site) -> None:
    """Each node's pod reaches the other pod's Service, by name and at every cluster IP."""
    for client, server in (("node-1", "node-2"), ("node-2", "node-1")):
        addresses = json.loads(site.steer("get", "service", server, "-o", "json"))["spec"]["clusterIPs"]
        assert [family_of(address).name for address in addresses] == (["IPv4", "IPv6"] if is_dual(site) else ["IPv6"])
        for target in (server, *addresses):
            fetch = (
                "exec",
                client,
                "--",
                "sh",
                "-c",
                f"timeout 5 wget -qO- 'http://{host_port(target, 80)}/hostname'; true",
            )
            eventually(
                lambda fetch=fetch, server=server: server in site.steer(*fetch), f"{client} reaches {target}", every=1
            )


@pytest.fixture(scope="module")
def cluster(site: Site) -> None:
    if site.topology.ip_family == "ipv4":
        add_ipv6_addresses(site)
    site.inventory["all"]["vars"]["steersman_ip_family"] = "dual" if is_dual(site) else "ipv6"
    site.must_play("site.yml")
    for node in site.topology.workers:
        run_pod(site, node.name, node.name)
        spec = {"selector": {"app": node.name}, "ports": [{"port": 80}], "ipFamilyPolicy": "PreferDualStack"}
        create(site, "Service", node.name, spec)


def test_pods_on_two_nodes_reach_services(site: Site) -> None:
    if site.topology.ip_family == "ipv6":
        assert site.on(site.topology.workers[0], "ip -4 -o address show scope global") == ""
    await_service_traffic(site)


def test_a_second_run_changes_nothing(site: Site) -> None:
    again = site.must_play("site.yml")
    assert set(again.changed.values()) == {0}, again.output


def test_the_wrong_family_is_reported(site: Site) -> None:
    result = site.play("site.yml", steersman_ip_family="ipv6" if is_dual(site) else "dual")
    assert "steersman_address is " in result.one_line
    assert set(result.changed.values()) == {0}


def test_the_kubeconfig_and_prometheus_work(site: Site) -> None:
    done = site.run("kubectl", "--kubeconfig", str(site.secrets / "kubeconfig"), "get", "nodes")
    assert done.returncode == 0, done.stderr
    site.await_scraped()


@pytest.mark.parametrize("form", ["name", "literal"])
def test_an_image_is_pulled_over_ipv6(site: Site, form: str) -> None:
    if site.topology.ip_family == "ipv4":
        pytest.skip("the registry has no IPv6 address")
    node, address = site.topology.workers[0], site.topology.addresses(site.topology.registry.address)[-1]
    registry = host_port("registry.example" if form == "name" else address, REGISTRY_PORT)
    settings = give(site, node, "hosts.toml", f'server = "http://{registry}"\n'.encode())
    site.on(node, f"echo {address} registry.example >>/etc/hosts")
    site.on(node, f"install -D {settings} '/etc/containerd/certs.d/{registry}/hosts.toml'")
    run_pod(site, form, node.name, f"{registry}/library/busybox")


def test_a_backup_is_restored(site: Site, tmp_path: Path) -> None:
    site.must_play("backup.yml", backup=str(tmp_path / "backup"))
    site.steer("delete", "service", "node-1")
    site.must_play("restore.yml", backup=str(tmp_path / "backup"))
    await_service_traffic(site)
