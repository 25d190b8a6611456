"""The standby: a small Prometheus with its own Alertmanager, which reports what the primary cannot report once it is dead.

It keeps only the series of the rules for dead hosts and lost quorum. These rules start an alert only while the primary is
unreachable, so the two never report the same outage. An alert that has started lasts as long as its cause, so the return
of the primary sends no false "resolved".

The primary's volume ties it to its node, and the standby excludes that node by name. A required pod anti-affinity would
also bind the primary: if the standby took the node during a restart, the primary could never return.

The standby takes about 60 MB of memory. If only the primary's pod has failed, it sends `SteersmanPrometheusDown` after
3 minutes. For a Prometheus outside the cluster, it must reach the path /metrics.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any, Final
from urllib.parse import unquote, urlsplit

import yaml

from steersman.types import Node
from steersman_cli.doctor.receivers import FAILURES
from steersman_monitoring.alertmanager import configuration as alertmanager
from steersman_monitoring.alertmanager import failures
from steersman_monitoring.prometheus import configuration
from steersman_monitoring.settings import INSTALLED_URL, Settings

NAME: Final = "standby"
INTERVAL: Final = "10s"
JOBS: Final = ("apiserver", "kube-state-metrics")
PRIMARY_JOB: Final = "primary"
BORROWED_ALERTS: Final = ("SteersmanNoLeader", "SteersmanMemberDown", "KubeNodeNotReady")
BORROWED_RECORDS: Final = (
    "target:up:silent",
    "target:up:unknown",
    "alert:firing",
    "alert:held",
    "node_condition:kube_node_status_condition:recent",
    "node_condition:kube_node_status_condition:fault",
)
BORROWED_CAUSES: Final = ("state", "leader")  # for which unknown.yml holds those alerts
PRIMARY_DOWN: Final = f'min(up{{job="{PRIMARY_JOB}"}}) == 0'
RECOVERY: Final = "3m"  # how long the primary may take to start after its host has returned
PASSING_TAINTS: Final = "node.kubernetes.io/"  # of a node that is drained, down or under pressure

Rule = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Placement:
    """`primary_node` is "" if the primary is on no node. `has_other_node` says whether the standby can avoid it."""

    primary_node: str = ""
    has_other_node: bool = True


def placement(primary_node: str, nodes: Iterable[Node]) -> Placement:
    """Decide whether any other node takes ordinary pods, now or when it is back."""
    for node in nodes:
        taints = [taint for taint in node.spec.taints if taint.effect != "PreferNoSchedule"]
        if node.name != primary_node and all(taint.key.startswith(PASSING_TAINTS) for taint in taints):
            return Placement(primary_node)
    return Placement(primary_node, has_other_node=False)


def node_of_external(settings: Settings, nodes: Iterable[Node]) -> str:
    """Return the node on whose host the Prometheus of `prometheus_url` runs, or ""."""
    names = {settings.prometheus_host, urlsplit(settings.prometheus_url).hostname}
    for node in nodes:
        if names & {node.name, *(address.address for address in node.status.addresses)}:
            return node.name
    return ""


def files(settings: Settings, primary_config: dict[str, Any], primary_node: str) -> dict[str, str]:
    """Return prometheus.yml and rules.yml. The jobs for the cluster are taken from the primary's configuration."""
    rules = _rules(settings, primary_node)
    names = set(re.findall(r"\b(?:kube|steersman)_\w+", " ".join(rule["expr"] for rule in rules)))
    keep = {"source_labels": ["__name__"], "regex": "|".join(sorted(names)), "action": "keep"}
    jobs = [job for job in primary_config["scrape_configs"] if job["job_name"] in JOBS]
    config: dict[str, Any] = {
        "global": {"scrape_interval": INTERVAL, "evaluation_interval": INTERVAL},
        "rule_files": ["rules.yml"],
        "alerting": alertmanager.alerting(),
        "scrape_configs": [{**job, "metric_relabel_configs": [keep]} for job in (*jobs, _primary_job(settings))],
    }
    config["scrape_configs"] += failures.scrape_jobs(settings.notifications)
    if settings.prometheus_url and settings.notifications.has_receivers:
        config["scrape_configs"].append(_primary_failures_job(settings))
    return {
        "prometheus.yml": yaml.safe_dump(config, sort_keys=False),
        "rules.yml": yaml.safe_dump({"groups": [{"name": NAME, "rules": rules}]}, sort_keys=False),
    }


