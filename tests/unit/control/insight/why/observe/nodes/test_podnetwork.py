"""A node's broken pod network is named in the answers about everything that runs there."""

from __future__ import annotations

import pytest

from steersman.document import Document
from steersman.types import Node
from steersman_common.checks.health import HOST_CHECK_FAILED, judge_nodes
from steersman_common.nodes import conditionfields
from steersman_common.nodes.conditionfields import FailedPath, PodNetworkProblem
from steersman_common.nodes.inspections import Connect, MeasurePaths, PathFault
from steersman_control.insight.why.answer import overview
from tests.support.conditions import with_fields
from tests.unit.control.insight.why.situations import LOST, OK, OWNER, WEB, client_and_service, deployed, service
from tests.unit.control.insight.why.world import Scene, node, pod, texts

PROBLEM = {
    "type": "PodNetworkProblem",
    "status": "True",
    "reason": "ForwardingBlocked",
    "message": "pods cannot reach each other: ufw drops the packets; allow forwarding",
}


def world_with_a_broken_node(*, ready: bool = True) -> Scene:
    world, broken = Scene(), node(ready=ready)
    broken["status"]["conditions"].append(PROBLEM)
    world.put(with_fields(broken, PodNetworkProblem(*PROBLEM["message"].split("; "))))
    world.put(node("node-2"))
    world.put(pod("web-1-a", ready=True, labels=WEB, owner={**OWNER, "name": "web-1", "uid": deployed(world)}))
    world.put(service(WEB))
    return world


@pytest.mark.parametrize(
    ("kind", "name"), [("Node", "node-1"), ("Pod", "web-1-a"), ("Deployment", "web"), ("Service", "web")]
)
def test_the_cause_and_the_fix_come_from_the_nodes_condition(kind: str, name: str) -> None:
    answer = world_with_a_broken_node().why(kind, name)
    assert (answer.state, answer.remedy) == ("wrong", "allow forwarding")
    assert answer.cause.endswith("pods cannot reach each other: ufw drops the packets")
    assert "node-1" in answer.answer


def test_pods_elsewhere_or_in_the_hosts_network_are_not_affected() -> None:
    world = world_with_a_broken_node()
    world.put(pod("elsewhere", on="node-2", ready=True))
    world.put(pod("on-host", ready=True, hostNetwork=True))
    assert [world.why("Pod", name).state for name in ("elsewhere", "on-host")] == ["fine", "fine"]


def test_the_last_report_of_a_silent_node_is_not_repeated() -> None:
    assert "ufw" not in world_with_a_broken_node(ready=False).why("Service", "web").answer


def reporting(name: str, *paths: FailedPath, status: str = "True") -> Document:
    """A node on which only these paths fail."""
    document = node(name)
    document["status"]["conditions"].append(PROBLEM | {"status": status, "message": "for people"})
    fields = PodNetworkProblem("packets are lost", "allow the port", paths, partial=True)
    conditionfields.store(document["metadata"], conditionfields.annotation({fields: "for people"}))
    return document


@pytest.mark.parametrize(("reporter", "peer"), [("node-1", "node-2"), ("node-2", "node-1")])
@pytest.mark.parametrize("reachable", [True, False])
def test_a_client_gets_the_cause_of_its_own_path_from_either_end(reporter: str, peer: str, reachable: bool) -> None:
    world = client_and_service()
    world.put(node(peer))
    own_path = FailedPath(peer, reachable, 1250 * reachable, "another cause", "lower the MTU")
    world.put(reporting(reporter, FailedPath("node-0", False, 0), own_path))
    world.agents.replies[Connect] = [OK if reachable else LOST] * 2
    answer = world.why("Service", "web", client="shell")
    assert (answer.state, answer.cause, answer.remedy) == ("wrong", "another cause", "lower the MTU")


def test_a_broken_path_is_not_blamed_for_other_paths_or_for_a_pod() -> None:
    world = client_and_service()
    world.put(node("node-2"))
    world.put(reporting("node-1", FailedPath("node-3", False, 0)))
    assert world.why("Service", "web", client="shell").state == "fine"
    assert world.why("Pod", "web-1").state == "fine"


def test_a_broken_pair_is_one_problem_of_the_cluster() -> None:
    world = client_and_service()
    nodes = reporting("node-1", FailedPath("node-2", False, 0)), reporting("node-2", FailedPath("node-1", False, 0))
    for document in nodes:
        world.put(document)
    (problem,) = overview.answer(world.view(), "", lambda: False).problems
    assert (problem.object.kind, problem.remedy) == ("Node", "allow the port")
    (finding,) = judge_nodes([Node.from_dict(document) for document in nodes])
    assert finding.message == "node-1, node-2: PodNetworkProblem (packets are lost)"


def test_a_silent_node_is_explained_by_the_large_packets_that_do_not_reach_it() -> None:
    world = Scene()
    nodes = node(ready=False), reporting("node-2", FailedPath("node-1", True, 1250), status="False")
    for document in nodes:
        world.put(document)
    assert world.why("Node", "node-1").remedy.startswith("allow the port")
    assert world.why("Node", "node-2").state == "fine"
    findings = judge_nodes([Node.from_dict(document) for document in nodes])
    assert (findings[-1].message, findings[-1].fix) == ("node-1: packets are lost", "allow the port")


def test_a_missing_kernel_feature_is_read_from_the_agents_event() -> None:
    world = Scene()
    world.put(node())
    world.event("Node", "node-1", HOST_CHECK_FAILED, "", check="kernel", cause="no SCTP", fix="load it")
    assert "no SCTP" in world.why("Node", "node-1").answer


def test_lost_large_packets_are_measured_without_waiting_for_a_condition() -> None:
    world = client_and_service()
    world.agents.replies[MeasurePaths] = {"node-1": PathFault("large packets are lost", "lower the MTU")}
    answer = world.why("Service", "web", client="shell")
    assert (answer.state, answer.cause, answer.remedy) == ("wrong", "large packets are lost", "lower the MTU")


@pytest.mark.parametrize("reply", [None, {}], ids=["old agent", "no reply to pings"])
def test_a_path_that_was_not_measured_is_reported_as_unchecked(reply: dict[str, PathFault] | None) -> None:
    world = client_and_service()
    world.agents.replies[MeasurePaths] = reply
    answer = world.why("Service", "web", client="shell")
    assert (answer.state, "not every step was checked" in answer.answer) == ("fine", True)
    assert "large packets: not checked" in texts(answer)
