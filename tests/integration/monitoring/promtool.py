"""Runs `promtool test rules`.

Series are what Prometheus would have scraped, in promtool's notation: "1x9" is ten times 1, "0+5x9" begins at 0 and grows
by 5, "_x9" is nine missing samples, and "stale" ends a series. Its clock begins at 0.
"""

from __future__ import annotations

import random
import re
import subprocess
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

import yaml

from steersman_monitoring.alertmanager.configuration import SUMMARY

ROOT = Path(__file__).parents[3]
RULES = ROOT / "monitoring" / "prometheus" / "rules"
ALERTING_FILES = ("recording.yml", "unknown.yml", "alerts.yml")
VERSION_3 = ROOT / ".tools" / "promtool" / "usr" / "bin" / "promtool"
NEWEST = VERSION_3 if VERSION_3.exists() else "promtool"  # scripts/setup finds version 3 only on Debian
DAY = 86400
JOBS = {  # by the start of a metric's name; the rest is the members'
    ("kube_", "steersman_object", "steersman_persistentvolumeclaim_"): "kube-state-metrics",
    ("kubelet_", "container_", "machine_", "steersman_node_", "steersman_proxy_", "steersman_trash_"): "kubelet",
    ("envoy_", "steersman_envoy_", "steersman_ingress_hold_", "steersman_ingress_wait"): "envoy",
}
GROUPS = {
    "Deployment": "apps",
    "StatefulSet": "apps",
    "DaemonSet": "apps",
    "Job": "batch",
    "HorizontalPodAutoscaler": "autoscaling",
    "Ingress": "networking.k8s.io",
}
Series = dict[str, str]
Test = dict[str, Any]


def with_job(series: str) -> str:
    """Add the labels of the job that scrapes a series, unless it names a job."""
    name, _, labels = series.removesuffix("}").partition("{")
    if ":" in name or re.search(r"\bjob=", labels):
        return series
    job = next((job for prefix, job in JOBS.items() if name.startswith(prefix)), "apiserver")
    return f'{name}{{job="{job}",{labels}}}'


def samples(values: str) -> list[str]:
    """Expand promtool's notation."""
    expanded = []
    for term in values.split():
        if repeated := re.fullmatch(r"(-?[\d.]+)(?:\+(\d+))?x(\d+)", term):
            start, step, count = (float(number or 0) for number in repeated.groups())
            expanded += [str(start + step * index) for index in range(int(count) + 1)]
        else:
            expanded.append(term)
    return expanded


def health(
    subject: str,
    values: str = "1x200",
    *,
    state: str = "wrong",
    reason: str = "Failed",
    origin: str = "",
    **labels: str,
) -> Series:
    """The health of an object such as "Pod/web", which is in the namespace shop unless it is a node."""
    kind, name = subject.split("/")
    defaults = {"group": GROUPS.get(kind, ""), "namespace": "" if kind == "Node" else "shop"}
    labels = {**defaults, "kind": kind, "name": name, "state": state, "reason": reason, **labels}
    labels |= {"object": subject.lower(), "origin": origin or subject.lower()}
    text = ",".join(f'{key}="{value}"' for key, value in labels.items())
    return {f"steersman_object_health{{{text}}}": values}


def expect(query: str, at: str, samples: Mapping[str, float]) -> Test:
    """The samples that a query must have at a time, by their labels."""
    expected = [{"labels": labels, "value": value} for labels, value in samples.items()]
    return {"expr": query, "eval_time": at, "exp_samples": expected}


def firing(at: str, *alerts: str) -> Test:
    """All alerts that fire at a time, except Watchdog and the summaries, each as "NAME OBJECT"."""
    samples = {'{{alertname="{}",object="{}"}}'.format(*alert.split()): 1 for alert in alerts}
    query = f'count by (alertname, object) (ALERTS{{alertstate="firing", alertname!~"Watchdog|{SUMMARY}"}})'
    return expect(query, at, samples)


def scenario(series: Series, *expectations: Test, interval: str = "15s") -> Test:
    inputs = [{"series": with_job(name), "values": values} for name, values in series.items()]
    return {"interval": interval, "input_series": inputs, "promql_expr_test": list(expectations)}


def check(
    directory: Path,
    *scenarios: Test,
    every: str = "30s",
    files: Iterable[str | Path] = ALERTING_FILES,
    program: str | Path = NEWEST,
    seed: int | None = None,
) -> None:
    """Evaluate the rules at the interval `every`, and fail unless the scenarios are as expected.

    Prometheus evaluates its groups in any order. `seed` chooses one, in place of the order of the files.
    """
    paths = [RULES / file for file in files]
    order = [group["name"] for path in paths for group in yaml.load(path.read_text(), yaml.CSafeLoader)["groups"]]
    if seed is not None:
        random.Random(seed).shuffle(order)
    document = {
        "rule_files": list(map(str, paths)),
        "evaluation_interval": every,
        "group_eval_order": order,
        "tests": list(scenarios),
    }
    (directory / "tests.yml").write_text(yaml.safe_dump(document))
    command = [program, "test", "rules", directory / "tests.yml"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
