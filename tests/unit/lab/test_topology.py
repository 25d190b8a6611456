from pathlib import Path

import pytest

from steersman_lab import network
from steersman_lab.topology import LabError, Topology


def test_every_host_has_its_own_name_address_and_namespace() -> None:
    topology = Topology(control=9, nodes=100)
    hosts = topology.hosts
    assert len({host.address for host in hosts}) == len({topology.namespace(host) for host in hosts}) == 109


def test_a_topology_survives_its_file() -> None:
    topology = Topology("other", 1, 2, 7000, 7001, ("--log-level", "DEBUG"), (), prometheus_port=7002)
    assert Topology.from_dict(topology.to_dict()) == topology


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"control": 2}, "odd number"),
        ({"control": 11}, "odd number from 1 to 9"),
        ({"nodes": 101}, "0 to 100"),
        ({"store": "files"}, "use embedded or etcd"),
        ({"name": "Lab"}, "lower-case"),
        ({"name": "a/../b"}, "lower-case"),
        ({"grpc_port": 70000}, "from 1 to 65535"),
        ({"grpc_port": 7443, "rest_port": 7443}, "different ports"),
        ({"prometheus_port": 6443}, "--rest-port and --prometheus-port are both 6443"),
    ],
)
def test_an_impossible_lab_is_refused_with_what_is_possible(arguments: dict, message: str) -> None:
    with pytest.raises(LabError, match=message):
        Topology(**arguments)


def test_a_lab_that_is_watched_has_one_host_more_which_stays() -> None:
    topology = Topology(prometheus_port=9090)
    assert {host.name for host in topology.hosts} - {host.name for host in Topology().hosts} == {"monitoring"}
    with pytest.raises(LabError, match="monitoring host cannot be removed"):
        topology.without("monitoring")


def test_hosts_come_and_go_and_numbers_are_not_used_again_while_there_are_others() -> None:
    topology, host = Topology(control=3, nodes=1).with_another("control")
    assert (host.name, host.address) == ("control-4", "172.29.0.14")
    topology = topology.without("control-4").without("control-1")
    assert [one.name for one in topology.controls] == ["control-2", "control-3"]
    assert [one.name for one in topology.founders] == ["control-1", "control-2", "control-3"]
    for number in (5, 6, 7, 8, 9, 1, 4):
        topology, host = topology.with_another("control")
        assert host.name == f"control-{number}"
    with pytest.raises(LabError, match="already has the maximum"):
        topology.with_another("control")
    assert Topology.from_dict(topology.to_dict()) == topology
    old = Topology().to_dict()
    del old["added"], old["removed"]
    assert Topology.from_dict(old) == Topology()


@pytest.mark.parametrize(
    ("topology", "name", "message"),
    [
        (Topology(control=1), "control-1", "add-host --control"),
        (Topology(store="etcd"), "control-2", "member of the lab's etcd cluster"),
        (Topology(nodes=1), "node-2", "no host 'node-2'"),
    ],
)
def test_a_host_that_is_needed_stays(topology: Topology, name: str, message: str) -> None:
    with pytest.raises(LabError, match=message):
        topology.without(name)


def test_an_unknown_host_is_refused_with_the_known_ones() -> None:
    with pytest.raises(LabError, match="hosts are: control-1, node-1"):
        Topology(control=1, nodes=1).host("node-9")


def test_every_namespace_of_a_lab_is_known_as_its_own(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """`steer lab down` finds them by name."""
    monkeypatch.setattr(network, "NETNS", tmp_path)
    topology = Topology("one", prometheus_port=9090)
    made = {topology.switch, *map(topology.namespace, topology.hosts)}
    for name in (*made, "st-one-more-node-1", "st-ones-node-1"):
        (tmp_path / name).touch()
    assert set(network.namespaces("one")) == made
