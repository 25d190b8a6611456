"""`steer why`, `steer doctor`, the dashboard and the metric behind the alerts agree about every node."""

from types import SimpleNamespace

import pytest
from prometheus_client.parser import text_string_to_metric_families

from steersman.types import Node
from steersman_common.checks.findings import Status
from steersman_common.checks.health import judge_nodes
from steersman_control.insight.healthreport import report
from steersman_control.insight.state import HealthMetrics, health
from steersman_control.registry import REGISTRY
from tests.support.nodestates import generated_nodes, node_with
from tests.unit.control.insight.why.world import Scene, texts


def doctor(document):
    """Return the findings about a node. A second node keeps the cluster from being all cordoned."""
    nodes = [Node.from_dict(document), Node.from_dict(node_with("other", Ready="True"))]
    return [finding for finding in judge_nodes(nodes) if finding.status != Status.OK]


def why(document):
    world = Scene()
    world.put(document)
    return world.why("Node", document["metadata"]["name"])


async def exported_states(world):
    metrics = HealthMetrics(
        REGISTRY, lambda kind: world.view().stored(kind, ""), SimpleNamespace(now=lambda: world.now)
    )
    states = {}
    for family in text_string_to_metric_families((await metrics.text()).decode()):
        if family.name == health.HEALTH:
            states = {sample.labels["name"]: sample.labels["state"] for sample in family.samples}
    return states


@pytest.mark.parametrize("count", [60, pytest.param(1000, marks=pytest.mark.release)])
async def test_all_tools_agree_about_generated_nodes(count):
    world = Scene()
    nodes = generated_nodes(count)
    for document in nodes:
        world.put(document)
    exported = await exported_states(world)
    shown = {entry["name"]: entry["state"] for entry in report(world.view(), "")["objects"]}
    disagreements = []
    for document in nodes:
        name = document["metadata"]["name"]
        state = world.why("Node", name).state
        findings = doctor(document)
        has_error = any(finding.status == Status.ERROR for finding in findings)
        if {exported.get(name, "fine"), shown.get(name, "fine")} != {state}:
            disagreements.append(f"{name}: why says {state}, unlike the metric or the dashboard")
        if bool(findings) != (state != "fine") or (has_error and state != "wrong"):
            disagreements.append(f"{name}: why says {state}, and doctor {[finding.message for finding in findings]}")
    assert disagreements == []


@pytest.mark.parametrize("kind", ["NetworkUnavailable", "ReadonlyFilesystem", "KernelDeadlock", "KubeletUnhealthy"])
def test_a_problem_that_another_program_reports_is_named(kind):
    document = node_with(Ready="True", **{kind: "True"})
    answer = why(document)
    assert (answer.state, answer.reason, answer.code) == ("wrong", "NodeProblem", "node-condition")
    assert f"the message of {kind}" in answer.cause
    assert [finding.message for finding in doctor(document)] == [f"node-1: {kind} (the message of {kind})"]


@pytest.mark.parametrize(
    "statuses", [{"EtcdIsVoter": "True"}, {"NetworkUnavailable": "False"}, {"NTPProblem": "Unknown"}]
)
def test_other_conditions_are_no_problem(statuses):
    document = node_with(Ready="True", **statuses)
    assert why(document).state == "fine"
    assert doctor(document) == []


def test_the_old_conditions_of_a_silent_node_are_not_reported():
    answer = why(node_with(Ready="Unknown", DiskPressure="True", NetworkUnavailable="True"))
    assert answer.code == "node-silent"
    assert "the message of" not in texts(answer)


def test_the_agents_own_finding_comes_before_the_condition_of_another_program():
    answer = why(node_with(NTPProblem="True", Ready="True", DiskPressure="True"))
    assert (answer.reason, answer.code) == ("Pressure", "node-pressure")
    assert "NTPProblem" in texts(answer)
