"""The metric families of workloads (Deployments, ReplicaSets, StatefulSets, DaemonSets, Jobs), autoscalers and
disruption budgets. Pure functions.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final

from steersman import quantity
from steersman.document import Document
from steersman_control.controllers.workloads.rollout import scaled
from steersman_control.insight.state.families import (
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
    presence,
    time,
    value,
)


def _bound(field: str) -> Series:
    """Export maxSurge or maxUnavailable as a number of pods. Percentages are rounded as in the controller."""

    def series(document: Document) -> Iterable[Sample]:
        limit = at("spec", "strategy", "rollingUpdate", field)(document)
        if limit is None:
            return
        replicas = document["spec"].get("replicas", 1)
        yield {}, float(scaled(limit, replicas, up=field == "maxSurge"))

    return series


def _counts(prefix: str, *pairs: tuple[str, str, str]) -> tuple[Family, ...]:
    """Return a family for each status counter, given as (suffix, field, help). An omitted field counts as 0."""
    return tuple(
        Family(f"{prefix}_{name}", help_text, value("status", field, absent=0)) for name, field, help_text in pairs
    )


DEPLOYMENTS: Final = KindFamilies(
    "Deployment",
    named("deployment"),
    (
        created("kube_deployment"),
        presence("kube_deployment"),
        *generation("kube_deployment"),
        *_counts(
            "kube_deployment_status",
            ("replicas", "replicas", "Current number of replicas."),
            ("replicas_ready", "readyReplicas", "Number of ready replicas."),
            ("replicas_available", "availableReplicas", "Number of available replicas."),
            ("replicas_unavailable", "unavailableReplicas", "Number of unavailable replicas."),
            ("replicas_updated", "updatedReplicas", "Number of updated replicas."),
        ),
        Family("kube_deployment_status_condition", "Conditions of the Deployment.", conditions()),
        Family("kube_deployment_spec_replicas", "Desired number of replicas.", value("spec", "replicas")),
        Family("kube_deployment_spec_paused", "Whether the Deployment is paused.", value("spec", "paused", absent=0)),
        Family("kube_deployment_spec_strategy_rollingupdate_max_unavailable", "maxUnavailable, in pods.",
               _bound("maxUnavailable")),
        Family("kube_deployment_spec_strategy_rollingupdate_max_surge", "maxSurge, in pods.",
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
            ("replicas", "replicas", "Current number of replicas."),
            ("fully_labeled_replicas", "fullyLabeledReplicas", "Number of fully labelled replicas."),
            ("ready_replicas", "readyReplicas", "Number of ready replicas."),
        ),
        Family("kube_replicaset_spec_replicas", "Desired number of replicas.", value("spec", "replicas")),
        Family("kube_replicaset_owner", "Owners of the object.", owners),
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
            ("replicas", "replicas", "Current number of replicas."),
            ("fully_labeled_replicas", "fullyLabeledReplicas", "Number of fully labelled replicas."),
            ("ready_replicas", "readyReplicas", "Number of ready replicas."),
            ("available_replicas", "availableReplicas", "Number of available replicas."),
        ),
        Family("kube_replicationcontroller_spec_replicas", "Desired number of replicas.", value("spec", "replicas")),
        Family("kube_replicationcontroller_owner", "Owners of the object.", owners),
    ),
)

STATEFUL_SETS: Final = KindFamilies(
    "StatefulSet",
    named("statefulset"),
    (
        created("kube_statefulset"),
        presence("kube_statefulset"),
        *generation("kube_statefulset"),
        Family("kube_statefulset_replicas", "Desired number of replicas.", value("spec", "replicas")),
        *_counts(
            "kube_statefulset_status",
            ("replicas", "replicas", "Current number of replicas."),
            ("replicas_ready", "readyReplicas", "Number of ready replicas."),
            ("replicas_available", "availableReplicas", "Number of available replicas."),
            ("replicas_current", "currentReplicas", "Number of replicas at the current revision."),
            ("replicas_updated", "updatedReplicas", "Number of replicas at the update revision."),
        ),
        Family(
            "kube_statefulset_status_current_revision",
            "The revision before the rolling update.",
            info(lambda document: {"revision": at("status", "currentRevision")(document) or ""}),
        ),
        Family(
            "kube_statefulset_status_update_revision",
            "The revision that pods are updated to.",
            info(lambda document: {"revision": at("status", "updateRevision")(document) or ""}),
        ),
    ),
)

DAEMON_SETS: Final = KindFamilies(
    "DaemonSet",
    named("daemonset"),
    (
        created("kube_daemonset"),
        presence("kube_daemonset"),
        Family("kube_daemonset_metadata_generation", "Generation of the object.", value("metadata", "generation")),
        *_counts(
            "kube_daemonset_status",
            ("current_number_scheduled", "currentNumberScheduled", "Number of eligible nodes that run the pod."),
            ("desired_number_scheduled", "desiredNumberScheduled", "Number of nodes that should run the pod."),
            ("number_available", "numberAvailable", "Number of nodes with an available pod."),
            ("number_misscheduled", "numberMisscheduled", "Number of ineligible nodes that run the pod."),
            ("number_ready", "numberReady", "Number of nodes with a ready pod."),
            ("number_unavailable", "numberUnavailable", "Number of nodes without an available pod."),
            ("observed_generation", "observedGeneration", "Generation observed by the controller."),
            ("updated_number_scheduled", "updatedNumberScheduled", "Number of nodes with an updated pod."),
        ),
    ),
)  # fmt: skip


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
        Family("kube_job_info", "Information about the Job.", info()),
        created("kube_job"),
        Family("kube_job_spec_parallelism", "Maximum number of parallel pods.", value("spec", "parallelism")),
        Family("kube_job_spec_completions", "Required number of successful pods.", value("spec", "completions")),
        Family("kube_job_spec_active_deadline_seconds", "Deadline in seconds.", value("spec", "activeDeadlineSeconds")),
        Family("kube_job_status_active", "Number of active pods.", value("status", "active", absent=0)),
        Family("kube_job_status_succeeded", "Number of succeeded pods.", value("status", "succeeded", absent=0)),
        Family("kube_job_status_failed", "Number of failed pods.", _job_failed),
        Family("kube_job_status_start_time", "Start time, as a Unix timestamp.", time("status", "startTime")),
        Family("kube_job_status_completion_time", "Completion time, as a Unix timestamp.", time("status", "completionTime")),
        Family("kube_job_complete", "Whether the Job has completed.", conditions(only="Complete")),
        Family("kube_job_failed", "Whether the Job has failed.", conditions(only="Failed")),
        Family("kube_job_owner", "Owners of the object.", owners),
    ),
)  # fmt: skip

CRON_JOBS: Final = KindFamilies(
    "CronJob",
    named("cronjob"),
    (
        Family(
            "kube_cronjob_info",
            "Information about the CronJob.",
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
            "Number of active Jobs.",
            lambda document: (({}, float(len(at("status", "active")(document) or ()))),),
        ),
        Family("kube_cronjob_status_last_schedule_time", "Time of the last scheduled Job.", time("status", "lastScheduleTime")),
        Family("kube_cronjob_status_last_successful_time", "Time of the last success.", time("status", "lastSuccessfulTime")),
        Family("kube_cronjob_spec_suspend", "Whether the CronJob is suspended.", value("spec", "suspend", absent=0)),
        Family("kube_cronjob_spec_starting_deadline_seconds", "Starting deadline in seconds.",
               value("spec", "startingDeadlineSeconds")),
    ),
)  # fmt: skip


# --- autoscalers ----------------------------------------------------------------------------------------------------


def _target(document: Document) -> Labels:
    ref = document["spec"].get("scaleTargetRef") or {}
    return {
        "scaletargetref_api_version": ref.get("apiVersion", ""),
        "scaletargetref_kind": ref.get("kind", ""),
        "scaletargetref_name": ref.get("name", ""),
    }


def _metrics(path: tuple[str, str], section: str) -> Series:
    """The metrics of an autoscaler: targets of the spec, or current values of the status."""

    def series(document: Document) -> Iterable[Sample]:
        for metric in at(*path)(document) or ():
            kind = metric.get("type", "")
            source: dict[str, Any] = metric.get(kind[:1].lower() + kind[1:]) or {}
            name = source.get("name") or (source.get("metric") or {}).get("name", "")
            for target, field in (
                ("utilization", "averageUtilization"),
                ("average", "averageValue"),
                ("value", "value"),
            ):
                amount = (source.get(section) or {}).get(field)
                if amount is not None:
                    yield {"metric_name": name, "metric_target_type": target}, float(quantity.parse(amount))

    return series


AUTOSCALERS: Final = KindFamilies(
    "HorizontalPodAutoscaler",
    named("horizontalpodautoscaler"),
    (
        Family("kube_horizontalpodautoscaler_info", "Scale target of the autoscaler.", info(_target)),
        created("kube_horizontalpodautoscaler"),
        presence("kube_horizontalpodautoscaler"),
        Family("kube_horizontalpodautoscaler_metadata_generation", "Generation of the object.",
               value("metadata", "generation")),
        Family("kube_horizontalpodautoscaler_spec_max_replicas", "Maximum replicas.", value("spec", "maxReplicas")),
        Family("kube_horizontalpodautoscaler_spec_min_replicas", "Minimum replicas.", value("spec", "minReplicas")),
        Family("kube_horizontalpodautoscaler_spec_target_metric", "Target value of each metric.",
               _metrics(("spec", "metrics"), "target")),
        Family("kube_horizontalpodautoscaler_status_target_metric", "Current value of each metric.",
               _metrics(("status", "currentMetrics"), "current")),
        Family("kube_horizontalpodautoscaler_status_current_replicas", "Current number of replicas.",
               value("status", "currentReplicas", absent=0)),
        Family("kube_horizontalpodautoscaler_status_desired_replicas", "Desired number of replicas.",
               value("status", "desiredReplicas", absent=0)),
        Family("kube_horizontalpodautoscaler_status_condition", "Conditions of the autoscaler.", conditions()),
    ),
)  # fmt: skip

BUDGETS: Final = KindFamilies(
    "PodDisruptionBudget",
    named("poddisruptionbudget"),
    (
        created("kube_poddisruptionbudget"),
        *_counts(
            "kube_poddisruptionbudget_status",
            ("current_healthy", "currentHealthy", "Number of healthy pods."),
            ("desired_healthy", "desiredHealthy", "Minimum number of healthy pods."),
            ("pod_disruptions_allowed", "disruptionsAllowed", "Number of disruptions currently allowed."),
            ("expected_pods", "expectedPods", "Number of pods that the budget expects."),
            ("observed_generation", "observedGeneration", "Generation observed by the controller."),
        ),
    ),
)

ALL_KINDS: Final = (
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
