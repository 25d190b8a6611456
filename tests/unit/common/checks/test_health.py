import msgspec
import pytest

from steersman.types import Node
from steersman.v1.cluster_pb2 import Member, MembersResponse
from steersman_common.checks.health import judge_members, judge_nodes
from steersman_common.nodes.conditionfields import PodNetworkProblem
from steersman_net.diagnosis import Problem
from tests.support.conditions import with_fields


def node(name, message="why", **conditions):
    listed = [{"type": kind, "status": status, "message": message} for kind, status in conditions.items()]
    return msgspec.convert({"metadata": {"name": name}, "status": {"conditions": listed}}, Node)


def test_nodes_with_the_same_problem_share_a_line():
    nodes = [node(f"n{number}", Ready="True", PodNetworkProblem="True") for number in range(7)]
    nodes += [node("fine", Ready="True", MeshReady="True", DiskPressure="False")]
    nodes += [node("silent", Ready="Unknown", DiskPressure="True")]
    assert [(finding.status, finding.message) for finding in judge_nodes(nodes)] == [
        ("error", "n0, n1, n2, n3, n4 and 2 more: PodNetworkProblem (why)"),
        ("error", "silent: NotReady (why)"),
    ]


def test_silent_nodes_share_a_fix_that_also_serves_a_dead_machine():
    (finding,) = judge_nodes([node("a", Ready="Unknown"), node("b", Ready="Unknown")])
    assert "steer node recover" in finding.fix


def test_the_agents_diagnosis_of_the_pod_network_becomes_the_fix():
    problem = Problem("Forwarding", "pods cannot reach each other", "allow forwarding; then wait")
    broken = node("a", problem.message, Ready="True", PodNetworkProblem="True").to_dict()
    (finding,) = judge_nodes([Node.from_dict(with_fields(broken, PodNetworkProblem(problem.cause, problem.fix)))])
    assert (finding.message, finding.fix) == (f"a: PodNetworkProblem ({problem.cause})", problem.fix)


@pytest.mark.parametrize(("well", "status"), [(2, "warning"), (1, "error")])
def test_a_failed_member_is_an_error_without_a_majority(well, status):
    members = [Member(name="a", reachable=True), Member(name="b", reachable=True, problem="disk full")]
    (finding,) = judge_members(MembersResponse(leader="a", members=members, voters=3, majority=2, well=well))
    assert finding.status == status
    assert finding.message.startswith("b: disk full")
