"""Which hosts `steer cluster upgrade --ssh` visits, and in which order."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from installer.host import InstallError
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
