"""Commands that examine a cluster: `why`, `doctor`, `report`, `whatif drain` and monitoring."""

from __future__ import annotations

import json
from typing import Final

from bench.features import inputs
from bench.features.rows.objects import Manifests
from bench.features.trial import Goal, Row, Trial, mentions
from steersman_lab import cluster, registry_images
from steersman_monitoring import manifests as monitoring_manifests
from tests.e2e.monitored.programs import default_images
from tests.e2e.raised import eventually

WHY_GROWTH_LIMIT: Final = 12


def _why(trial: Trial) -> None:
    names = inputs.names(trial.random, trial.size)
    deployments = [inputs.deployment(trial.random, name) for name in names]
    steer = trial.systems.steer.having("--namespace", trial.namespace("services"))
    steer.run("apply", "-f", trial.write("services.yaml", *deployments, *map(inputs.service, names)))
    trial.in_turns("why, Services without pods", [steer], "why", "-o", "json", check=mentions(*names))

    namespace = trial.namespace("pending")
    steer = trial.systems.steer.having("--namespace", namespace)
    deployments = [inputs.deployment(trial.random, name, replicas=1, cpu="1000") for name in names]
    steer.run("apply", "-f", trial.write("pending.yaml", *deployments))

    def are_unschedulable() -> bool:
        pods = trial.systems.client.list("pods", namespace).items
        return sum(bool(pod["status"].get("conditions")) for pod in pods) == trial.size

    eventually(are_unschedulable, "the scheduler has tried every pod")
    trial.in_turns("why, pods that fit no node", [steer], "why", "-o", "json", check=mentions(*names))
    health = f"/ui/api/health?namespace={namespace}"
    trial.in_turns("the dashboard's health", [steer], "get", "--raw", health, check=mentions(*names))
    trial.in_turns("why deployment/NAME", [steer], "why", f"deployment/{names[0]}", check=mentions("cpu"))
    trial.in_turns(
        "events", [steer, trial.systems.kubectl.having("--namespace", namespace)], "events", check=mentions(*names)
    )


def _pods(trial: Trial) -> None:
    namespace = trial.namespace()
    steer = trial.systems.steer.having("--namespace", namespace)
    clients = [steer, trial.systems.kubectl.having("--namespace", namespace)]
    steer.run("apply", "-f", trial.write("web.yaml", inputs.deployment(trial.random, "web", trial.size)))
    steer.run("rollout", "status", "deployment/web")
    pods = trial.systems.client.list("pods", namespace).items
    has_all_pods = mentions(*(pod["metadata"]["name"] for pod in pods))
    trial.in_turns("get pods", clients, "get", "pods", check=has_all_pods)
    trial.in_turns("describe pods", clients, "describe", "pods", check=has_all_pods)
    trial.in_turns("why, healthy", [steer], "why", check=mentions("Found no problems"))
    trial.time("trace", steer, "trace", "deployment/web", check=mentions("web"))
    node = pods[0]["spec"]["nodeName"]
    drain = ("whatif", "drain", node, "--ignore-daemonsets", "-o", "json")
    trial.time("whatif drain", steer, *drain, check=mentions(pods[0]["metadata"]["name"]))


def _operations(trial: Trial) -> None:
    manifests = Manifests(trial)
    steer = trial.systems.steer
    steer.run("apply", "--namespace", trial.namespace(), "-f", manifests.first)
    trial.time("doctor", steer, "doctor", "--only", "cluster", check=mentions(trial.systems.topology.name))
    report = trial.directory / "report.tar.gz"
    trial.time("report", steer, "report", report, check=lambda _: report.stat().st_size)


def _monitoring(trial: Trial) -> None:
    """Prometheus is real. A web server that answers health checks stands in for Grafana."""
    manifests = Manifests(trial)
    steer = trial.systems.steer
    steer.run("apply", "--namespace", trial.namespace(), "-f", manifests.first)
    registry_images.push_missing(cluster.access(trial.systems.topology), default_images())

    def running_pods() -> int:
        return len(
            trial.systems.client.list("pods", monitoring_manifests.NAMESPACE, fields="status.phase=Running").items
        )

    def has_address(output: str) -> bool:
        return bool(json.loads(output)["url"] and running_pods())

    monitoring = steer.having("monitoring")
    trial.time("install", monitoring, "install", "-o", "json", check=has_address)
    trial.time("install, unchanged", monitoring, "install", "-o", "json", check=has_address)
    trial.in_turns("status", [monitoring], "status", "-o", "json", check=has_address)
    trial.in_turns(
        "a scrape of the objects",
        [trial.systems.kubectl],
        "get",
        "--raw",
        "/metrics/state",
        check=mentions(*manifests.names),
    )
    trial.time("uninstall", monitoring, "uninstall", "--delete-data", check=lambda _: not running_pods())


WHY: Final = Row("why", 20, "workloads", _why, [Goal("why, Services without pods", "servers_growth", WHY_GROWTH_LIMIT)])
PODS: Final = Row("pods", 2, "pods", _pods)
OPERATIONS: Final = Row("operations", 100, "objects", _operations)
MONITORING: Final = Row("monitoring", 100, "objects", _monitoring)
