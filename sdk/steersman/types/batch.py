"""Typed views of the group batch/v1: Job and CronJob."""

from __future__ import annotations

from typing import ClassVar

from msgspec import field

from steersman.types.core import ObjectReference, PodTemplateSpec
from steersman.types.meta import Condition, KubeObject, LabelSelector, ObjectMeta, View


class PodFailurePolicyOnExitCodes(View, frozen=True):
    """Matches exit codes. `operator` is In or NotIn. Without a container name, all containers are checked."""

    operator: str = "In"
    values: tuple[int, ...] = ()
    container_name: str = ""


class PodFailurePolicyOnPodCondition(View, frozen=True):
    type: str = ""
    status: str = "True"


class PodFailurePolicyRule(View, frozen=True):
    """One rule of a pod failure policy. `action` is Count, FailIndex, FailJob or Ignore."""

    action: str = "Count"
    on_exit_codes: PodFailurePolicyOnExitCodes | None = None
    on_pod_conditions: tuple[PodFailurePolicyOnPodCondition, ...] = ()


class PodFailurePolicy(View, frozen=True):
    """How a Job handles failed pods. The first matching rule applies."""

    rules: tuple[PodFailurePolicyRule, ...] = ()


class SuccessPolicyRule(View, frozen=True):
    """One rule of a success policy. `succeeded_indexes` has the form "0,2-4"."""

    succeeded_indexes: str | None = None
    succeeded_count: int | None = None


class SuccessPolicy(View, frozen=True):
    """When an indexed Job succeeds. One matching rule is enough."""

    rules: tuple[SuccessPolicyRule, ...] = ()


class JobSpec(View, frozen=True):
    """The desired state of a Job. Times are in seconds."""

    parallelism: int = 1
    completions: int | None = None
    completion_mode: str = "NonIndexed"
    backoff_limit: int = 6
    backoff_limit_per_index: int | None = None
    max_failed_indexes: int | None = None
    pod_failure_policy: PodFailurePolicy | None = None
    success_policy: SuccessPolicy | None = None
    pod_replacement_policy: str = "TerminatingOrFailed"
    active_deadline_seconds: int | None = None
    ttl_seconds_after_finished: int | None = None
    suspend: bool = False
    selector: LabelSelector = field(default_factory=LabelSelector)
    manual_selector: bool = False
    managed_by: str = ""
    template: PodTemplateSpec = field(default_factory=PodTemplateSpec)


class UncountedTerminatedPods(View, frozen=True):
    """The UIDs of terminated pods that are not counted yet."""

    succeeded: tuple[str, ...] = ()
    failed: tuple[str, ...] = ()


class JobStatus(View, frozen=True):
    """The status of a Job. Indexes have the form "0,2-4", and None means that the field is unset."""

    active: int = 0
    ready: int | None = None
    succeeded: int = 0
    failed: int = 0
    terminating: int | None = None
    start_time: str | None = None
    completion_time: str | None = None
    completed_indexes: str = ""
    failed_indexes: str | None = None
    uncounted_terminated_pods: UncountedTerminatedPods | None = None
    conditions: tuple[Condition, ...] = ()

    def holds(self, condition: str) -> bool:
        """Return whether the condition exists and is True."""
        return any(c.type == condition and c.status == "True" for c in self.conditions)

    @property
    def finished(self) -> bool:
        """Whether the Job ended, successfully or not."""
        return self.holds("Complete") or self.holds("Failed")


class Job(KubeObject, frozen=True):
    """Runs pods to completion."""

    API_VERSION: ClassVar[str] = "batch/v1"
    KIND: ClassVar[str] = "Job"
    PLURAL: ClassVar[str] = "jobs"

    spec: JobSpec = field(default_factory=JobSpec)
    status: JobStatus = field(default_factory=JobStatus)


class JobTemplateSpec(View, frozen=True):
    metadata: ObjectMeta = field(default_factory=ObjectMeta)
    spec: JobSpec = field(default_factory=JobSpec)


class CronJobSpec(View, frozen=True):
    """The desired state of a CronJob. `concurrency_policy` is Allow, Forbid or Replace."""

    schedule: str = ""
    time_zone: str | None = None
    starting_deadline_seconds: int | None = None
    concurrency_policy: str = "Allow"
    suspend: bool = False
    successful_jobs_history_limit: int = 3
    failed_jobs_history_limit: int = 1
    job_template: JobTemplateSpec = field(default_factory=JobTemplateSpec)


class CronJobStatus(View, frozen=True):
    active: tuple[ObjectReference, ...] = ()
    last_schedule_time: str | None = None
    last_successful_time: str | None = None


class CronJob(KubeObject, frozen=True):
    """Creates Jobs on a schedule."""

    API_VERSION: ClassVar[str] = "batch/v1"
    KIND: ClassVar[str] = "CronJob"
    PLURAL: ClassVar[str] = "cronjobs"

    spec: CronJobSpec = field(default_factory=CronJobSpec)
    status: CronJobStatus = field(default_factory=CronJobStatus)
