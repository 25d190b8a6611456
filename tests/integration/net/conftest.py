"""Three hosts in network namespaces on a bridge in a fourth, each with a real `PodNetwork`, and pods as bare namespaces."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import subprocess
import time
import urllib.error
import urllib.request
from collections.abc import AsyncIterator, Container, Iterator
from concurrent.futures import Future
from ipaddress import ip_network
from pathlib import Path
from threading import Thread
from typing import Any

import pytest

from steersman.clock import SystemClock, SystemEntropy
from steersman.types import EndpointSlice, Node, Service
from steersman.types.core import ContainerPort
from steersman_common.annotations import ANNOUNCED_BY
from steersman_common.network.ipfamilies import IPV4, IPV6, IPV6_POD_RANGE, IPV6_SERVICE_RANGE
from steersman_net.ipam import Ipam
from steersman_net.kernel.netns import enter
from steersman_net.network import PodNetwork
from steersman_net.view import DualStack, HostNetwork, NetworkView
from tests.support.patience import PATIENCE_S

NETNS = Path("/run/netns")
DNS_IP = "10.96.0.10"


def ip(*args: str, netns: str = "") -> str:
    command = ["ip", *(["-n", netns] if netns else []), *args]
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def inside(netns: str, job: Any, *args: Any) -> Any:
    """Run `job(*args)` in a thread that lives in the namespace; its result or its exception."""
    result: Future[Any] = Future()

    def run() -> None:
        try:
            fd = os.open(NETNS / netns, os.O_RDONLY)
            try:
                enter(fd)
            finally:
                os.close(fd)
            result.set_result(job(*args))
        except BaseException as error:
            result.set_exception(error)

    thread = Thread(target=run, daemon=True)
    thread.start()
    return result.result(timeout=PATIENCE_S)


async def in_netns(netns: str, job: Any, *args: Any) -> Any:
    return await asyncio.to_thread(inside, netns, job, *args)


class Pod:
    def __init__(self, name: str, host: Host, netns: str, *addresses: str) -> None:
        self.uid, self.name, self.host, self.netns, self.address = name, name, host, netns, addresses[-1]
        self.addresses = addresses


class Host:
    def __init__(self, number: int, prefix: str, folder: Path, with_dns: Container[int], ip_family: str) -> None:
        self.name = f"node-{number}"
        self.state = folder / self.name
        self.state.mkdir()
        self.netns = f"{prefix}-h{number}"
        self.address = f"172.29.77.{100 + number}"
        self.pod_cidr = f"10.244.{number}.0/24"
        self.dns_ip = DNS_IP if number in with_dns else ""
        self.used: dict[str, str] = {}
        self.ipv6 = f"fd00:77::{100 + number}"
        self.addresses = {"ipv4": [self.address], "dual": [self.address, self.ipv6], "ipv6": [self.ipv6]}[ip_family]
        self.dual_stack = DualStack(f"fd00:10:244:{number}::/64", IPV6_POD_RANGE, IPV6_SERVICE_RANGE)
        self.ranges: dict[str, Any] = {"dual_stack": self.dual_stack} if ip_family == "dual" else {}
        if ip_family == "ipv6":
            self.address, self.pod_cidr, self.dns_ip = (
                self.ipv6,
                self.dual_stack.pod_cidr,
                self.dns_ip and "fd00:10:96::a",
            )
            self.ranges = {"cluster_cidr": IPV6_POD_RANGE, "service_cidr": IPV6_SERVICE_RANGE}
        self.network = self.make_network()

    @property
    def pod_cidrs(self) -> list[str]:
        return [cidr for _, cidr in self.network.host.stacks(self.pod_cidr)]

    def make_network(self, **settings: Any) -> PodNetwork:
        where = {"netns": str(NETNS / self.netns), "state_dir": str(self.state)}
        described = HostNetwork(
            self.name, self.address, dns_ip=self.dns_ip, kubelet_port=10250, **where, **(self.ranges | settings)
        )
        return PodNetwork(described, SystemClock())

    def node(self) -> Node:
        return Node.from_dict(
            {
                "metadata": {"name": self.name},
                "spec": {"podCIDR": self.pod_cidr, "podCIDRs": self.pod_cidrs},
                "status": {"addresses": [{"type": "InternalIP", "address": address} for address in self.addresses]},
            }
        )


class LinkedHosts:
    """The hosts, what the cluster looks like, and pods made on demand."""

    ip = staticmethod(ip)
    in_netns = staticmethod(in_netns)

    def __init__(self, folder: Path, ip_family: str = "ipv4") -> None:
        self.ip_family = ip_family
        self.family = IPV4 if ip_family == "ipv4" else IPV6  # of servers, EndpointSlices and `Pod.address`
        self.folder = folder
        self.entropy = SystemEntropy()
        self.prefix = f"stn{self.entropy.suffix()}"
        self.switch = f"{self.prefix}-sw"
        self.made: list[str] = []
        self.hosts: list[Host] = []
        self.nodes: dict[str, Node] = {}
        self.services: dict[str, Service] = {}
        self.slices: dict[str, EndpointSlice] = {}

    def netns(self, name: str) -> str:
        ip("netns", "add", name)
        self.made.append(name)
        ip("link", "set", "lo", "up", netns=name)
        return name

    def build(self, hosts: int, with_dns: Container[int] = ()) -> None:
        self.netns(self.switch)
        # Without a fixed MAC, a bridge takes its ports' lowest, and forgets its neighbours whenever that changes.
        ip("link", "add", "sw0", "address", "02:00:00:00:77:fe", "type", "bridge", netns=self.switch)
        ip("link", "set", "sw0", "up", netns=self.switch)
        for number in range(1, hosts + 1):
            host = Host(number, self.prefix, self.folder, with_dns, self.ip_family)
            self.netns(host.netns)
            self.hosts.append(host)
            self.nodes[host.name] = host.node()
            port = f"h{number}"
            ip("link", "add", port, "type", "veth", "peer", "name", "eth0", "netns", host.netns, netns=self.switch)
            ip("link", "set", port, "master", "sw0", "up", netns=self.switch)
            for address in host.addresses:
                prefix = (f"{address}/64", "nodad") if ":" in address else (f"{address}/24",)
                ip("addr", "add", *prefix, "dev", "eth0", netns=host.netns)
            ip("link", "set", "eth0", "up", netns=host.netns)

    @property
    def view(self) -> NetworkView:
        return NetworkView(self.nodes, self.services, self.slices, {"default"})

    async def sync(self) -> None:
        for host in self.hosts:
            await host.network.sync(self.view)

    async def pod(self, host: Host, *ports: dict[str, Any]) -> Pod:
        uid = self.entropy.uid()
        netns = self.netns(f"{self.prefix}-{uid[:8]}")
        address = Ipam(host.pod_cidr).allocate(uid, host.used).address
        host.used[uid] = address
        second = [str(ip_network(cidr)[int(address.rpartition(".")[2])]) for cidr in host.pod_cidrs[1:]]
        published = [ContainerPort.from_dict(port) for port in ports]
        await host.network.attach(uid, str(NETNS / netns), address, published, *second)
        return Pod(uid, host, netns, address, *second)

    def service(self, name: str, cluster_ip: str, port: int, pods: list[Pod], target: int, **spec: Any) -> None:
        protocol, balancer = spec.pop("protocol", "TCP"), spec.pop("balancer", "")
        annotations = {ANNOUNCED_BY: spec.pop("announcer", "")}
        node_port = spec.pop("node_port", 0)
        key = f"default/{name}"
        ports = [{"name": "p", "port": port, "protocol": protocol, "nodePort": node_port}]
        self.services[key] = Service.from_dict(
            {
                "metadata": {"name": name, "namespace": "default", "annotations": annotations},
                "spec": {"clusterIP": cluster_ip, "ports": ports, **spec},
                "status": {"loadBalancer": {"ingress": [{"ip": balancer}] if balancer else []}},
            }
        )
        self.endpoints(name, pods, target, protocol)

    def endpoints(self, name: str, pods: list[Pod], target: int, protocol: str = "TCP") -> None:
        self.slices[f"default/{name}-a"] = EndpointSlice.from_dict(
            {
                "metadata": {
                    "name": f"{name}-a",
                    "namespace": "default",
                    "labels": {"kubernetes.io/service-name": name},
                },
                "addressType": self.family.name,
                "ports": [{"name": "p", "port": target, "protocol": protocol}],
                "endpoints": [
                    {"addresses": [pod.address], "nodeName": pod.host.name, "conditions": {"ready": True}}
                    for pod in pods
                ],
            }
        )

    def destroy(self) -> None:
        for name in reversed(self.made):
            with contextlib.suppress(subprocess.CalledProcessError):
                ip("netns", "del", name)


@pytest.fixture
def ip_family() -> str:
    return "ipv4"


@pytest.fixture
def unowned_tables(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let the test damage our tables, as on a host without owned tables. Name this fixture before `world`."""
    monkeypatch.setattr("steersman_net.kernel.ownership.is_supported", lambda _nft: False)


