"""When pod traffic is encrypted or a join refused, and what the upgrade's checks find at public addresses."""

from __future__ import annotations

import runpy
from ipaddress import ip_address, ip_network
from pathlib import Path

import pytest

from steersman.v1 import node_pb2
from steersman_common.annotations import ALLOW_CLEAR_TEXT
from steersman_common.network import ipfamilies
from steersman_common.network.nat import Addresses
from steersman_installer import encryption, hostfacts, join, setup
from steersman_installer.bootstrap import Offer
from steersman_installer.encryption import OFF, ON
from steersman_installer.flags import Flags
from steersman_installer.host import Host, InstallError, Layout
from steersman_installer.options import server_flags
from steersman_installer.settings import Settings
from steersman_installer.units import AGENT
from tests.unit.installer.clusters import UNIT, affected, old_cluster

PLAYBOOK = runpy.run_path(str(Path(__file__).parents[3] / "ansible/roles/steersman/filter_plugins/encryption.py"))
PUBLIC, OTHER_PUBLIC, PRIVATE = "203.0.113.10", "203.0.113.11", "10.0.0.10"
OWN, OTHER = Addresses("own", PUBLIC), Addresses("other", OTHER_PUBLIC)
ACCEPTED = {ALLOW_CLEAR_TEXT: "true"}


@pytest.fixture
def host(tmp_path: Path) -> Host:
    return Host(Layout(*(tmp_path / name for name in ("opt", "etc", "data")), units=tmp_path, run=tmp_path / "run"))


def offer(*nodes: Addresses, encrypt: bool = False, allows_clear_text: bool = False) -> Offer:
    response = node_pb2.PrepareJoinResponse(
        nodes=[node_pb2.NodeAddresses(**node._asdict()) for node in nodes],
        protection=node_pb2.PodNetworkProtection(encrypt=encrypt),
        allows_clear_text=allows_clear_text,
    )
    return Offer(response, [])


def examined(address: str, **facts: bool) -> dict[str, object]:
    defaults = {"has_member": False, "has_joined": False, "encrypts": False, "has_wireguard": True}
    return {"steersman_address": address, "common_look": defaults | facts}


@pytest.mark.parametrize(
    ("address", "has_wireguard", "expected"),
    [
        (PUBLIC, True, [ON]),
        ("2001:db8::1", True, [ON]),
        (PUBLIC, False, []),
        (PRIVATE, True, []),
        ("100.64.0.1", True, []),
        ("fd00::1", True, []),
    ],
)
def test_a_new_cluster_encrypts_at_a_public_address_if_it_can(monkeypatch, address, has_wireguard, expected):
    monkeypatch.setattr(hostfacts, "has_wireguard", lambda: has_wireguard)
    assert encryption.default_flags(address).words == expected
    assert PLAYBOOK["with_encryption"]([], [examined(address, has_wireguard=has_wireguard)]) == expected


def test_the_playbook_takes_the_same_addresses_for_public():
    addresses = [ip_address("::ffff:10.0.0.1"), ip_address("::ffff:203.0.113.1")]
    for cidr in (
        *ipfamilies.PRIVATE_RANGES,
        *PLAYBOOK["PRIVATE_RANGES"],
        "127.0.0.0/8",
        "169.254.0.0/16",
        "::1",
        "fe80::/10",
    ):
        network = ip_network(cidr)
        addresses += [network[0] - 1, network[0], network[-1], network[-1] + 1]
    for address in map(str, addresses):
        assert PLAYBOOK["is_public"](address) != ipfamilies.is_private(address), address


def test_the_playbook_does_not_guess_about_hosts_outside_its_limit():
    hosts = [examined(PUBLIC), {"steersman_address": OTHER_PUBLIC}]
    with pytest.raises(ValueError, match="leave out --limit"):
        PLAYBOOK["with_encryption"]([], hosts)
    assert PLAYBOOK["with_encryption"]([ON], hosts) == [ON]


@pytest.mark.parametrize(
    ("flags", "existing", "expected"),
    [
        ([], {"has_member": True}, []),
        ([], {"has_member": True, "encrypts": True}, [ON]),
        ([], {"has_joined": True}, []),
        ([], {"has_joined": True, "encrypts": True}, [ON]),
        ([ON], {"has_member": True}, [ON]),
        ([ON], {"has_member": True, "encrypts": True}, [ON]),
        ([f"--log-level=DEBUG {OFF}"], {"has_member": True, "encrypts": True}, ["--log-level=DEBUG"]),
    ],
)
def test_only_the_inventory_switches_an_existing_cluster(flags, existing, expected):
    hosts = [examined(PUBLIC, **existing), examined(OTHER_PUBLIC), {"steersman_address": PRIVATE}]
    assert Flags.from_lines(PLAYBOOK["with_encryption"](flags, hosts)).words == expected


