"""`steer monitoring install` checks Prometheus' targets and Grafana's data source."""

import json
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from monitoring import targets, verification
from monitoring.state import Part, Status

STARTED = Status((Part("prometheus", ready=True), Part("grafana", ready=True)), "", "secret")


def target(pool, node="", error=""):
    labels = {"instance": node or "10.0.0.1:6443", "node": node}
    return {"scrapePool": pool, "labels": labels, "health": "down" if error else "up", "lastError": error}


HEALTHY = [target("apiserver"), target("kube-state-metrics"), target("kubelet", "a"), target("cadvisor", "a")]


def listed(*active):
    return json.dumps({"data": {"activeTargets": active}})


@pytest.fixture
def answering(monkeypatch):
    """Return a function that makes a client whose forwarded ports give these replies, one after the other."""
    monkeypatch.setattr(verification, "DATA_SOURCE_ATTEMPTS", 2)
    monkeypatch.setattr(verification, "POLL_S", 0)
    monkeypatch.setattr(verification, "SCRAPE_POLL_S", 0)

    async def no_nodes(_kind):
        return []

    def client(*replies):
        remaining = iter(replies)
        monkeypatch.setattr(verification, "_get", lambda *_: next(remaining, (500, "one request too many")))
        return SimpleNamespace(port_forward=lambda *_: nullcontext(0), list=no_nodes)

    return client


@pytest.mark.parametrize(("codes", "ready"), [([400, 200], True), ([401], True), ([404, 404], False)])
async def test_a_broken_data_source_fails_and_a_rejected_password_is_tried_once(answering, codes, ready):
    client = answering(*((code, "Plugin not registered") for code in codes))
    status = await verification.check_data_source(client, STARTED, print)
    assert status.ready == ready
    assert ("Plugin not registered" in status.lines()[0]) != ready


async def test_an_external_prometheus_that_lacks_jobs_gets_a_warning(answering):
    only_agents = json.dumps({"data": {"result": [{"metric": {"job": "kubelet"}}]}})
    status = await verification.check_data_source(
        answering((200, ""), (200, only_agents)), STARTED, print, external=True
    )
    assert "jobs: apiserver, kube-state-metrics." in status.warnings[0]


async def test_the_check_waits_for_the_first_scrapes(answering):
    client = answering((0, "connection refused"), (200, listed()), (200, listed(*HEALTHY)))
    assert (await verification.check_targets(client, STARTED, print)).ready


async def test_prometheus_is_not_ready_while_discovery_fails(answering, monkeypatch):
    monkeypatch.setattr(verification, "SCRAPE_TIMEOUT_S", -1)
    status = await verification.check_targets(answering((200, listed(target("kube-state-metrics")))), STARTED, print)
    assert status.lines()[0].startswith("Prometheus is not ready: it has not discovered the members")


def test_a_ready_node_that_cannot_be_scraped_is_named_with_the_error():
    problem = targets.scrape_problem(listed(*HEALTHY, target("cadvisor", "b", "403 Forbidden")), {"a", "b"})
    assert problem.endswith("(job cadvisor, b): 403 Forbidden")


def test_a_dead_node_or_member_does_not_fail_the_installation():
    dead = (target("kubelet", "b", "503"), target("apiserver", error="connection refused"))
    assert targets.scrape_problem(listed(*HEALTHY, *dead), {"a"}) == ""


def test_one_member_must_be_scraped():
    reply = listed(target("apiserver", error="401 Unauthorized"), *HEALTHY[1:])
    assert "401 Unauthorized" in targets.scrape_problem(reply, {"a"})
