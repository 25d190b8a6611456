"""The owner's other work: a failed Job, another team, the dashboard, and our own advice."""

from __future__ import annotations

import shlex
import time
from typing import Final

from steersman import ApiError
from steersman.document import Document
from steersman_lab.drill.applications import deployment
from tests.e2e.advice import USAGE_ERROR, suggested_commands
from tests.e2e.journey import applications
from tests.e2e.journey.excuses import BOOT_S, METRIC_S
from tests.e2e.journey.owner import Owner
from tests.e2e.journey.plan import step
from tests.e2e.journey.record import Kind
from tests.e2e.monitored.applications import document

EXPORTS: Final = "exports"  # a namespace
TEAM: Final = "team"  # a namespace
REVENUE: Final = 9317
SECRET_METRIC: Final = f"mkdir /tmp/www; echo revenue {REVENUE} >/tmp/www/metrics.txt; {applications.SERVE}"
DISCOVERY_S: Final = 30  # until Prometheus scrapes a new pod
# These undo another step, or are right only for a machine that is off or gone for good, which a step must know.
NOT_FOLLOWED: Final = (
    "cordon",
    "delete job",
    "delete node",
    "drain",
    "lab",
    "node recover",
    "rollout undo",
    "uncordon",
)
INTERACTIVE: Final = ("attach", "debug", "edit", "exec", "port-forward", "ui")
MAX_FOLLOWED: Final = 3


def create_namespace(owner: Owner, namespace: str, *objects: Document) -> None:
    def apply() -> None:
        for result in owner.client.apply([document("v1", "Namespace", namespace), *objects], namespace=namespace):
            if result.error:
                raise result.error

    owner.insist("apply", apply)


def delete_namespace(owner: Owner, namespace: str) -> None:
    owner.steer("delete", "namespace", namespace, "--ignore-not-found", "--wait=false")

    def is_gone() -> bool:
        return not owner.client.list("namespaces", fields=f"metadata.name={namespace}").items

    owner.expect(f"the namespace {namespace} is gone", is_gone, 30)


@step(delay_s=0)
def failed_job(owner: Owner) -> None:
    """The Job stays until the other steps' faults are over."""
    name = f"export-{next(owner.journey.versions)}"
    create_namespace(
        owner, EXPORTS, document("batch/v1", "Job", name, spec=applications.job_spec("false") | {"backoffLimit": 0})
    )
    owner.expect(
        "the Job has failed", lambda: owner.client.get("jobs", name, EXPORTS).get("status", {}).get("failed"), 15
    )
    with owner.disrupting(Kind.FAILED_JOB, EXPORTS) as disruption:
        owner.wait_for_message(disruption, 75)
        owner.expect("the hosts are well", lambda: not owner.record.of_hosts(time.time() - BOOT_S), 0)
    delete_namespace(owner, EXPORTS)


def _team(script: str, query: str) -> list[Document]:
    app = deployment("app", 1, script)
    template = app["spec"]["template"]
    template["spec"]["containers"][0]["image"] = applications.IMAGE
    template["metadata"]["annotations"] = {
        "prometheus.io/scrape": "true",
        "prometheus.io/port": str(applications.HTTP_PORT),
        "prometheus.io/path": "/metrics.txt",
    }
    metric = {"metric": {"name": "revenue"}, "target": {"type": "Value", "value": "1"}}
    spec = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "app"},
        "maxReplicas": 1,
        "metrics": [{"type": "External", "external": metric}],
    }
    autoscaler = document("autoscaling/v2", "HorizontalPodAutoscaler", "app", spec=spec)
    autoscaler["metadata"]["annotations"] = {"query.steersman.io/revenue": query}
    return [app, autoscaler]


def _revenue(owner: Owner) -> str:
    status = owner.client.get("horizontalpodautoscalers", "app", TEAM).get("status", {})
    return "".join(
        each["external"]["current"]["value"] for each in status.get("currentMetrics") or () if "external" in each
    )


@step(delay_s=0)
def new_team(owner: Owner) -> None:
    """A team leaves, and another gets a namespace of the same name. It must see only its own metric."""
    create_namespace(owner, TEAM, *_team(SECRET_METRIC, "max(revenue)"))
    owner.expect("the first team sees its metric", lambda: _revenue(owner) == str(REVENUE), DISCOVERY_S + METRIC_S)
    delete_namespace(owner, TEAM)
    create_namespace(owner, TEAM, *_team(SECRET_METRIC.replace(str(REVENUE), "7"), "max(max_over_time(revenue[1h]))"))
    if owner.expect("the second team sees a metric", lambda: _revenue(owner), DISCOVERY_S + METRIC_S) == str(REVENUE):
        owner.harm("leak", "a new namespace has read its predecessor's metric")
    delete_namespace(owner, TEAM)


@step(delay_s=0)
def close_dashboard(owner: Owner) -> None:
    """Nobody looks at the cluster until the next round."""
    owner.journey.observer.is_dashboard_open = False
    owner.pause(90)  # the other steps have begun by then


@step(delay_s=0)
def follow_advice(owner: Owner) -> None:
    """The owner runs the commands of the latest messages and of the cluster's problems, and what those suggest."""
    for _ in range(2):
        owner.pause(owner.random.uniform(30, 60))
        recent = owner.journey.receiver.messages_since(time.time() - 300)
        commands = [command for message in recent if message.status == "firing" for command in message.commands]
        try:
            commands += [problem.command for problem in owner.client.problems().problems]
        except ApiError:
            continue
        pending = [
            command.removeprefix("steer ") for command in dict.fromkeys(commands) if command.startswith("steer ")
        ]
        owner.random.shuffle(pending)
        for _ in range(MAX_FOLLOWED):
            if pending := [command for command in pending if not command.startswith(NOT_FOLLOWED + INTERACTIVE)]:
                done = owner.attempt(*shlex.split(pending.pop()))
                pending += suggested_commands(done.stdout + done.stderr)
                if USAGE_ERROR in done.stderr:
                    owner.harm("invalid advice", shlex.join(map(str, done.args[1:3])))
