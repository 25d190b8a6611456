"""The families of what makes pods: deployments, replica sets, stateful sets, daemon sets, jobs, autoscalers,
budgets. Pure.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from control.insight.state.families import (
    Document,
    Family,
    KindFamilies,
    Labels,
    Sample,
    Series,
    at,
    conditions,
    created,
    generation,
    info,
    named,
    owners,
    time,
    value,
)
from steersman import quantity


def _bound(which: str) -> Series:
    """MaxSurge or maxUnavailable in pods: percentages as the controller rounds them."""

    def series(document: Document) -> Iterable[Sample]:
        found = at("spec", "strategy", "rollingUpdate", which)(document)
        if found is None:
            return
        replicas = document["spec"].get("replicas", 1)
        if isinstance(found, str) and found.endswith("%"):
            share = int(found[:-1]) * replicas
            yield {}, float(-(-share // 100) if which == "maxSurge" else share // 100)
        else:
            yield {}, float(found)

    return series


def _counts(prefix: str, *pairs: tuple[str, str, str]) -> tuple[Family, ...]:
    """Numbers of the status: (suffix, field, help). What a controller leaves out is 0."""
    return tuple(
        Family(f"{prefix}_{name}", help_text, value("status", field, absent=0)) for name, field, help_text in pairs
    )


DEPLOYMENTS: Final = KindFamilies(
    "Deployment",
    named("deployment"),
    (
        created("kube_deployment"),
        *generation("kube_deployment"),
        *_counts(
            "kube_deployment_status",
            ("replicas", "replicas", "Pods that there are."),
            ("replicas_ready", "readyReplicas", "Pods that are ready."),
            ("replicas_available", "availableReplicas", "Pods that have been ready for long enough."),
            ("replicas_unavailable", "unavailableReplicas", "Pods that are missing or not available."),
            ("replicas_updated", "updatedReplicas", "Pods of the newest template."),
        ),
        Family("kube_deployment_status_condition", "Its conditions.", conditions()),
        Family("kube_deployment_spec_replicas", "Pods that are wanted.", value("spec", "replicas")),
        Family("kube_deployment_spec_paused", "Whether it is paused.", value("spec", "paused", absent=0)),
        Family("kube_deployment_spec_strategy_rollingupdate_max_unavailable", "Pods that may be missing meanwhile.",
               _bound("maxUnavailable")),
        Family("kube_deployment_spec_strategy_rollingupdate_max_surge", "Pods that may be too many meanwhile.",
               _bound("maxSurge")),
    ),
)  # fmt: skip

REPLICA_SETS: Final = KindFamilies(
    "ReplicaSet",
    named("replicaset"),
    (
        created("kube_replicaset"),
        *generation("kube_replicaset"),
        *_counts(
            "kube_replicaset_status",
            ("replicas", "replicas", "Pods that there are."),
            ("fully_labeled_replicas", "fullyLabeledReplicas", "Pods with all of the template's labels."),
            ("ready_replicas", "readyReplicas", "Pods that are ready."),
        ),
        Family("kube_replicaset_spec_replicas", "Pods that are wanted.", value("spec", "replicas")),
        Family("kube_replicaset_owner", "Who owns it.", owners),
    ),
)

REPLICATION_CONTROLLERS: Final = KindFamilies(
    "ReplicationController",
    named("replicationcontroller"),
    (
        created("kube_replicationcontroller"),
        *generation("kube_replicationcontroller"),
        *_counts(
            "kube_replicationcontroller_status",
            ("replicas", "replicas", "Pods that there are."),
            ("fully_labeled_replicas", "fullyLabeledReplicas", "Pods with all of the template's labels."),
            ("ready_replicas", "readyReplicas", "Pods that are ready."),
            ("available_replicas", "availableReplicas", "Pods that have been ready for long enough."),
        ),
        Family("kube_replicationcontroller_spec_replicas", "Pods that are wanted.", value("spec", "replicas")),
        Family("kube_replicationcontroller_owner", "Who owns it.", owners),
    ),
)

STATEFUL_SETS: Final = KindFamilies(
    "StatefulSet",
    named("statefulset"),
    (
        created("kube_statefulset"),
        *generation("kube_statefulset"),
        Family("kube_statefulset_replicas", "Pods that are wanted.", value("spec", "replicas")),
        *_counts(
            "kube_statefulset_status",
            ("replicas", "replicas", "Pods that there are."),
            ("replicas_ready", "readyReplicas", "Pods that are ready."),
            ("replicas_available", "availableReplicas", "Pods that have been ready for long enough."),
            ("replicas_current", "currentReplicas", "Pods of the current revision."),
            ("replicas_updated", "updatedReplicas", "Pods of the newest revision."),
        ),
        Family(
            "kube_statefulset_status_current_revision",
            "The revision that pods are of.",
            info(lambda document: {"revision": at("status", "currentRevision")(document) or ""}),
        ),
        Family(
            "kube_statefulset_status_update_revision",
            "The revision that pods shall be of.",
            info(lambda document: {"revision": at("status", "updateRevision")(document) or ""}),
        ),
    ),
)

DAEMON_SETS: Final = KindFamilies(
    "DaemonSet",
    named("daemonset"),
    (
        created("kube_daemonset"),
        Family("kube_daemonset_metadata_generation", "The generation of what is requested.", value("metadata", "generation")),
        *_counts(
            "kube_daemonset_status",
            ("current_number_scheduled", "currentNumberScheduled", "Nodes that run its pod and should."),
            ("desired_number_scheduled", "desiredNumberScheduled", "Nodes that should."),
            ("number_available", "numberAvailable", "Nodes whose pod has been ready for long enough."),
            ("number_misscheduled", "numberMisscheduled", "Nodes that run its pod and should not."),
            ("number_ready", "numberReady", "Nodes whose pod is ready."),
            ("number_unavailable", "numberUnavailable", "Nodes whose pod is missing or not available."),
            ("observed_generation", "observedGeneration", "The generation that its controller acts on."),
            ("updated_number_scheduled", "updatedNumberScheduled", "Nodes with a pod of the newest template."),
        ),
    ),
)  # fmt: skip


def _job_end(kind: str) -> Series:
    """A job's condition, where it has it."""
    return conditions(only=kind)


