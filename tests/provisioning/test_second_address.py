"""Hosts with a public and a private interface, and the real ufw and firewalld. They start on the public network, and move.

The LAN on a third interface lies in the default pod range.
"""

from __future__ import annotations

import json
import subprocess

import pytest

from steersman_lab import network
from steersman_lab.topology import Host
from tests.e2e.raised import eventually
from tests.provisioning.commands import STEER, WITHOUT_UDEV, everywhere, fails, give, steer
from tests.provisioning.plays import Site

pytestmark = [pytest.mark.release, pytest.mark.timeout(1800)]
HOSTS = (3, 1)
PACKAGES = ("firewalld", "ufw")
PUBLIC, PRIVATE, VPN, LAN = "203.0.113", "10.0.0", "100.64.0", "10.244.0"
NETWORKS = {"wan": PUBLIC, "private": PRIVATE, "vpn": VPN, "lan": LAN}
MEMBER_PORTS = [6443, 7443, 7444, 7445]
UFW = "systemctl mask --now firewalld; ufw allow 22/tcp; ufw --force enable"
FIREWALLD = f"{WITHOUT_UDEV}; systemctl start dbus firewalld"


def at(site: Site, host: Host, prefix: str) -> str:
    return f"{prefix}.{11 + everywhere(site).index(host)}"


def connect_networks(site: Site) -> None:
    for name, prefix in NETWORKS.items():
        script = [f"ip link add {name} up type bridge", f"ip address add {prefix}.1/24 dev {name}"]
        for index, host in enumerate(everywhere(site)):
            namespace = site.topology.namespace(host)
            script += [
                f"ip link add {name}{index} up master {name} type veth peer name {name} netns {namespace}",
                f"ip -n {namespace} address add {at(site, host, prefix)}/24 dev {name}",
                f"ip -n {namespace} link set {name} up",
            ]
        network.shell(site.topology.switch, "; ".join(script))


def open_ports(site: Site, address: str, ports: list[int]) -> list[int]:
    """The ports that accept a connection from the switch."""
    connect = ("timeout", "2", "bash", "-c")
    commands = {port: site.lab.inside(*connect, f": </dev/tcp/{address}/{port}") for port in ports}
    return [port for port in ports if not subprocess.run(commands[port], capture_output=True, check=False).returncode]


def join(site: Site, host: Host, through: str, *options: str) -> None:
    role = "--control" if "--control" in options else ""
    token = json.loads(steer(site, f"token create {role} -o json"))["joinToken"]
    site.on(host, f"echo {token} | {STEER} cluster join {through} {' '.join(options)}")


