from unittest.mock import Mock

import pytest

from steersman.v1 import cluster_pb2 as pb
from steersman_lab.drill.machines import Machines
from steersman_lab.topology import LabError


def test_ipv6_hosts_are_split_with_ipv6_rules(monkeypatch):
    commands, client = [], Mock(list=lambda _kind: [])
    client.cluster_status().members = [pb.Member(name=name, raft_address=f"[fd00::{name}]:7444") for name in "ab"]
    monkeypatch.setattr(Machines, "_run_on", lambda _self, _host, *lines: commands.extend(lines))
    with Machines("test", client, [], 1).split(["a"]):
        assert commands[-2:] == [
            "ip -6 rule add priority 1 ipproto tcp sport 22 lookup main",
            "ip -6 rule add priority 2 to fd00::b blackhole",
        ]


def test_the_output_of_a_login_script_is_ignored():
    client = Mock(list=lambda _kind: [])
    client.cluster_status().members = []
    machines = Machines("test", client, ["sh", "-c", "echo Welcome to {name}; sh -e && echo Goodbye"], 1)
    machines._addresses["a"] = ""
    assert machines._run_on("a", "printf own", "exit 0") == "own"
    with pytest.raises(LabError, match="exit code 3"):
        machines._run_on("a", "(exit 3)", "true")