def _job_failed(document: Document) -> Iterable[Sample]:
    failed = at("status", "failed")(document)
    reasons = [
        condition.get("reason", "")
        for condition in at("status", "conditions")(document) or ()
        if condition.get("type") == "Failed" and condition.get("status") == "True"
    ]
    if not failed:
        return (({}, 0.0),)
    return tuple(({"reason": reason}, float(failed)) for reason in reasons) or (({}, float(failed)),)


JOBS: Final = KindFamilies(
    "Job",
    named("job_name"),
    (
        Family("kube_job_info", "A job.", info()),
        created("kube_job"),
        Family("kube_job_spec_parallelism", "Pods that may run at once.", value("spec", "parallelism")),
        Family("kube_job_spec_completions", "Pods that must succeed.", value("spec", "completions")),
        Family("kube_job_spec_active_deadline_seconds", "How long it may take.", value("spec", "activeDeadlineSeconds")),
        Family("kube_job_status_active", "Pods that run.", value("status", "active", absent=0)),
        Family("kube_job_status_succeeded", "Pods that succeeded.", value("status", "succeeded", absent=0)),
        Family("kube_job_status_failed", "Pods that failed.", _job_failed),
        Family("kube_job_status_start_time", "When it was begun.", time("status", "startTime")),
        Family("kube_job_status_completion_time", "When it was complete.", time("status", "completionTime")),
        Family("kube_job_complete", "It is complete.", _job_end("Complete")),
        Family("kube_job_failed", "It has failed.", _job_end("Failed")),
        Family("kube_job_owner", "Who owns it.", owners),
    ),
)  # fmt: skip

