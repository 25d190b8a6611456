"""One failed scrape neither ends an alert nor restarts its timer, and raises none.

A failed scrape marks all series of its target as stale, and sets `up` to 0. Each alert's case is played with every
fifth scrape failing: for each job alone, and for all jobs at once, as when the member behind the address `kubernetes`
dies. ALERTS_FOR_STATE has the time at which an alert became pending, so it changes if the alert starts again.
"""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.integration.monitoring.cases import CASES, alerts, with_dependencies
from tests.integration.monitoring.promtool import NEWEST, Series, check, expect, samples, scenario, with_job

JOBS = ("apiserver", "kube-state-metrics", "kubelet", "envoy")
PERIOD = 5  # one of so many scrapes fails
FIRST_FAILURE = 3
HEALTHY = {
    'up{job="apiserver",instance="a"}': "1x99",
    'up{job="kube-state-metrics"}': "1x99",
    'up{job="kubelet",metrics_path="/metrics"}': "1x99",
    'up{job="envoy"}': "1x99",
}
LEADER = {'steersman_raft_is_leader{instance="a"}': "1x99", 'steersman_raft_has_leader{instance="a"}': "1x99"}
WITHOUT_LEADER = ("SteersmanNoLeader", "SteersmanMembersNotScraped")


def with_failures(series: Series, jobs: Collection[str]) -> Series:
    result = {}
    for name, values in series.items():
        scraped = samples(values)
        if any(f'job="{job}"' in with_job(name) for job in jobs):
            for index in range(FIRST_FAILURE, len(scraped), PERIOD):
                scraped[index] = "0" if name.startswith("up{") else "stale"
        result[name] = " ".join(scraped)
    return result


@pytest.mark.release
@pytest.mark.parametrize("program", ["promtool", NEWEST], ids=["installed", "newest"])
@pytest.mark.parametrize("rule", alerts(), ids=lambda rule: rule["alert"])
def test_failed_scrapes_change_no_alert(tmp_path: Path, rule: dict[str, Any], program: str) -> None:
    name = rule["alert"]
    case = CASES[name]
    background = HEALTHY if name in WITHOUT_LEADER else HEALTHY | LEADER
    end = f"{round(case.after * 60) + 120}s"
    firing = f'count(ALERTS{{alertname="{name}", alertstate="firing"}})'
    restarts = f'sum(changes(ALERTS_FOR_STATE{{alertname="{name}"}}[1h]) and ignoring (alertstate) ALERTS{{alertstate="firing"}})'
    uninterrupted = (expect(firing, end, {"{}": 1}), expect(restarts, end, {"{}": 0}))
    scenarios = [
        scenario(with_failures(background | case.firing, jobs), *uninterrupted)
        for jobs in (JOBS, *([job] for job in JOBS))
    ]
    ever_fired = f'count_over_time(ALERTS{{alertname="{name}", alertstate="firing"}}[1h])'
    scenarios.append(scenario(with_failures(background | case.quiet, JOBS), expect(ever_fired, end, {})))
    file = tmp_path / "rules.yml"
    file.write_text(yaml.safe_dump({"groups": [{"name": "rules", "rules": with_dependencies(rule)}]}))
    check(tmp_path, *scenarios, every="15s", files=(file,), program=program)