def _primary_job(settings: Settings) -> dict[str, Any]:
    address = urlsplit(settings.prometheus_url or INSTALLED_URL)
    targets = [address.netloc.rpartition("@")[2]]
    if not settings.prometheus_url:
        targets.append(f"{address.hostname}:{alertmanager.PORT}")
    job: dict[str, Any] = {
        "job_name": PRIMARY_JOB,
        "scheme": address.scheme,
        "metrics_path": f"{address.path.rstrip('/')}/metrics",
        "static_configs": [{"targets": targets}],
    }
    if address.username:
        job["basic_auth"] = {"username": unquote(address.username), "password": unquote(address.password or "")}
    return job


def _primary_failures_job(settings: Settings) -> dict[str, Any]:
    """Copy a host's failed messages. They must stop this heartbeat too, and `steer` cannot reach the host."""
    job = _primary_job(settings)
    return job | {
        "job_name": f"{PRIMARY_JOB}-receivers",
        "metrics_path": f"{job['metrics_path'].removesuffix('/metrics')}/federate",
        "params": {"match[]": [FAILURES]},
        "honor_timestamps": False,  # so that the series end when the host is down
    }


def _rules(settings: Settings, primary_node: str) -> list[Rule]:
    if not settings.notifications.has_receivers:
        return [_watchdog(f'vector(1) and on () up{{job="{PRIMARY_JOB}"}} == 1')]
    rules = [*_primary_rules("unknown.yml"), *_primary_rules("alerts.yml")]
    alerts = {rule["alert"]: rule for rule in rules if "alert" in rule}
    heartbeat = alerts["Watchdog"]["expr"]
    return [
        *filter(_is_borrowed_record, rules),
        *(_only_while_primary_is_down(alerts[name]) for name in BORROWED_ALERTS),
        _primary_down(settings, primary_node),
        alerts[alertmanager.RECEIVER_ALERT],
        # The heartbeat stops only when nobody is left to send a message, or to receive it.
        _watchdog(heartbeat if settings.prometheus_url else f"({heartbeat}) and on () {PRIMARY_DOWN}"),
    ]


def _primary_rules(file_name: str) -> list[Rule]:
    groups = yaml.safe_load((configuration.DIRECTORY / "rules" / file_name).read_text())["groups"]
    return [rule for group in groups for rule in group["rules"]]


def _is_borrowed_record(rule: Rule) -> bool:
    name = rule.get("record", "")
    cause = rule.get("labels", {}).get("cause")
    return name in BORROWED_RECORDS or name.startswith("receiver:") or cause in BORROWED_CAUSES


def _only_while_primary_is_down(rule: Rule) -> Rule:
    cause = f"({rule['expr'].strip()})"
    added_labels = ", ".join(("alertname", "alertstate", *rule["labels"]))
    firing = f'ALERTS{{alertname="{rule["alert"]}", alertstate="firing"}}'
    return {**rule, "expr": f"({cause} and on () {PRIMARY_DOWN})\nor ({cause} and ignoring ({added_labels}) {firing})"}


def _primary_down(settings: Settings, primary_node: str) -> Rule:
    """The alert for a dead primary, unless the alert for its node or for the quorum reports the outage."""
    explained = f'max_over_time(ALERTS{{alertname="SteersmanNoLeader"}}[{RECOVERY}])'
    if primary_node:
        ready = f'kube_node_status_condition{{condition="Ready", status="true", node="{primary_node}"}}'
        explained += f" or min_over_time({ready}[{RECOVERY}]) == 0"
    firing = 'ALERTS{alertname="SteersmanPrometheusDown", alertstate="firing"}'
    host = settings.prometheus_host or primary_node or urlsplit(settings.prometheus_url).hostname
    is_external = bool(settings.prometheus_url)
    return {
        "alert": "SteersmanPrometheusDown",
        "expr": f"({PRIMARY_DOWN} unless on () ({explained}))\nor ({PRIMARY_DOWN} and on () {firing})",
        # An installed Prometheus restarts with each update, and its node has an alert of its own.
        "for": "1m" if is_external else "3m",
        "labels": {
            "severity": "critical",
            "rank": "1",
            "object": "prometheus",
            "command": "steer why" if is_external else "steer why -n steersman-monitoring deployment/prometheus",
        },
        "annotations": {
            "summary": f"Prometheus {'' if is_external else 'or Alertmanager '}on {host} is down",
            "description": "Until it is back, only dead hosts and a lost quorum are reported. "
            "Autoscalers do not get applications' metrics.",
        },
    }


def _watchdog(expression: str) -> Rule:
    return {"alert": "Watchdog", "expr": expression, "labels": {"severity": "none"}}
