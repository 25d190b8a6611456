"""Evidence has one order: a measurement before a log line, and what fails now before what has recovered."""

import pytest

from steersman.clock import rfc3339
from steersman_common.nodes.inspections import ListSockets, Sockets
from tests.unit.control.insight.why.situations import OWNED, WEB, deployed, running, service, site
from tests.unit.control.insight.why.world import START, above_evidence, crashed, pod

FAVICON = '[error] open() "/html/icon.png" failed (2: No such file or directory), request: "GET /icon.png HTTP/1.1"'


def behind_closed_port(log):
    world = running()
    world.put(service(WEB))
    world.agents.replies[ListSockets] = Sockets()
    world.logs["web-1-a"] = log
    world.later(120)
    return world.why("Service", "web")


@pytest.mark.parametrize("line", ["settings loaded as expected", "optional module is missing", "ERROR: no such table"])
def test_a_line_that_was_printed_once_does_not_replace_a_measurement(line):
    answer = behind_closed_port([line])
    assert answer.code == "port-closed"
    assert "keeps reporting" not in answer.answer


def test_a_repeated_error_is_stated_together_with_the_measurement():
    answer = behind_closed_port(["ERROR: no such table"] * 2)
    assert "does not listen on port 80" in answer.cause
    assert "no such table" in answer.cause


@pytest.mark.parametrize("log", [[FAVICON], [FAVICON] * 3, ["error: a client sent an invalid header"]])
def test_a_ready_pod_with_a_harmless_error_raises_no_alarm(log):
    world = running()
    world.logs["web-1-a"] = log
    answer = world.why("Deployment", "web")
    assert (answer.state, answer.severity, answer.cause) == ("fine", "", "")


def test_a_pod_that_fails_now_outranks_one_that_has_recovered():
    world = running()
    world.change("Deployment", "web", spec=world.view().get("Deployment", "default", "web")["spec"] | {"replicas": 2})
    world.later(30)
    killed = {"exitCode": 137, "reason": "OOMKilled", "startedAt": rfc3339(START), "finishedAt": rfc3339(world.now)}
    again = {"state": {"running": {"startedAt": rfc3339(world.now)}}, "lastState": {"terminated": killed}}
    world.put(pod("web-1-a", again | {"restartCount": 3}, ready=True, **OWNED))
    world.put(pod("web-1-b", crashed(3), **OWNED))
    assert world.why("Deployment", "web").log.pod == "web-1-b"


@pytest.mark.parametrize("fault", ["port", "class"])
def test_a_refusal_of_pods_is_named_behind_an_ingress_with_its_own_fault(fault):
    world = site()
    world.delete("Pod", "web-1")
    deployed(world)
    world.event("ReplicaSet", "web-1", "FailedCreate", 'serviceaccount "robot" not found')
    spec = world.view().get("Ingress", "default", "shop")["spec"]
    if fault == "port":
        spec["rules"][0]["http"]["paths"][0]["backend"]["service"]["port"] = {"number": 8080}
    else:
        spec["ingressClassName"] = "ngnix"
    world.change("Ingress", "shop", spec=spec)
    text = above_evidence(world.why("Ingress", "shop"))
    assert "ServiceAccount robot does not exist" in text
    assert {"port": "8080", "class": "ngnix"}[fault] in text
