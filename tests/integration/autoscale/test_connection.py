"""The Secret connects every member at once, and an autoscaler's condition names the step that fails."""

from __future__ import annotations

import base64
import json
import logging

import pytest
from aiohttp import web

from steersman_common.prometheusconnection import NAME, PROBE_PATH, secret
from steersman_control.autoscale.steps import CONDITION, Step
from tests.integration.autoscale.applications import CUSTOM, EXTERNAL, PREFIX, SECRETS, autoscale, total
from tests.integration.served import InProcessCluster
from tests.support.ports import free_ports

pytestmark = pytest.mark.release
TARGET = {"type": "AverageValue", "averageValue": "2"}


def external(name):
    return {"type": "External", "external": {"metric": {"name": name}, "target": TARGET}}


def reasons(answer):
    return {entry["type"]: entry["reason"] for entry in answer.json.get("status", {}).get("conditions") or ()}


async def connect(rest, url):
    document = {**secret("http://replaced"), "data": {"url": base64.b64encode(url.encode()).decode()}}
    await rest.ask("DELETE", f"{SECRETS}/{NAME}")
    await rest.made(SECRETS, document)


async def test_autoscaler_on_another_namespace_gets_its_own(connected):
    rest = connected.rest()
    bank = {"apiVersion": "v1", "kind": "Namespace", "name": "bank"}
    source = {"describedObject": bank, "metric": {"name": "http_requests"}, "target": TARGET}
    path = await autoscale(rest, "spy", {"type": "Object", "object": source})
    await rest.until(path, lambda answer: reasons(answer).get("ScalingLimited") == "DesiredWithinRange")
    assert (await rest.get(path)).json["status"]["desiredReplicas"] == 7


async def test_unscraped_pods_are_named_as_the_failed_step(connected):
    rest = connected.rest()
    path = await autoscale(rest, "quiet", {"type": "Pods", "pods": {"metric": {"name": "jobs"}, "target": TARGET}})
    answer = await rest.until(path, lambda answer: CONDITION in reasons(answer))
    assert (reasons(answer)["ScalingActive"], reasons(answer)[CONDITION]) == ("FailedGetPodsMetric", Step.NOT_SCRAPED)


@pytest.mark.usefixtures("connected")
async def test_secret_is_followed_without_a_restart_and_its_password_stays_hidden(prometheus_port, tmp_path, caplog):
    caplog.set_level(logging.INFO)
    (closed,) = free_ports(1)
    async with InProcessCluster(tmp_path, 3, autoscaler_sync_s=1.0) as cluster:
        rest = cluster.rest()
        await rest.made("/api/v1/namespaces", {"metadata": {"name": "shop"}})
        path = await autoscale(rest, "web", external("queue_length"))
        await rest.until(path, lambda answer: reasons(answer).get(CONDITION) == Step.NOT_CONNECTED)
        assert (await rest.get(PROBE_PATH)).status == 404
        assert b"custom.metrics" not in (await rest.get("/apis")).body
        seen = []
        for url, step, message in (
            ("ann:hunter2@127.0.0.1", Step.INVALID_CONNECTION, "needs http://"),
            (f"http://ann:hunter2@127.0.0.1:{closed}", Step.UNREACHABLE, "connection refused"),
            ("http://ann:hunter2@nosuch.default.svc", Step.UNREACHABLE, 'service "nosuch" not found'),
            (f"http://ann:hunter2@127.0.0.1:{prometheus_port}/wrong", Step.UNREACHABLE, "status 404"),
        ):
            await connect(rest, url)
            answer = await rest.until(path, lambda answer, text=message: text in str(answer.json["status"]))
            probe = await rest.get(PROBE_PATH)
            assert (reasons(answer)[CONDITION], probe.status) == (step, 503)
            seen += [answer.body, probe.body]
        listing = await rest.get(CUSTOM)
        assert (listing.status, "incomplete" in listing.headers["Warning"]) == (200, True)
        await connect(rest, f"http://127.0.0.1:{prometheus_port}{PREFIX}")
        answer = await rest.until(path, lambda answer: answer.json["status"]["desiredReplicas"] == 7)
        assert CONDITION not in reasons(answer)
        assert b"custom.metrics" in (await rest.get("/apis")).body
        for member in range(3):
            await cluster.rest(member).until(PROBE_PATH, lambda answer: answer.status == 200)
        seen += [(await rest.get("/api/v1/events")).body, caplog.text.encode()]
    assert not any(b"hunter2" in text for text in seen)


@pytest.mark.usefixtures("connected")
async def test_rule_asks_the_files_prometheus_and_other_metrics_ask_the_secrets(prometheus_port, tmp_path):
    logins = []

    async def other_prometheus(request):
        logins.append(request.headers["Authorization"])
        return web.json_response({"status": "success", "data": {"resultType": "vector", "result": []}})

    app = web.Application()
    app.router.add_get("/api/v1/query", other_prometheus)
    runner = web.AppRunner(app)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    rules = {"prometheus": f"http://127.0.0.1:{prometheus_port}{PREFIX}", "external": [{"name": "jobs", "query": "42"}]}
    (tmp_path / "rules").write_text(json.dumps(rules))
    shop = f"{EXTERNAL}/namespaces/shop"
    try:
        async with InProcessCluster(tmp_path, 1, autoscaler_metrics=tmp_path / "rules") as cluster:
            rest = cluster.rest()
            assert total(await rest.get(f"{shop}/queue_length")) == 14
            await connect(rest, f"http://ann:a%2Fb@127.0.0.1:{runner.addresses[0][1]}")
            assert total(await rest.get(f"{shop}/jobs")) == 42
            assert (await rest.get(f"{shop}/queue_length")).status == 404
    finally:
        await runner.cleanup()
    assert set(logins) == {"Basic " + base64.b64encode(b"ann:a/b").decode()}
