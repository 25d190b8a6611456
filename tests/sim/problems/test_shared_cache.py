"""The problem recorder and the health metric share one cache, so neither judges again what the other has judged."""

from __future__ import annotations

from steersman_control.insight.health import cache
from steersman_control.insight.problems import survey
from steersman_control.insight.state import HealthMetrics
from tests.sim.problems.recorded import simulated


def metrics_of(world, health_cache=None):
    cluster = world.cluster
    return HealthMetrics(
        cluster.context.registry,
        lambda kind: cluster.store.present(kind.prefix).kvs,
        cluster.clock,
        health_cache or world.health_cache,
    )


@simulated
async def test_a_scrape_reuses_the_results_of_the_recorder(world, monkeypatch):
    await world.deploy("once", "crashes", "Job")
    await world.pause(90)
    judged = []
    monkeypatch.setattr(cache, "survey", lambda resource, *_: judged.append(resource.kind) or ())
    assert b'object="job/once"' in await metrics_of(world).text()
    assert not {"Job", "Pod"} & set(judged)


@simulated
async def test_the_recorder_records_a_problem_that_a_scrape_has_judged_first(world):
    metrics = metrics_of(world)
    await world.deploy("web")
    await world.pause(30)
    await world.deploy("web", "crashes")
    for _ in range(60):
        await metrics.text()
        await world.pause(0.5)
    (record,) = await world.records()
    assert record.object.name == "web"
    assert record.end == ""


@simulated
async def test_a_failed_read_of_the_recorder_does_not_reach_the_metric(world, monkeypatch):
    read_page = survey._read_page
    failures = []

    def fail_once_for_each_revision(loop, history, revision, prefix, after):
        if "/pods/" in prefix and revision not in failures:
            failures.append(revision)
            raise TimeoutError
        return read_page(loop, history, revision, prefix, after)

    await world.deploy("web")
    await world.pause(60)
    monkeypatch.setattr(survey, "_read_page", fail_once_for_each_revision)
    world.health_cache.forget(lambda _scope: True)
    await world.apply({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "namespace": "default"}})
    await world.pause(90)
    assert failures
    assert await metrics_of(world).text() == await metrics_of(world, cache.HealthCache()).text()
