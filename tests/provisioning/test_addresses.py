"""An installed control host and a worker get new addresses."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest

from steersman_lab import network
from steersman_lab.topology import SEGMENT, Host
from tests.e2e.raised import eventually
from tests.peers.kubectl.versions import UNPACKED
from tests.provisioning.commands import STEER, everywhere, fails, give, join
from tests.provisioning.plays import Site

pytestmark = [pytest.mark.release, pytest.mark.timeout(1800)]
HOSTS = (1, 1)
KUBECTL = "/opt/kubectl --request-timeout 5s"


def move(site: Site, host: Host, *numbers: int) -> Host:
    """Replace a host's addresses, and return the host at the first one."""
    added = (f"ip address add {SEGMENT[number]}/24 dev eth0" for number in numbers)
    network.shell(site.topology.namespace(host), "; ".join(("ip -4 address flush dev eth0", *added)))
    return replace(host, address=str(SEGMENT[numbers[0]]))


def wait_for_node(site: Site, control: Host, host: Host) -> None:
    def has_moved() -> bool:
        row = site.on(control, f"{KUBECTL} get node {host.name} -o wide").split()
        pod = site.on(control, f"{KUBECTL} get pod {host.name} -o jsonpath='{{..podIP}} {{..restartCount}}'")
        return "Ready" in row and host.address in row and pod == f"{host.address} 0"

    eventually(has_moved, f"{host.name} and its hostNetwork pod are at {host.address}", every=2)


def test_installed_hosts_follow_new_addresses(site: Site) -> None:
    control, worker = everywhere(site)
    site.unpack("package")
    site.on(control, f"chmod +x {give(site, control, 'kubectl', UNPACKED.read_bytes())}")
    created = json.loads(
        site.on(control, f"{STEER} cluster init --registry-mirror docker.io={site.lab.mirror} -o json")
    )
    site.on(worker, join(site, created["join"]["token"]))
    for host in (control, worker):
        spec = json.dumps(
            {"spec": {"nodeName": host.name, "hostNetwork": True, "tolerations": [{"operator": "Exists"}]}}
        )
        site.on(control, f"{KUBECTL} run {host.name} --image busybox --overrides '{spec}' --command -- sleep 9999")
    site.on(control, "steer wait pod --all --for=condition=Ready --timeout=2m")

    worker = move(site, worker, 151)
    wait_for_node(site, control, worker)

    for number in (61, 62):
        control = move(site, control, number)
        wait_for_node(site, control, control)
    assert f"{control.address}:7444" in site.on(control, "steer cluster members -o json")
    assert f"https://{control.address}:6443" in site.on(control, "steer kubeconfig")
    for host in (control, worker):
        eventually(
            lambda host=host: "reconnect CONTROL_ADDRESS" in site.on(host, "steer doctor; true"), "doctor names it"
        )
    assert "repeat this command" in fails(site, worker, f"steer cluster reconnect {SEGMENT[63]} --timeout 3s")
    site.on(worker, f"steer cluster reconnect {control.address}")
    wait_for_node(site, control, worker)

    control = move(site, control, 71, 72)  # no clear choice
    site.on(control, "systemctl restart steersman-control")
    for command in ("steer doctor", "steer cluster init"):
        assert "steer cluster reconnect --address" in site.on(control, f"{command} 2>&1; true")
    eventually(lambda: "reconnect --address" in site.on(control, "journalctl -u steersman-control"), "the log has it")
    site.on(control, f"steer cluster reconnect --address {control.address}")
    site.on(worker, f"steer cluster reconnect {control.address}")
    assert json.loads(site.on(control, "steer cluster init -o json"))["address"] == control.address
    for host in (control, worker):
        wait_for_node(site, control, host)
    eventually(lambda: site.on(control, "steer doctor --only cluster"), "the cluster has no errors", every=2)
