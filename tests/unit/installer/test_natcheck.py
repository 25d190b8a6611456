"""What a host is told about NAT before it joins."""

from __future__ import annotations

import pytest

from steersman.v1 import node_pb2
from steersman_cli.machine.jointokens import JoinToken
from steersman_common.network.nat import Addresses
from steersman_installer import bootstrap
from steersman_installer.bootstrap import Bootstrap, UnreachableError
from steersman_installer.host import InstallError
from steersman_installer.natcheck import Situation, check_member, check_node

VPS = Addresses("vps", "203.0.113.1")
OTHER_VPS = Addresses("other-vps", "203.0.113.2")
CLOUD = Addresses("cloud", "10.0.0.11", external="203.0.113.11")
OFFICE = Addresses("office", "10.1.0.5")
HOME = Addresses("home", "192.168.1.10", observed="198.51.100.1")
SAME_HOME = Addresses("same-home", "192.168.1.11", observed="198.51.100.1")
OTHER_HOME = Addresses("other-home", "192.168.1.10", observed="198.51.100.2")


def situation(own, *nodes, gateway="", **protection) -> Situation:
    offer = node_pb2.PrepareJoinResponse(
        members=["10.0.0.11:7443"],
        nodes=[node_pb2.NodeAddresses(**node._asdict()) for node in nodes],
        protection=node_pb2.PodNetworkProtection(**protection),
    )
    return Situation(own, offer, gateway)


@pytest.mark.parametrize(
    "given",
    [
        situation(HOME, VPS),
        situation(VPS, CLOUD, gateway="203.0.113.11"),
        situation(OFFICE, CLOUD._replace(external=""), gateway="203.0.113.11"),
    ],
)
def test_nat_without_encryption_is_refused_with_the_command_unless_the_node_is_installed(given):
    with pytest.raises(InstallError, match=r"nothing was changed.*NAT separates.*cluster init --encrypt-pod-traffic"):
        check_node(given, is_installed=False)
    assert "NAT separates" in check_node(given, is_installed=True)[0]


@pytest.mark.parametrize(
    "given",
    [
        situation(OFFICE, CLOUD),
        situation(HOME, SAME_HOME, gateway="203.0.113.11"),  # the control host runs no pods
        situation(HOME, VPS, SAME_HOME, encrypt=True),
        situation(HOME, CLOUD, gateway="203.0.113.11", encrypt=True),
        situation(VPS, OTHER_VPS, encrypt=True),
        Situation(HOME._replace(observed=""), node_pb2.PrepareJoinResponse()),
    ],
)
def test_a_layout_that_works_gets_no_warning(given):
    assert check_node(given, is_installed=False) == []


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        (situation(HOME, VPS, OTHER_HOME, encrypt=True), "behind different NATs. If so, connect the nodes with a VPN"),
        (situation(HOME, OFFICE, gateway="203.0.113.11", encrypt=True), "--node-external-ip"),
        (situation(HOME, VPS, allowed_sources=["198.51.100.0/24"]), "NAT separates"),
        (situation(VPS, HOME), "NAT separates home (192.168.1.10, seen from outside as 198.51.100.1) from vps"),
        (situation(HOME, SAME_HOME._replace(observed="198.51.100.9")), "may not reach"),  # a pool of public addresses
    ],
)
def test_a_doubt_or_another_nodes_fault_is_only_a_warning(given, expected):
    (warning,) = check_node(given, is_installed=False)
    assert expected in warning


def test_a_control_host_cannot_join_across_nat():
    check_member(situation(OFFICE, CLOUD))
    for given in (situation(HOME, VPS, encrypt=True), situation(VPS, gateway="203.0.113.11")):
        with pytest.raises(InstallError, match="cannot be separated by NAT"):
            check_member(given)


OWN = ["10.0.0.11:7443", "10.0.0.12:7443"]
PUBLIC = ["203.0.113.11:7443", "203.0.113.12:7443"]


@pytest.mark.parametrize(
    ("answering", "servers", "gateway", "leader"),
    [(PUBLIC, PUBLIC, "203.0.113.11", PUBLIC[1]), ([*OWN, *PUBLIC], [*OWN, PUBLIC[0]], "", OWN[1])],
)
def test_a_join_through_a_followers_public_address_finds_the_leader_and_keeps_that_address(
    monkeypatch, answering, servers, gateway, leader
):
    def pinned_ca(server, *_):
        if server not in answering:
            raise UnreachableError(server, TimeoutError())

    def ask(server, *_):
        pinned_ca(server)
        return node_pb2.PrepareJoinResponse(
            members=OWN, external_members=PUBLIC, from_leader=server.endswith(".12:7443"), time=server
        )

    monkeypatch.setattr(bootstrap, "_pinned_ca", pinned_ca)
    monkeypatch.setattr(bootstrap, "_ask", ask)
    offer = Bootstrap(PUBLIC[0], JoinToken("sha256:0", "secret"), "node", 5).offer(control=False, has_joined=False)
    assert (offer.servers, offer.gateway, offer.response.time) == (servers, gateway, leader)
