"""What a member reports about the others."""

from __future__ import annotations

from prometheus_client import CollectorRegistry

from steersman_control.raft.interface import MemberStatus, RaftStatus
from steersman_control.raft.metrics import ClusterMetrics


def test_a_member_reports_who_does_not_answer_it_and_whether_somebody_leads() -> None:
    members = (
        MemberStatus("a", "a:1", "leader", 5, reachable=True),
        MemberStatus("b", "b:1", "follower", 0, reachable=False),
    )
    status = RaftStatus("a", "x", "leader", 1, "a", 5, 5, 1, 5, 0, members)
    registry = CollectorRegistry()
    ClusterMetrics(registry, lambda: status)
    reachable = {name: registry.get_sample_value("steersman_raft_member_reachable", {"member": name}) for name in "ab"}
    assert reachable == {"a": 1, "b": 0}
    led = [registry.get_sample_value(f"steersman_raft_{name}") for name in ("term", "is_leader", "has_leader")]
    assert led == [1, 1, 1]