@pytest.fixture
def bare_world(request: pytest.FixtureRequest, tmp_path: Path, ip_family: str) -> Iterator[LinkedHosts]:
    """Three hosts on one segment, no pod network yet.

    A DNS server, which also answers health checks, is a process to start: only the hosts whose numbers a test names in
    `@pytest.mark.dns` have one.
    """
    marker = request.node.get_closest_marker("dns")
    world = LinkedHosts(tmp_path, ip_family)
    try:
        world.build(3, marker.args if marker else ())
        yield world
    finally:
        world.destroy()


@pytest.fixture
async def world(bare_world: LinkedHosts) -> AsyncIterator[LinkedHosts]:
    """Three hosts with their pod networks started and knowing each other."""
    try:
        for host in bare_world.hosts:
            await host.network.start(host.pod_cidr)
        await bare_world.sync()
        yield bare_world
    finally:
        for host in bare_world.hosts:
            await host.network.stop(leave_pods=False)


def health(address: str) -> tuple[int, int]:
    """Status and endpoints, as soon as somebody listens."""
    deadline = time.monotonic() + PATIENCE_S
    while True:
        try:
            answer = urllib.request.urlopen(f"http://{address}:31000/healthz", timeout=PATIENCE_S)
        except urllib.error.HTTPError as error:
            answer = error
        except urllib.error.URLError:
            assert time.monotonic() < deadline
            time.sleep(0.05)
            continue
        return answer.status, json.load(answer)["localEndpoints"]
