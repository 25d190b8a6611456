"""Things that run, but badly. `hazards.yaml` has a case for each rule, with these keys:

given    how a healthy pod, Service and ConfigMap, all named web, differ: the arguments of `measured_application`
ask      the kind to ask about, by default Pod
cause    a part of the expected cause
change   a part of the expected patch, if one is offered
unless   a merge patch of `given` that is no problem
"""

from pathlib import Path

import pytest
import yaml

from steersman._mergepatch import merge_patch
from steersman_common.nodes.inspections import CountBackends
from steersman_control.insight.why.answer import overview
from steersman_control.insight.why.clues.ignored import IGNORE
from tests.unit.control.insight.why import world as objects
from tests.unit.control.insight.why.situations import LABELS, RUNNING, measured_application
from tests.unit.control.insight.why.world import pod, texts

CASES = yaml.safe_load(Path(__file__).with_name("hazards.yaml").read_text())


@pytest.mark.parametrize("rule", CASES)
def test_a_rule_reports_its_case_unless_that_is_harmless_or_intended(rule):
    case = CASES[rule]
    kind = case.get("ask", "Pod")
    name, world = "node-1" if kind == "Node" else "web", measured_application(**case["given"])
    answer = world.why(kind, name)
    assert case["cause"] in answer.cause
    assert case["change"] in answer.patch.changes[0] if "change" in case else answer.patch is None
    assert 0 < len(answer.fix.split()) <= 30
    world.change(kind, name, metadata={"annotations": {IGNORE: f"another, {rule}"}})
    ignored = world.why(kind, name)
    assert ignored.code != rule
    assert not ignored.severity or ignored.reason == "Unused"  # health knows that such a Service cannot work
    assert not measured_application(**merge_patch(case["given"], case["unless"])).why(kind, name).severity


def test_the_list_has_failures_before_warnings_and_no_settings_that_are_often_intended() -> None:
    world = measured_application(**CASES["memory-stall"]["given"], **CASES["local-node-port"]["given"])
    world.put(pod("worker", objects.crashed(1)))
    problems = overview.answer(world.view(), "", lambda: False).problems
    assert [(problem.object.name, problem.severity) for problem in problems] == [
        ("worker", "critical"),
        ("neighbour", "warning"),
        ("web", "warning"),
    ]


def test_an_answer_says_what_an_old_agent_cannot_measure() -> None:
    world = measured_application()
    world.agents.replies = {}
    assert "DNS lookups: not checked, because the agent is too old" in texts(world.why("Pod", "web"))


def test_a_host_name_is_shown_only_to_those_who_could_read_it_in_the_pod() -> None:
    world = measured_application(lookups={"hunter2": 9})
    world.agents.forbidden = {"pods/exec"}
    answer = world.why("Pod", "web")
    assert "keep failing" in answer.cause
    assert b"hunter2" not in answer.encode()


@pytest.mark.parametrize(
    ("lookups", "subdomain", "cause"),
    [
        ({}, "web", "fails: `check` exits with an error"),
        ({"web.web": 9}, "web", "its own DNS name web.web is published only once the pod is ready"),
        ({"web.web": 9}, "other", "subdomain of pod web is other"),
    ],
)
def test_a_silent_probe_is_not_blamed_for_a_missing_dns_name(lookups, subdomain, cause):
    world = measured_application(service={"clusterIP": "None"}, lookups=lookups)
    container = {"readinessProbe": {"exec": {"command": ["check"]}}}
    world.put(pod("web", RUNNING, labels=LABELS, container=container, subdomain=subdomain))
    world.event("Pod", "web", "Unhealthy", "Readiness probe failed: ", container="c")
    world.later(60)
    assert cause in world.why("Pod", "web").cause
    assert cause in world.why("Service", "web").cause


@pytest.mark.parametrize(
    ("selector", "backends", "problem"),
    [
        ({"app": "web"}, {"": 1}, "routes to 1 ready pod"),
        ({"app": "web"}, None, "selects 1 ready pod"),
        ({"app": "web"}, {"": 0}, "is unreachable"),
        ({}, {"": 0}, "refuses connections on port 80"),
        ({}, {"": 1}, "no connection was tested"),
    ],
)
def test_a_service_is_said_to_route_only_if_a_node_confirms_it(selector, backends, problem):
    world = measured_application(service={"selector": selector})
    metadata = {"name": "web", "labels": {"kubernetes.io/service-name": "web"}}
    endpoints = {"endpoints": [{"addresses": ["192.0.2.7"]}], "ports": [{"name": "http", "port": 80}]}
    world.put({"apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "metadata": metadata, **endpoints})
    world.agents.replies[CountBackends] = backends
    assert problem in world.why("Service", "web").problem