def start_pod(site: Site, host: Host) -> None:
    container = {"name": "web", "image": "busybox", "command": ["httpd", "-f", "-h", "/etc"]}
    spec = {"nodeName": host.name, "terminationGracePeriodSeconds": 0, "containers": [container]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": host.name}, "spec": spec}
    steer(site, f"apply -f {give(site, site.topology.controls[0], 'pod.json', json.dumps(pod).encode())}")
    steer(site, f"wait pod {host.name} --for=condition=Ready --timeout=120s")


def await_working_pods(site: Site) -> None:
    """Each pod reaches the next pod and the API, and none has restarted."""
    pods = json.loads(steer(site, "get pods -o json"))["items"]
    for pod, other in zip(pods, [*pods[1:], pods[0]], strict=True):
        fetch = f"timeout 5 wget -qO- http://{other['status']['podIP']}/hosts"
        script = f"{fetch} && timeout 5 nc $KUBERNETES_SERVICE_HOST 443 -e true && echo fine"
        command = f"exec {pod['metadata']['name']} -- sh -c '{script}' || true"
        eventually(lambda command=command: "fine" in steer(site, command), command, every=2)
        assert pod["status"]["containerStatuses"][0]["restartCount"] == 0


def addresses(site: Site, host: Host) -> dict[str, str]:
    node = json.loads(steer(site, f"get node {host.name} -o json"))
    return {entry["type"]: entry["address"] for entry in node["status"]["addresses"] if entry["type"] != "Hostname"}


def test_a_cluster_moves_from_the_public_network_to_a_private_one(site: Site) -> None:
    first, second, third, worker = everywhere(site)
    site.unpack("package")
    connect_networks(site)
    for host in everywhere(site):
        site.on(host, f"set -e; {FIREWALLD if host == second else UFW}")
    rules = {first: "ufw status", second: "firewall-cmd --permanent --list-all-zones"}
    original_rules = {host: site.on(host, command) for host, command in rules.items()}

    init = f"{STEER} cluster init --address {at(site, first, PUBLIC)} --registry-mirror docker.io={site.lab.mirror}"
    assert f"its subnet {LAN}.0/24 on lan" in fails(site, first, f"{init} --cluster-cidr {LAN}.0/16")
    site.on(first, f"{init} --no-encrypt-pod-traffic --node-flag=--kubelet-listen={at(site, first, PUBLIC)}:10250")
    join(site, worker, at(site, first, PUBLIC), "--address", at(site, worker, PUBLIC))
    assert f"{at(site, worker, PUBLIC)}:10250" in site.on(worker, "ss -ltn")
    for host in (first, worker):
        start_pod(site, host)
        assert open_ports(site, at(site, host, LAN), [22]) == [22]
    assert open_ports(site, at(site, first, PUBLIC), MEMBER_PORTS) == MEMBER_PORTS
    assert "open to everyone: TCP 6443, 7443, 7444, 7445, 10256" in site.on(first, "steer doctor; true")

    site.on(first, "ip link add island up type veth; ip address add 192.168.9.11/24 dev island")
    assert "cannot exchange packets" in fails(site, first, "steer cluster init --address 192.168.9.11")

    moved = json.loads(site.on(first, f"steer cluster init --address {at(site, first, PRIVATE)} -o json"))
    assert moved["warnings"] == []
    site.on(worker, "systemctl restart steersman-node")  # it must not need the public address
    site.on(worker, f"steer cluster reconnect --address {at(site, worker, PRIVATE)}")
    for host in (first, worker):
        assert addresses(site, host) == {"InternalIP": at(site, host, PRIVATE), "ExternalIP": at(site, host, PUBLIC)}
    await_working_pods(site)
    site.on(first, f"curl -s --cacert /etc/steersman/pki/ca.crt https://{at(site, first, PUBLIC)}:6443/version")
    steer(site, f"exec {first.name} -- timeout 5 nc {at(site, first, PRIVATE)} 6443 -e true")

    for host in (second, third):
        join(site, host, at(site, first, PRIVATE), "--control")
    start_pod(site, second)
    for host in (first, second):
        assert open_ports(site, at(site, host, PRIVATE), [*MEMBER_PORTS, 10256]) == [*MEMBER_PORTS, 10256]
        assert open_ports(site, at(site, host, PUBLIC), [22, *MEMBER_PORTS, 10250, 10256]) == [22]
        assert open_ports(site, at(site, host, VPN), [22, 6443]) == [22]
        assert "open to everyone" not in site.on(host, "steer doctor; true")

    steer(site, f"cluster transfer-leader {first.name}")  # so that a follower moves
    join(site, second, at(site, first, PRIVATE), "--control", "--address", at(site, second, VPN))
    site.on(second, "systemctl restart steersman-control steersman-node; steer cluster init")
    assert f"{at(site, second, VPN)}:7444" in steer(site, "cluster members -o json")
    assert open_ports(site, at(site, second, VPN), MEMBER_PORTS) == MEMBER_PORTS
    assert open_ports(site, at(site, second, PRIVATE), [22, 6443]) == [22]
    await_working_pods(site)

    steer(site, "delete pods --all")
    for host in (second, first):
        site.on(host, "steer cluster uninstall --force --yes")
        assert site.on(host, rules[host]) == original_rules[host]
