"""Which hosts `steer cluster upgrade --ssh` visits and in which order, and which flags a rollback restores."""

from __future__ import annotations

from unittest.mock import Mock

import msgspec
import pytest

from installer import member, units
from installer.flags import Flags
from installer.host import InstallError, Layout
from installer.rollback import SAVED_FILE, Configuration, flags_for, report_changes
from installer.upgrade import hosts_in_order, not_upgraded
from steersman.errors import not_found
from steersman.types import Lease, Node
from steersman.v1 import cluster_pb2 as pb


@pytest.mark.parametrize(("holder", "upgrade", "rollback"), [("", "bcan", "nacb"), ("c", "cban", "ncab")])
def test_the_leader_is_upgraded_last_and_an_interrupted_member_goes_first(holder, upgrade, rollback) -> None:
    members = [
        pb.Member(name=name, grpc_address=f"{name}:1", role=pb.Member.FOLLOWER, reachable=True) for name in "abc"
    ]
    node = Node.from_dict({"metadata": {"name": "n"}, "status": {"conditions": [{"type": "Ready", "status": "True"}]}})
    lease = Lease.from_dict({"metadata": {}, "spec": {"holderIdentity": holder}}) if holder else not_found("Lease", "")
    client = Mock(members=lambda: pb.MembersResponse(members=members, leader="a"), list=lambda _: [node])
    client.get.side_effect = [lease, lease]
    assert ["".join(hosts_in_order(client, rollback=back)) for back in (False, True)] == [upgrade, rollback]


def test_a_host_that_the_upgrade_did_not_reach_is_not_rolled_back() -> None:
    assert not_upgraded({"a": ["v3", "v2"], "b": ["v3", "v2"]}) == set()
    assert not_upgraded({"a": ["v3", "v2"], "b": ["v2", "v1"]}) == {"b"}
    assert not_upgraded({"a": ["v2", "v2"], "b": ["v2", "v1"]}) == {"b"}  # the rollback is repeated
    with pytest.raises(InstallError, match="disagree"):
        not_upgraded({"a": ["v3", "v2"], "b": ["v2", "v3"]})


@pytest.mark.parametrize(
    ("advertised", "address", "restored"),
    [("192.0.2.1", "192.0.2.1", True), ("192.0.2.1", "192.0.2.2", False), ("192.0.2.9", "192.0.2.1", False)],
    ids=["the default", "a new address", "another advertised address"],
)
def test_a_rollback_restores_advertise_grpc_unless_that_changes_the_address(tmp_path, advertised, address, restored):
    def save(flags):
        saved = Configuration({units.MEMBER: units.member(Layout(), flags)})
        (tmp_path / SAVED_FILE).write_bytes(msgspec.json.encode(saved))

    earlier = member.own_flags(Layout(), "a", "192.0.2.1") + Flags.of(advertise_grpc=f"{advertised}:{member.GRPC_PORT}")
    save(earlier)
    current = member.own_flags(Layout(), "a", address)
    flags = flags_for(tmp_path, {units.MEMBER: current})[units.MEMBER]
    assert member.grpc_address(flags) == member.grpc_address(current)
    assert (flags == earlier) == restored
    hardened = current + Flags.of(profile="hardened")
    assert flags_for(tmp_path, {units.MEMBER: hardened})[units.MEMBER].get("--profile") == "hardened"
    save(current)
    report_changes(host := Mock(), tmp_path, {units.MEMBER: flags})
    host.warn.assert_not_called()
