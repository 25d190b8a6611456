"""Each broken application has an alert and one message, and a healthy or stopped one has neither.

Real controllers run generated applications on simulated nodes, and one node may die. promtool evaluates the real rules on
the state pages of that cluster.
"""

from __future__ import annotations

import random
import re
from collections import defaultdict

import pytest

from steersman.clock import ManualClock
from steersman.types import Pod
from steersman_control.insight.state import Collector, HealthMetrics
from steersman_monitoring.alertmanager.configuration import SUMMARY
from tests.integration.monitoring.promtool import RULES, check, expect, scenario
from tests.sim.health.applications import run, running_applications
from tests.support import depth

pytestmark = pytest.mark.release

INTERVAL_S = 30
SCRAPES = 40
DEATH = 4  # the scrape after which a node may die
LATE_DEATH = 18  # after which most broken applications have had their message
NAMES_IN_RULES = {name for file in RULES.glob("*.yml") for name in re.findall(r"\w+", file.read_text())}
ALERTS = (
    'ALERTS{namespace="default", severity!="info", object!="service/kubernetes"}'  # a simulation has no API address
)


async def scrape(seed, clock, *, node_dies, death=DEATH):
    """Return the applications, the names of those that the dead node had run, and the series in promtool's notation."""
    async with running_applications(random.Random(seed), clock) as (cluster, applications):
        registry, store = cluster.context.registry, cluster.store
        state = Collector(lambda kind: store.present(registry.find(kind=kind).prefix).kvs, lambda: store.revision)
        health = HealthMetrics(registry, lambda resource: store.present(resource.prefix).kvs, clock)
        start = clock.now().timestamp()
        samples = defaultdict(dict)
        victims = set()
        for number in range(SCRAPES + 1):
            page = await state.page() + await health.text()
            for line in page.decode().splitlines():
                if line.partition("{")[0].partition(" ")[0] in NAMES_IN_RULES:
                    series, _, text = line.rpartition(" ")
                    value = float(text)
                    is_time = abs(value - start) < 86400 and series.partition("{")[0].endswith(
                        ("time", "created", "stamp")
                    )
                    samples[series][number] = f"{value - start if is_time else value:f}"  # promtool's clock starts at 0
            if node_dies and number == death:
                cluster.nodes.alive.discard("node-2")
                pods = (Pod.decode(kv.value) for kv in store.present(registry.find(kind="Pod").prefix).kvs)
                victims = {pod.metadata.labels["app"] for pod in pods if pod.spec.node_name == "node-2"}
            await cluster.pause(INTERVAL_S)
        state.forget()
    return applications, victims, {series: notation(values) for series, values in samples.items()}


def notation(values):
    return " ".join(values.get(number, "stale" if number - 1 in values else "_") for number in range(SCRAPES + 1))


def by_application(query):
    return f'group by (app) (label_replace({query}, "app", "$1", "object", ".*/(app-[0-9]+).*"))'


@pytest.mark.parametrize("seed", depth.seeds(10))
def test_exactly_the_broken_applications_have_alerts(seed, tmp_path):
    node_dies = seed % 2 == 1
    clock = ManualClock()
    applications, victims, series = run(scrape(seed, clock, node_dies=node_dies), clock)
    broken = [application for application in applications if application.is_broken]
    # The node's alert may stand for a broken application that has lost its pods. No other fault may be hidden.
    hidden = "|".join(application.name for application in broken if application.name in victims)
    broken = [application for application in broken if application.name not in victims]
    end = f"{SCRAPES * INTERVAL_S}s"
    names = {f'{{app="{application.name}"}}': 1 for application in broken}
    objects = {f'{{object="{application.kind.lower()}/{application.name}"}}': 1 for application in broken}
    firing = ALERTS.replace("{", f'{{alertstate="firing", object!~".*/({hidden})(-.*)?", ')
    own = firing.replace("ALERTS{", f'ALERTS{{alertname!="{SUMMARY}", object!~"service/.*|.*/app-[0-9]+-.*", ')
    summaries = firing.replace("ALERTS{", f'ALERTS{{alertname="{SUMMARY}", ')
    expectations = [
        expect(by_application(f"last_over_time({firing}[1h])"), end, names),
        expect(f"group by (object) (last_over_time({summaries}[1h]))", end, objects),
    ]
    if not node_dies:
        expectations += [expect(by_application(ALERTS), at, names) for at in ("3m", end)]
        expectations.append(expect(f"group by (object) ({own})", end, objects))
    check(tmp_path, scenario(series, *expectations, interval=f"{INTERVAL_S}s"))


@pytest.mark.parametrize("seed", depth.seeds(10))
def test_a_dead_node_resolves_no_broken_application(seed, tmp_path):
    clock = ManualClock()
    _, _, series = run(scrape(seed, clock, node_dies=True, death=LATE_DEATH), clock)
    remaining = SCRAPES - LATE_DEATH
    summaries = f'ALERTS{{alertname="{SUMMARY}", object=~".*/app-[0-9]+"}}'
    sent = f"{summaries} offset {remaining * INTERVAL_S}s"
    uninterrupted = f"count_over_time({summaries}[{remaining * INTERVAL_S}s]) >= {remaining}"
    end = f"{SCRAPES * INTERVAL_S}s"
    expectations = (expect(f"group({sent})", end, {"{}": 1}), expect(f"{sent} unless {uninterrupted}", end, {}))
    check(tmp_path, scenario(series, *expectations, interval=f"{INTERVAL_S}s"), seed=seed)