def test_the_choice_of_clear_text_is_no_flag_of_the_member(host):
    member, _ = server_flags({"encrypt_pod_traffic": False})
    options = setup.Options(name="one", address=PUBLIC, control_flags=Flags.of(**member))
    plan = setup.make_plan(host, options, Settings("c 1", [ON]), [], "sha256:00", control=True)
    assert plan.allows_clear_text
    assert not {ON, OFF} & {*plan.member.names, *plan.settings.control_flags}


@pytest.mark.parametrize(("given", "arriving"), [(offer(OTHER), []), (offer(), [OWN, OTHER])])
def test_a_second_public_node_is_refused_unless_it_is_installed(host, given, arriving):
    with pytest.raises(InstallError, match=f"has not joined.*init {ON}.*init {OFF}"):
        join.check_encryption(host, OWN, given, arriving)
    host.layout.unit(AGENT).touch()
    join.check_encryption(host, OWN, given, arriving)


@pytest.mark.parametrize(
    ("own", "given"),
    [
        (OWN, offer(OTHER, encrypt=True)),
        (OWN, offer(OTHER, allows_clear_text=True)),
        (OWN, offer(OWN)),
        (Addresses("own", PRIVATE, external=PUBLIC), offer(Addresses("other", "10.0.0.11", external=OTHER_PUBLIC))),
    ],
)
def test_a_join_that_exposes_nothing_or_was_accepted_passes(host, own, given):
    assert join.check_encryption(host, own, given) is None


def node(name, address, external="", *, encrypts=False):
    addresses = [{"type": "InternalIP", "address": address}]
    if external:
        addresses.append({"type": "ExternalIP", "address": external})
    conditions = [{"type": "PodTrafficEncrypted", "status": "True"}] if encrypts else []
    return {"kind": "Node", "metadata": {"name": name}, "status": {"addresses": addresses, "conditions": conditions}}


def grafana(service_type, annotations=None):
    metadata = {"name": "grafana", "namespace": "steersman-monitoring", "annotations": annotations or {}}
    return {"kind": "Service", "metadata": metadata, "spec": {"type": service_type, "clusterIP": "10.96.0.5"}}


TWO_PUBLIC = (node("a", PUBLIC), node("b", OTHER_PUBLIC))


def test_two_public_nodes_without_encryption_stop_the_upgrade():
    assert affected("clear-text-pod-traffic", old_cluster(*TWO_PUBLIC, node("c", PRIVATE))) == [
        (f"node/a, at {PUBLIC}", True),
        (f"node/b, at {OTHER_PUBLIC}", True),
    ]


@pytest.mark.parametrize(
    "cluster",
    [
        old_cluster(node("a", PUBLIC)),
        old_cluster(node("a", PRIVATE, PUBLIC), node("b", "10.0.0.11", OTHER_PUBLIC)),
        old_cluster(node("a", PUBLIC, encrypts=True), node("b", OTHER_PUBLIC, encrypts=True)),
        old_cluster(*TWO_PUBLIC, {"kind": "Namespace", "metadata": {"name": "kube-system", "annotations": ACCEPTED}}),
        old_cluster(*TWO_PUBLIC, facts=f"{UNIT}control_flags={OFF}\n"),
    ],
)
def test_private_encrypted_or_accepted_pod_traffic_does_not(cluster):
    assert affected("clear-text-pod-traffic", cluster) == []


@pytest.mark.parametrize(
    ("service", "host_node", "facts", "is_public"),
    [
        (grafana("LoadBalancer"), node("a", PUBLIC), "", True),
        (grafana("NodePort"), node("a", PRIVATE, PUBLIC), "", True),
        (grafana("NodePort"), node("control-1", PRIVATE), f"address={PUBLIC}", True),
        (grafana("NodePort"), node("control-1", PRIVATE), "address=2001:db8::1", False),
        (grafana("LoadBalancer"), node("a", PRIVATE), "", False),
        (grafana("ClusterIP"), node("a", PUBLIC), "", False),
        (grafana("LoadBalancer", ACCEPTED), node("a", PUBLIC), "", False),
    ],
)
def test_a_public_grafana_stops_the_upgrade_until_it_is_accepted(service, host_node, facts, is_public):
    expected = [(f"service/grafana -n steersman-monitoring, at {PUBLIC}", True)] if is_public else []
    assert affected("public-grafana", old_cluster(service, host_node, facts=facts)) == expected
