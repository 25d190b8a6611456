"""Says which examiners look at each kind. An examiner is a function from a `View` and an object to explanations.

Most examiners read only objects. They explain the object's health, and cannot make its state worse. The others also
measure: they ask the nodes, or read the history. They take the grade of a fault that objects show from the health rules.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace
from typing import Any, Final

from steersman import types
from steersman.document import Document
from steersman.types import KubeObject
from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman.types.ingress import Ingress
from steersman.types.policy import PodDisruptionBudget
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim
from steersman_control.ingress.gateway.definitions import GROUP
from steersman_control.insight.health import Health
from steersman_control.insight.health.judge import WEBHOOK_KINDS
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation
from steersman_control.insight.why.fixes import in_namespace
from steersman_control.insight.why.observe.applications import hazards, releases
from steersman_control.insight.why.observe.autoscaling import autoscalers
from steersman_control.insight.why.observe.custom import anything, apiservices, webhooks
from steersman_control.insight.why.observe.ingress import gateways, ingresses
from steersman_control.insight.why.observe.network import services
from steersman_control.insight.why.observe.nodes import nodes
from steersman_control.insight.why.observe.objects import deletion, foreignsettings, policies
from steersman_control.insight.why.observe.pods import pods
from steersman_control.insight.why.observe.storage import claims
from steersman_control.insight.why.observe.workloads import jobs, workloads
from steersman_control.registry import Resource

Row = tuple[type[KubeObject], Callable[[View, Any], Iterable[Explanation]]]
# A kind can have several rows. Kinds without one are examined by their conditions and events, in `custom/anything.py`.
EXAMINERS: Final[tuple[Row, ...]] = (
    (types.Pod, pods.examine),
    (types.Deployment, workloads.examine),
    (types.ReplicaSet, workloads.examine),
    (types.ReplicationController, workloads.examine),
    (types.StatefulSet, workloads.examine),
    (types.DaemonSet, workloads.examine_daemon_set),
    (types.Job, jobs.examine),
    (types.CronJob, jobs.examine_cron_job),
    (types.Node, nodes.examine),
    (HorizontalPodAutoscaler, autoscalers.examine),
    (PersistentVolumeClaim, claims.examine),
    (PersistentVolume, claims.examine_volume),
    (PodDisruptionBudget, nodes.examine_budget),
)
MEASURING: Final[tuple[Row, ...]] = (
    (types.Service, services.examine),
    (Ingress, ingresses.examine),
    (PersistentVolumeClaim, claims.examine_usage),
)


def examine(view: View, resource: Resource, document: Document, health: Health) -> Iterator[Explanation]:
    """Explain an object. A fix gets its namespace, because an object elsewhere may reuse the explanation."""
    namespace = document["metadata"].get("namespace", "")
    for explanation in _examine(view, resource, document, health):
        yield replace(explanation, remedy=in_namespace(explanation.remedy, namespace))


def _examine(view: View, resource: Resource, document: Document, health: Health) -> Iterator[Explanation]:
    yield from (result.within(health) for result in deletion.terminating(view, resource, document))
    if resource.kind == "Namespace" and document["metadata"].get("deletionTimestamp"):
        return  # its conditions are False when all is well
    if not resource.is_custom:
        yield from hazards.examine(view, document)
        yield from releases.examine(view, document)
    yield from (result.within(health) for result in foreignsettings.examine(view, document))
    explaining = _rows(EXAMINERS, resource)
    measuring = _rows(MEASURING, resource)
    for kind, examiner in explaining:
        yield from (result.within(health) for result in examiner(view, kind.from_dict(document)))
    for kind, examiner in measuring:
        yield from examiner(view, kind.from_dict(document))
    if explaining or measuring:
        yield from services.of_workload(view, document)
        yield from autoscalers.of_target(view, document)
    elif resource.group == GROUP:
        yield from gateways.examine(view, resource, document)
    elif (
        resource.kind == "APIService"
        and not resource.is_custom
        and (outages := list(apiservices.examine(view, document)))
    ):
        yield from (outage.within(health) for outage in outages)
    elif resource.qualified == policies.RESOURCE:
        yield from (result.within(health) for result in policies.examine(document))
    else:
        if resource.kind in WEBHOOK_KINDS and not resource.is_custom:
            yield from webhooks.examine(view, document, health)
        yield from anything.examine(view, resource, document)


def _rows(table: Iterable[Row], resource: Resource) -> list[Row]:
    return [row for row in table if (resource.api_version, resource.kind) == (row[0].API_VERSION, row[0].KIND)]
