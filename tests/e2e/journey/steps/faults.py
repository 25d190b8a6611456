"""What happens to hosts. A fault is either short, or lasts until the owner should have got its message."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import Final

from steersman.types import Node
from steersman_lab import faults
from steersman_lab.topology import GRPC_PORT, RAFT_PORT, REST_PORT
from tests.e2e.injection import dropping
from tests.e2e.journey.cluster import PRESSURE_PERIOD_S
from tests.e2e.journey.excuses import BOOT_S
from tests.e2e.journey.owner import Owner
from tests.e2e.journey.plan import CORDONS, HOSTS, step
from tests.e2e.journey.record import FRONT, LEDGER, MONITORING, NOTES, SHOP, SHOP_SERVERS, SITE, WEB, Disruption, Kind
from tests.e2e.monitored.applications import host_of
from tests.e2e.monitored.traffic import fetch

LONG_SILENCE_S: Final = 120  # longer than an autoscaler's window, and than the alerts' memory of a series
EVICTING_SHARE: Final = 0.93


def expect_back(owner: Owner, *nodes: str, within_s: float = BOOT_S) -> None:
    """Wait until nodes take pods and visitors again."""

    def are_back() -> bool:
        for name in nodes:
            node = owner.client.get(Node, name)
            taints = [taint.key for taint in node.spec.taints if not taint.key.endswith("/unschedulable")]
            assert node.ready, f"{name} is not Ready"
            assert not taints, f"{name} has {taints}"
            address = owner.cluster.topology.host(name).address
            if WEB.name in owner.journey.visitors:
                fetch(address, 80, "/", host=host_of(WEB.name), timeout_s=3)
            else:
                fetch(address, 443, "/health", host=host_of(SHOP.name), timeout_s=3)
        return True

    if owner.expect(f"{', '.join(nodes)} back", are_back, within_s):
        for disruption in owner.record.of_hosts():
            if disruption.subject in nodes and disruption.ended < time.time():
                disruption.repaired = min(disruption.repaired, time.time())


@contextmanager
def switched_off(owner: Owner, *hosts: str) -> Iterator[Disruption]:
    """Cut the power of hosts, and yield the first one's disruption."""
    disruptions = []
    with ExitStack() as stack:
        for host in hosts:
            disruptions.append(stack.enter_context(owner.disrupting(Kind.DOWN, host)))
            owner.lead_visitors_away(host)
            owner.cluster.power_off(host)
            stack.callback(owner.cluster.power_on, host)
        yield disruptions[0]


@contextmanager
def _silent(owner: Owner, node: str) -> Iterator[Disruption]:
    """The host's pods and its proxy stay reachable, and the site's visitors happen to use its address."""
    topology = owner.cluster.topology
    owner.lead_visitors_away(node)
    owner.journey.visitors[SITE.name].entry = node
    ports = (GRPC_PORT, RAFT_PORT, REST_PORT)
    with (
        owner.disrupting(Kind.SILENT, node) as disruption,
        dropping(topology, topology.host(node), topology.hosts, tcp_ports=ports),
    ):
        yield disruption
    expect_back(owner, node)


def _last(owner: Owner, disruption: Disruption) -> None:
    if owner.random.random() < 0.4:
        owner.pause(owner.random.uniform(5, 40))
    else:
        owner.wait_for_message(disruption)
        owner.pause(owner.random.uniform(0, 30))


@step(HOSTS)
def short_cut(owner: Owner) -> None:
    """The node of the pod without a probe loses the control plane for just long enough to have its pods replaced."""
    with _silent(owner, owner.node_of(FRONT.name)):
        owner.pause(owner.random.uniform(20, 45))


@step(HOSTS, delay_s=10)
def long_cut(owner: Owner) -> None:
    with _silent(owner, owner.random.choice(owner.cluster.nodes)) as disruption:
        owner.wait_for_message(disruption, LONG_SILENCE_S)


@step(HOSTS)
def unplug(owner: Owner) -> None:
    node = owner.any_node(LEDGER.name, FRONT.name, MONITORING)
    topology = owner.cluster.topology
    with owner.disrupting(Kind.DOWN, node) as disruption:
        owner.lead_visitors_away(node)
        with faults.link_down(topology, topology.host(node)):
            _last(owner, disruption)
    expect_back(owner, node)


@step(HOSTS)
def power_cut(owner: Owner) -> None:
    """In a lab, a member may share the node's fuse."""
    node = owner.any_node(LEDGER.name, NOTES.name, SITE.name, SHOP_SERVERS.name, MONITORING)
    hosts = [node]
    if node not in owner.cluster.members and len(owner.cluster.members) > 1 and owner.random.random() < 0.5:
        hosts.append(owner.random.choice(owner.cluster.members))
    with switched_off(owner, *hosts) as disruption:
        _last(owner, disruption)
    expect_back(owner, node)


@step(HOSTS, CORDONS)
def blackout(owner: Owner) -> None:
    cluster = owner.cluster
    with owner.disrupting(Kind.NO_MEMBERS), switched_off(owner, *dict.fromkeys([*cluster.nodes, *cluster.members])):
        owner.pause(owner.random.uniform(5, 20))
    expect_back(owner, *cluster.nodes)


@step(HOSTS, delay_s=0)
def stop_members(owner: Owner) -> None:
    """The outage begins late enough for the messages of other steps to have been sent."""
    owner.pause(owner.random.uniform(45, 70))
    with owner.disrupting(Kind.NO_MEMBERS) as disruption, owner.cluster.members_stopped():
        owner.wait_for_message(disruption, LONG_SILENCE_S + 30)
    expect_back(owner, *owner.cluster.nodes)


@step(HOSTS)
def full_disk(owner: Owner) -> None:
    node = owner.any_node(LEDGER.name, NOTES.name, WEB.name)
    disk = owner.cluster.disks[node]
    with owner.disrupting(Kind.FULL, node) as disruption:
        try:
            if owner.random.random() < 0.5:
                disk.fill_regardless(EVICTING_SHARE)
            else:
                with suppress(AssertionError):  # the node has freed a block meanwhile
                    disk.fill_completely()
            owner.say(f"the disk is {disk.used_share():.0%} full")
            _last(owner, disruption)
        finally:
            disk.make_room()
    expect_back(owner, node, within_s=BOOT_S + PRESSURE_PERIOD_S)
