"""A silence of any length neither ends an alert nor starts one.

Each alert's case is played with a generated gap: in all jobs, as when the only member is away, and in each job that the
case reads. The groups of rules run in a generated order. `--seed` selects other gaps and orders.
"""

from __future__ import annotations

import random
import re
from collections.abc import Collection
from pathlib import Path
from typing import Any

import pytest
import yaml

from tests.integration.monitoring.cases import CASES, CLAIM, POD, alerts, with_dependencies
from tests.integration.monitoring.promtool import (
    ALERTING_FILES,
    RULES,
    Series,
    Test,
    check,
    expect,
    samples,
    scenario,
    with_job,
)
from tests.support import depth

SEED = depth.seed()
SCRAPES = 160
PER_MINUTE = 4
TARGETS = {"apiserver": 'instance="a"', "kube-state-metrics": "", "kubelet": 'node="n"', "envoy": 'node="n"'}
BACKGROUND = {f'up{{job="{job}"}}': "1" for job in TARGETS} | {
    'up{job="apiserver",instance="b"}': "1",
    f"kube_persistentvolumeclaim_info{{{CLAIM}}}": "1",
}
LEADER = {"steersman_raft_is_leader": "1"}
WITHOUT_LEADER = ("SteersmanNoLeader", "SteersmanMembersNotScraped")
ABOUT_SILENCE = ("SteersmanNoLeader", "TargetDown")
# These report an event for some minutes after it, and then end by themselves.
EVENTS = ("SteersmanDiskFailing", "SteersmanPodsFenced", "SteersmanServicesStale", "ContainerOOMKilled")


def with_target(series: str) -> str:
    """Add the labels that a series has in a real cluster, where the cases leave them out."""
    series = with_job(series)
    missing = TARGETS.get(job_of(series), "")
    if series.startswith("kube_pod_info"):
        missing = 'node="n"'
    if missing and missing.partition('"')[0] not in series:
        series = series.replace("{", f"{{{missing},")
    return series.replace("{", f"{{{CLAIM},") if series.startswith("kubelet_volume") else series


def job_of(series: str) -> str:
    return re.findall(r'\bjob="(.*?)"', series)[0]


def continued(values: str) -> list[str]:
    """Continue a series with its last slope."""
    scraped = samples(values)
    step = float(scraped[-1]) - float(scraped[-2]) if len(scraped) > 1 else 0
    while len(scraped) < SCRAPES:
        scraped.append(f"{float(scraped[-1]) + step:f}")
    return scraped


def with_gap(series: Series, jobs: Collection[str], gap: range) -> Series:
    result = {}
    for name, values in series.items():
        scraped = continued(values)
        if job_of(name) in jobs:
            for index in gap:
                scraped[index] = "0" if name.startswith("up{") else "stale"
        result[name] = " ".join(scraped)
    return result


def series_of(name: str) -> Series:
    series = BACKGROUND | ({} if name in WITHOUT_LEADER else LEADER) | CASES[name].firing
    if name == "CPUThrottlingHigh":
        series[f"kube_pod_info{{{POD}}}"] = "1"
    return {with_target(key): values for key, values in series.items()}


def silent_jobs(name: str) -> list[Collection[str]]:
    own = {job_of(with_job(series)) for series in CASES[name].firing}
    return [TARGETS, *([job] for job in TARGETS if job in own)]


def at(scrape: int) -> str:
    return f"{scrape * 60 // PER_MINUTE}s"


def play(directory: Path, rule: dict[str, Any], scenarios: list[Test], seed: int) -> None:
    needed = with_dependencies(rule, held=True)
    groups = []
    for file in ALERTING_FILES:
        for group in yaml.load((RULES / file).read_text(), yaml.CSafeLoader)["groups"]:
            groups.append({**group, "rules": [rule for rule in group["rules"] if rule in needed]})
    (directory / "rules.yml").write_text(yaml.safe_dump({"groups": groups}))
    check(directory, *scenarios, every="15s", files=(directory / "rules.yml",), seed=seed)


@pytest.mark.sample(1)
@pytest.mark.parametrize("name", [rule["alert"] for rule in alerts()])
@pytest.mark.no_retry
def test_a_gap_neither_ends_nor_starts_an_alert(tmp_path: Path, name: str) -> None:
    (rule,) = (rule for rule in alerts() if rule["alert"] == name)
    choices = random.Random(f"{SEED} {name}")
    fires = round(CASES[name].after * PER_MINUTE) + 3  # each group may wait for another
    firing = f'ALERTS{{alertname="{name}", alertstate="firing"}}'
    scenarios = []
    for jobs in silent_jobs(name):
        start = fires + choices.randrange(1, 5)
        gap = range(start, start + choices.choice((2, 3, 5, 9, 13, 26, 46)))
        end = gap.stop + (0 if name in EVENTS else 12)
        uninterrupted = f"count_over_time({firing}[{at(end - start)}]) >= bool {end - start}"
        series = with_gap(series_of(name), jobs, gap)
        scenarios.append(scenario(series, expect(f"sum({uninterrupted})", at(end), {"{}": 1})))
    if name not in ABOUT_SILENCE and rule.get("for", "").endswith("m") and rule["for"] != "1m":
        # The data ends when the timer has more than a minute and a half left.
        start = (int(rule["for"][:-1]) - 2) * PER_MINUTE + 1
        series = with_gap(series_of(name), TARGETS, range(start, SCRAPES))
        scenarios.append(scenario(series, expect(f"count_over_time({firing}[1h])", at(fires + 4), {})))
    play(tmp_path, rule, scenarios, choices.randrange(1000))