CRON_JOBS: Final = KindFamilies(
    "CronJob",
    named("cronjob"),
    (
        Family(
            "kube_cronjob_info",
            "A cron job.",
            info(
                lambda document: {
                    "schedule": document["spec"].get("schedule", ""),
                    "concurrency_policy": document["spec"].get("concurrencyPolicy", ""),
                    "timezone": document["spec"].get("timeZone") or "local",
                }
            ),
        ),
        created("kube_cronjob"),
        Family(
            "kube_cronjob_status_active",
            "Its jobs that run.",
            lambda document: (({}, float(len(at("status", "active")(document) or ()))),),
        ),
        Family("kube_cronjob_status_last_schedule_time", "When a job was made last.", time("status", "lastScheduleTime")),
        Family("kube_cronjob_status_last_successful_time", "When a job succeeded last.", time("status", "lastSuccessfulTime")),
        Family("kube_cronjob_spec_suspend", "Whether it is suspended.", value("spec", "suspend", absent=0)),
        Family("kube_cronjob_spec_starting_deadline_seconds", "How late a job may be begun.",
               value("spec", "startingDeadlineSeconds")),
    ),
)  # fmt: skip


# --- autoscalers ----------------------------------------------------------------------------------------------------


def _target(document: Document) -> Labels:
    found = document["spec"].get("scaleTargetRef") or {}
    return {
        "scaletargetref_api_version": found.get("apiVersion", ""),
        "scaletargetref_kind": found.get("kind", ""),
        "scaletargetref_name": found.get("name", ""),
    }


def _metrics(where: tuple[str, str], which: str) -> Series:
    """The metrics of an autoscaler: targets of the spec, or current values of the status."""

    def series(document: Document) -> Iterable[Sample]:
        for metric in at(*where)(document) or ():
            kind = metric.get("type", "")
            inner: dict[str, Any] = metric.get(kind[:1].lower() + kind[1:]) or {}
            name = inner.get("name") or (inner.get("metric") or {}).get("name", "")
            for target, field in (
                ("utilization", "averageUtilization"),
                ("average", "averageValue"),
                ("value", "value"),
            ):
                found = (inner.get(which) or {}).get(field)
                if found is not None:
                    yield {"metric_name": name, "metric_target_type": target}, float(quantity.parse(found))

    return series


AUTOSCALERS: Final = KindFamilies(
    "HorizontalPodAutoscaler",
    named("horizontalpodautoscaler"),
    (
        Family("kube_horizontalpodautoscaler_info", "What it scales.", info(_target)),
        created("kube_horizontalpodautoscaler"),
        Family("kube_horizontalpodautoscaler_metadata_generation", "The generation of what is requested.",
               value("metadata", "generation")),
        Family("kube_horizontalpodautoscaler_spec_max_replicas", "The most pods.", value("spec", "maxReplicas")),
        Family("kube_horizontalpodautoscaler_spec_min_replicas", "The fewest pods.", value("spec", "minReplicas")),
        Family("kube_horizontalpodautoscaler_spec_target_metric", "What each metric shall be.",
               _metrics(("spec", "metrics"), "target")),
        Family("kube_horizontalpodautoscaler_status_target_metric", "What each metric is.",
               _metrics(("status", "currentMetrics"), "current")),
        Family("kube_horizontalpodautoscaler_status_current_replicas", "Pods that there are.",
               value("status", "currentReplicas", absent=0)),
        Family("kube_horizontalpodautoscaler_status_desired_replicas", "Pods that it asks for.",
               value("status", "desiredReplicas", absent=0)),
        Family("kube_horizontalpodautoscaler_status_condition", "Its conditions.", conditions()),
    ),
)  # fmt: skip

BUDGETS: Final = KindFamilies(
    "PodDisruptionBudget",
    named("poddisruptionbudget"),
    (
        created("kube_poddisruptionbudget"),
        *_counts(
            "kube_poddisruptionbudget_status",
            ("current_healthy", "currentHealthy", "Pods that are healthy."),
            ("desired_healthy", "desiredHealthy", "Pods that must be."),
            ("pod_disruptions_allowed", "disruptionsAllowed", "Evictions that are allowed now."),
            ("expected_pods", "expectedPods", "Pods that it counts."),
            ("observed_generation", "observedGeneration", "The generation that its controller acts on."),
        ),
    ),
)

EVERY: Final = (
    DEPLOYMENTS,
    REPLICA_SETS,
    REPLICATION_CONTROLLERS,
    STATEFUL_SETS,
    DAEMON_SETS,
    JOBS,
    CRON_JOBS,
    AUTOSCALERS,
    BUDGETS,
)
