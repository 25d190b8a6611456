"""Decides from Prometheus' own answers whether it scrapes the cluster. Pure functions."""

from __future__ import annotations

import json
from collections.abc import Collection
from typing import Final

TARGETS_PATH: Final = "/api/v1/targets?state=active"
UP_PATH: Final = "/api/v1/query?query=up%7Bjob%3D~%22apiserver%7Ckube-state-metrics%7Ckubelet%22%7D%3D%3D1"
# The scrape pools without which the dashboards are empty, and what each of them reads.
POOLS: Final = {
    "apiserver": "the members",
    "kube-state-metrics": "the objects' state",
    "kubelet": "the agents",
    "cadvisor": "the containers' usage",
}
JOBS: Final = ("apiserver", "kube-state-metrics", "kubelet")


def scrape_problem(reply: str, ready_nodes: Collection[str]) -> str:
    """Say what the reply to TARGETS_PATH lacks, or return "".

    Each pool needs a target that is up, and so does each Ready node. A member or node that is down is a fault of the
    cluster, which the alerts report.
    """
    try:
        targets = json.loads(reply)["data"]["activeTargets"]
    except (ValueError, KeyError, TypeError):
        return f"it does not list its targets: {reply[:200]}"
    for pool, subject in POOLS.items():
        discovered = [target for target in targets if target["scrapePool"] == pool]
        if not discovered:
            return f"it has not discovered {subject} (job {pool})"
        failing = [target for target in discovered if target["health"] != "up"]
        if len(failing) < len(discovered):
            failing = [target for target in failing if target["labels"].get("node") in ready_nodes]
        for target in failing:
            error = target.get("lastError") or "no scrape has finished yet"
            return f"it cannot scrape {subject} (job {pool}, {target['labels']['instance']}): {error}"
    return ""


def missing_jobs(reply: str) -> list[str]:
    """Return the jobs that have no target up, from the reply to UP_PATH. Raises ValueError for any other reply."""
    try:
        scraped = {series["metric"]["job"] for series in json.loads(reply)["data"]["result"]}
    except (KeyError, TypeError) as error:
        raise ValueError(reply) from error
    return [job for job in JOBS if job not in scraped]
