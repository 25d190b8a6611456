"""`steer why`, its list of problems, the dashboard and the alerts' metric agree on what the objects show.

Real controllers run generated applications on simulated nodes, and one node may die. Nothing can be measured there, so
the answers must be equal. They are compared while the applications start, and after they have settled. Then they must
also match the planted faults, and a dead node must add one problem.
The metric is scraped throughout, so that it reuses its earlier results.
"""

from __future__ import annotations

import random

import pytest
from prometheus_client.parser import text_string_to_metric_families

from steersman.clock import ManualClock
from steersman_control.insight.state import HealthMetrics, health
from tests.sim.health.applications import run, running_applications
from tests.support import depth

KINDS = ("Node", "Pod", "Deployment", "StatefulSet", "DaemonSet", "Job", "CronJob", "Service")


class Judges:
    def __init__(self, cluster):
        self.cluster = cluster
        self.metrics = HealthMetrics(
            cluster.context.registry, lambda resource: cluster.store.present(resource.prefix).kvs, cluster.clock
        )

    async def of_metric(self):
        families = text_string_to_metric_families((await self.metrics.text()).decode())
        labels = [sample.labels for family in families for sample in family.samples if sample.name == health.HEALTH]
        return {(entry["kind"], entry["name"]): (entry["state"], entry["reason"]) for entry in labels}

    async def of_dashboard(self):
        report = await self.cluster.handlers.health("default", "", self.cluster.caller)
        return {(entry["kind"], entry["name"]): (entry["state"], entry["reason"]) for entry in report["objects"]}

    async def compare(self):
        """Return the state of each object, on which all judges agree."""
        client = self.cluster.client
        dashboard = await self.of_dashboard()
        metric = await self.of_metric()
        listed = {}
        overview = await client.problems()
        for problem in (*overview.problems, *overview.notes):
            for answer in (problem, *problem.problems):
                listed[answer.object.kind, answer.object.name] = answer.state, answer.reason
        states = {}
        for kind in KINDS:
            resource = self.cluster.context.registry.find(kind=kind)
            for kv in self.cluster.store.present(resource.namespace_prefix("default")).kvs:
                key = kind, kv.key.rpartition("/")[2]
                result = dashboard.get(key, ("fine", "Healthy"))
                answer = await client.why(resource.qualified, key[1], "default" if resource.namespaced else None)
                assert (answer.state, answer.reason) == result, answer.answer
                if result[0] == "fine":
                    assert key not in metric
                    assert listed.get(key, result) == result
                elif kind != "Pod" or key in metric:  # three pods stand for all of their workload
                    assert metric[key] == result
                is_top_level = b'"controller":true' not in kv.value
                if is_top_level and result[0] != "fine" and result[1] != "Unused":  # which is no problem
                    assert listed.get(key) == result, answer.answer
                states[key] = result[0]
        return states


async def play(seed, clock):
    rng = random.Random(seed)
    async with running_applications(rng, clock) as (cluster, applications):
        judges = Judges(cluster)
        for pause_s in (rng.uniform(1, 30), rng.uniform(30, 100)):
            await cluster.pause(pause_s)
            await judges.compare()
        await cluster.pause(300 - clock.now().timestamp() % 120)  # to the middle between two runs of a CronJob
        states = await judges.compare()
        for application in applications:
            assert states[application.kind, application.name] == ("wrong" if application.is_broken else "fine")
            if application.has_service:
                assert states["Service", application.name] == states[application.kind, application.name]
        if rng.random() < 0.5:
            cluster.nodes.alive.discard("node-2")
            broken = {application.name for application in applications if application.is_broken}
            await cluster.pause(rng.choice((60, 400)))
            assert (await judges.compare())["Node", "node-2"] == "wrong"
            problems = [problem for problem in (await cluster.client.problems()).problems if problem.state == "wrong"]
            assert {problem.object.name for problem in problems} - broken - {"kubernetes"} == {"node-2"}


@pytest.mark.sample(1)
@pytest.mark.parametrize("seed", depth.seeds(50))
def test_all_judges_agree(seed):
    clock = ManualClock()
    run(play(seed, clock), clock)
