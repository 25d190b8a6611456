"""`steer monitoring install` checks Prometheus' targets and Grafana's data source."""

import asyncio
import json
from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from click.testing import CliRunner

from steersman_lab import monitoring_setup
from steersman_monitoring import commands, standby, steps, targets, verification
from steersman_monitoring.autoscaler import Connection
from steersman_monitoring.settings import INSTALLED_URL, Settings
from steersman_monitoring.state import Part, Status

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


EXTERNAL = "http://prometheus.test:9090"
WITH_STANDBY = replace(STARTED, parts=(*STARTED.parts, Part(standby.NAME, ready=True)))


@pytest.fixture
def broken(answering, monkeypatch):
    """A client of a cluster in which every check fails."""
    monkeypatch.setattr(verification, "SCRAPE_TIMEOUT_S", -1)
    monkeypatch.setattr("steersman_monitoring.autoscaler.probe", lambda _: (503, "connection refused"))
    return answering()


@pytest.mark.parametrize(
    ("settings", "failed"),
    [
        (Settings(), ["prometheus", "grafana", standby.NAME]),
        (Settings(prometheus_url=EXTERNAL), ["grafana", standby.NAME]),
        (Settings(prometheus_url=EXTERNAL, grafana=False), [standby.NAME]),
        (None, [standby.NAME]),
    ],
)
async def test_an_installation_is_checked_as_far_as_its_settings_say(broken, settings, failed):
    status = await verification.check_installation(broken, None, WITH_STANDBY, print, settings)
    assert [part.name for part in status.parts if part.failed] == failed


async def test_a_standby_that_is_not_ready_keeps_its_problem(broken):
    current = replace(STARTED, parts=(Part(standby.NAME, ready=False, problem="no second node"),))
    assert await verification.check_installation(broken, None, current, print) == current


async def test_an_installation_fails_if_the_autoscaler_cannot_read_it(broken):
    current = replace(STARTED, autoscaler=Connection(url=INSTALLED_URL))
    status = await verification.check_installation(broken, None, current, print)
    assert "the autoscaler cannot read it" in status.problems()[0]


async def test_a_playbook_fails_if_the_standby_does_not_work(broken, monkeypatch):
    monkeypatch.setattr("steersman_monitoring.installation.wait", AsyncMock(return_value=WITH_STANDBY))
    with pytest.raises(SystemExit, match="not ready"):
        await steps._verify(broken, None)


async def test_a_lab_reports_a_standby_that_does_not_work(broken, monkeypatch):
    monkeypatch.setattr("steersman_monitoring.installation.wait", AsyncMock(return_value=WITH_STANDBY))
    monkeypatch.setattr("steersman_lab.cluster.access", lambda _: None)
    status = await monitoring_setup._verified(broken, None, 1, print)
    assert "does not list its targets" in status.problems()[0]


def test_the_command_fails_if_prometheus_does_not_scrape(broken, monkeypatch):
    monkeypatch.setattr("steersman_monitoring.installation.installed_settings", AsyncMock(return_value={}))
    monkeypatch.setattr("steersman_monitoring.installation.install", AsyncMock(return_value=[]))
    monkeypatch.setattr("steersman_monitoring.installation.wait", AsyncMock(return_value=STARTED))
    monkeypatch.setattr(commands, "_say_what_is_kept", AsyncMock())
    session = SimpleNamespace(run=lambda work: asyncio.run(work(broken)), registry_config=lambda: None)
    result = CliRunner().invoke(commands.install, obj=session, catch_exceptions=False)
    assert result.exit_code == 1
    assert "Prometheus is not ready" in result.output
