"""A project's workloads and containers as they are in the cluster, in Docker's terms."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from steersman._client.reads import Reads
from steersman.document import Document
from steersman.types import Pod
from steersman.types.autoscaling import HorizontalPodAutoscaler
from steersman.types.core import ContainerStatus
from steersman_cli.compose.conversion import cronjobs
from steersman_cli.compose.conversion._claims import PROJECT, SERVICE, object_name, project_of
from steersman_cli.compose.conversion._gpus import GPU
from steersman_cli.compose.releases._advice import compose_command
from steersman_common import scaledtozero
from steersman_common.notfound import ignoring
from steersman_common.pods import compose, exits, failover, stopping
from steersman_common.pods.compose import CONFIG_HASH
from steersman_common.pods.containeroptions import HEALTHY, valid_options_of
from steersman_common.text.shell import shell_command
from steersman_common.wellknown import CONTAINER_STATUS_UNKNOWN, NODE_NOT_READY

POLL_S: Final = 0.2
WORKLOADS: Final = ("deployments", "daemonsets", "jobs")
ONE_OFF: Final = "compose.steersman.io/one-off"  # label of a pod from `run`, in place of SERVICE
FILES: Final = "compose.steersman.io/files"  # annotation of a workload: its project's files, for `ls`
STOPPED: Final = "compose.steersman.io/stopped"  # node selector that matches no node
# The waiting reasons of a container for which Docker's `up` fails immediately.
CANNOT_START: Final = (
    "ErrImagePull",
    "ImagePullBackOff",
    "InvalidImageName",
    "ErrImageNeverPull",
    "CreateContainerConfigError",
    "CreateContainerError",
)


@dataclass(frozen=True, slots=True)
class Container:
    """The container of one pod."""

    pod: Pod

    @property
    def service(self) -> str:
        labels = self.pod.metadata.labels
        return labels.get(SERVICE) or labels.get(ONE_OFF, "")

    @property
    def is_one_off(self) -> bool:
        return ONE_OFF in self.pod.metadata.labels

    @property
    def status(self) -> ContainerStatus:
        return next(iter(self.pod.status.container_statuses), ContainerStatus(""))

    @property
    def is_leaving(self) -> bool:
        """Whether the pod is terminating, or gets a replacement because its node is silent."""
        return self.pod.deleting or failover.is_superseded(self.pod)

    @property
    def state(self) -> str:
        """One of created, running, restarting, exited, removing and unknown."""
        status, ended = self.status, self.status.state.terminated
        if self.is_leaving:
            return "removing"
        if self.pod.finished:
            return "exited"
        ready = self.pod.condition("Ready")
        if NODE_NOT_READY in (self.pod.status.reason, ready and ready.reason):
            return "unknown"  # the rest of the status is the node's last report
        if stopping.is_stopped(self.pod) and status.state.running is None:
            return "exited"
        if ended is not None:
            by_pod = {"Always": True, "OnFailure": ended.exit_code != 0}.get(self.pod.spec.restart_policy, False)
            by_options = valid_options_of(self.pod).restarts(ended.exit_code, ended.reason, status.restart_count)
            return "restarting" if by_pod and by_options else "exited"
        if status.state.running is not None and status.started is not False:  # False while post_start runs
            return "running"
        return "restarting" if status.last_state.terminated else "created"

    @property
    def has_stop_request(self) -> bool:
        """Whether the container was told to stop in place. It may still run."""
        return stopping.request_of(self.pod).stop and not self.pod.finished and not self.pod.deleting

    @property
    def starts_in_place(self) -> bool:
        """Whether the container can be started again, with its files, instead of being replaced."""
        may_have_files = bool(self.status.container_id) or self.has_stop_request
        return may_have_files and not self.pod.finished and bool(stopping.takes_requests(self.pod))

    @property
    def exit_code(self) -> int | None:
        """The code of the container's most recent exit, or None if it has never exited."""
        ended = self.status.state.terminated or self.status.last_state.terminated
        return ended.exit_code if ended is not None else None

    @property
    def health(self) -> str:
        """One of starting, healthy and unhealthy; "" without a health check."""
        if condition := self.pod.condition(HEALTHY):
            return (condition.reason or "").lower()
        if self.pod.spec.containers[0].readiness_probe is None:
            return ""
        return "healthy" if self.pod.ready else "starting"  # until the agent reports the condition

    @property
    def summary(self) -> str:
        """The state with its details, such as `running (healthy)` or `exited (1)`."""
        waiting = self.status.state.waiting
        detail = {
            "running": self.health,
            "created": waiting.reason if waiting else self.pod.status.phase,
            "removing": None,
            "unknown": f"node {self.pod.spec.node_name} is not responding",
        }.get(self.state, self.exit_code)
        return self.state if detail in (None, "") else f"{self.state} ({detail})"

    def summary_among(self, others: Iterable[Container]) -> str:
        """The summary, which also says if the service whose network this container joined is not running."""
        join = valid_options_of(self.pod).joins.get("network")
        owner = join.labels.get(SERVICE) if join else None
        running = {other.service for other in others if other.state == "running" and not other.is_one_off}
        if self.state != "running" or owner is None or owner in running:
            return self.summary
        return f"running (no network: {owner} is not running)"

    @property
    def delay(self) -> str:
        """Why the container has not started yet, if the cluster says."""
        waiting, scheduled = self.status.state.waiting, self.pod.condition("PodScheduled")
        if waiting is not None and waiting.message:
            return f"{waiting.reason}: {waiting.message}"
        return scheduled.message or "" if scheduled is not None and scheduled.status == "False" else ""

    @property
    def start_error(self) -> str:
        """Why the container cannot start; "" if it has started or still may."""
        waiting, ended = self.status.state.waiting, self.status.state.terminated or self.status.last_state.terminated
        if self.state != "running" and ended is not None and ended.reason == "StartError":
            return ended.message or ended.reason
        never_ran = ended is None or (ended.reason == CONTAINER_STATUS_UNKNOWN and not self.status.container_id)
        if self.pod.status.phase == "Failed" and never_ran:
            return self.pod.status.message or "its pod failed"
        # Only an unschedulable pod fails; a scheduled pod waits for its GPU.
        no_gpu = waiting is None and GPU in self.delay
        return (
            self.delay or "its container cannot be created"
            if no_gpu or (waiting and waiting.reason in CANNOT_START)
            else ""
        )


@dataclass(frozen=True, slots=True)
class Service:
    """A service's workload, and the containers of all its versions.

    Attributes:
        exited: the exit codes of containers that have exited for good, by pod. Some of the pods may be gone.
    """

    workload: Document
    containers: tuple[Container, ...]
    exited: Mapping[str, int] = field(default_factory=dict)

    @property
    def kind(self) -> str:
        return f"{self.workload['kind'].lower()}s"

    @property
    def name(self) -> str:
        """The workload's name."""
        return str(self.workload["metadata"]["name"])

    def command(self, template: str, *values: object) -> str:
        """Return a Compose command for this service's project."""
        return compose_command(project_of(self.workload), self.workload["metadata"]["namespace"], template, *values)

    @property
    def current(self) -> list[Container]:
        """The containers that have the workload's present configuration."""
        current_hash = config_hash(self.workload)
        return [
            container
            for container in self.containers
            if not container.is_leaving
            and container.pod.metadata.annotations.get(CONFIG_HASH) == current_hash
            and (self.kind == "jobs" or not container.pod.finished)  # an evicted pod has been replaced
        ]

    @property
    def converted_digest(self) -> str:
        """The digest that the image's tag had at the workload's release, or "" if the cluster's registry lacks it."""
        annotations = self.workload["spec"]["template"]["metadata"].get("annotations") or {}
        return str(annotations.get(compose.IMAGE_DIGEST, ""))

    @property
    def image_digest(self) -> str:
        """The digest of the image that runs, or "" if it is not from the cluster's registry."""
        if not self.converted_digest or compose.image_of(self.workload["spec"]["template"])[1]:
            return self.converted_digest
        running = {container.status.image_id.partition("@")[2] for container in self.current} - {""}
        return running.pop() if len(running) == 1 else self.converted_digest

    @property
    def is_stopped(self) -> bool:
        return self.is_stopped_in_place or self.is_halted

    @property
    def is_stopped_in_place(self) -> bool:
        """Whether a user has stopped the service, and left its pods."""
        return stopping.is_workload_stopped(self.workload["metadata"].get("annotations", {}))

    @property
    def is_halted(self) -> bool:
        """Whether the workload wants no pods."""
        spec = self.workload["spec"]
        return bool(
            spec.get("replicas") == 0
            or spec.get("suspend")
            or STOPPED in spec["template"]["spec"].get("nodeSelector", {})
        )

    def idle(self, *, also_restarting: bool = False) -> list[Container]:
        """The containers that will not run until somebody starts them."""
        states = ("exited", "restarting") if also_restarting else ("exited",)
        stuck = {each.pod.uid for each in self.current if each.state in states or each.start_error}
        idle = [each for each in self.containers if each.pod.uid in stuck or each.has_stop_request]
        return [each for each in idle if not each.pod.finished]

    @property
    def starts_with_new_pods(self) -> bool:
        """Whether starting the service with its present configuration creates a container."""
        present = {container.pod.name for container in self.containers if not container.is_leaving}
        has_lost_pods = bool(self.exited.keys() - present) or (self.is_stopped_in_place and not self.is_complete)
        return self.is_halted or has_lost_pods or not all(container.starts_in_place for container in self.idle())

    @property
    def has_succeeded(self) -> bool:
        """Whether the service runs once, and has succeeded."""
        return self.kind == "jobs" and self.has_condition("Complete")

    @property
    def is_complete(self) -> bool:
        """Whether the workload has all the containers that it should have, and no outdated ones."""
        spec, status = self.workload["spec"], self.workload.get("status") or {}
        if self.kind == "jobs":
            return len(self.current) >= (0 if spec.get("suspend") else spec["parallelism"]) or self.has_condition(
                "Complete"
            )
        if status.get("observedGeneration", 0) < self.workload["metadata"].get("generation", 0):
            return False
        desired = spec["replicas"] if self.kind == "deployments" else status.get("desiredNumberScheduled", 0)
        live = [container for container in self.containers if not (container.is_leaving or container.pod.finished)]
        return bool(len(self.current) == len(live) == desired)

    def has_condition(self, kind: str) -> bool:
        conditions = (self.workload.get("status") or {}).get("conditions") or ()
        return any(condition["type"] == kind and condition["status"] == "True" for condition in conditions)


def config_hash(workload: Document) -> str | None:
    """Return the hash of a workload's configuration, or None if an earlier version created the workload."""
    return (workload["spec"]["template"]["metadata"].get("annotations") or {}).get(CONFIG_HASH)


def service_of(workload: Document) -> str:
    return str(workload["spec"]["template"]["metadata"]["labels"][SERVICE])


def _is_own(workload: Document) -> bool:
    """Whether `up` has made a workload. A copy has the same labels, but another name."""
    labels = workload["spec"]["template"]["metadata"].get("labels", {})
    return SERVICE in labels and workload["metadata"]["name"] == object_name(labels[SERVICE])


async def containers(client: Reads, namespace: str, project: str) -> list[Container]:
    """All containers of a project, also those from `run`, by service and then by age."""
    pods = await client.list(Pod, namespace, labels=f"{PROJECT}={project}")
    return sorted(
        map(Container, pods.items), key=lambda each: (each.service, each.pod.metadata.creation_timestamp, each.pod.name)
    )


async def asleep(client: Reads, namespace: str, candidates: Iterable[Service]) -> set[str]:
    """Return the names of the services that an autoscaler has scaled to zero, and that a request would wake."""
    at_zero = {service.name: service for service in candidates if service.kind == "deployments" and service.is_halted}
    names = set()
    with ignoring("Forbidden"):
        autoscalers = await client.list(HorizontalPodAutoscaler, namespace) if at_zero else ()
        for autoscaler in autoscalers:
            target = autoscaler.spec.scale_target_ref
            if target.kind == "Deployment" and target.name in at_zero and scaledtozero.may_wake(autoscaler):
                names.add(service_of(at_zero[target.name].workload))
    return names


async def services(
    client: Reads, namespace: str, project: str, existing: Sequence[Container] | None = None
) -> dict[str, Service]:
    """The services of a project that exist in the cluster, by name. Pass its `existing` containers if you have them."""

    async def of_kind(kind: str) -> list[Document]:
        with ignoring(*(["Forbidden"] if kind == "cronjobs" else [])):  # only a project with jobs needs that permission
            return list(map(cronjobs.flat, await client.list(kind, namespace, labels=f"{PROJECT}={project}")))
        return []

    lists = await asyncio.gather(*map(of_kind, (*WORKLOADS, "cronjobs")))
    if existing is None:
        existing = await containers(client, namespace, project)
    sets = await sets_with_exits(client, namespace, project)
    by_service: dict[str, list[Container]] = {}
    for container in existing:
        if not container.is_one_off:
            by_service.setdefault(container.service, []).append(container)
    return {
        name: Service(workload, tuple(by_service.get(name, ())), _exited(workload, sets))
        for listed in lists
        for workload in listed
        if _is_own(workload) and (name := service_of(workload))
    }


async def sets_with_exits(client: Reads, namespace: str, project: str, service: str | None = None) -> list[Document]:
    """The ReplicaSets of a project or of one `service` that do not replace the pods whose containers have exited."""
    labels = f"{PROJECT}={project},{SERVICE}={service}" if service else f"{PROJECT}={project}"
    with ignoring("Forbidden"):
        sets = (await client.list("replicasets", namespace, labels=labels)).items
        return [each for each in sets if exits.EXITED in each["metadata"].get("annotations", {})]
    return []


def _exited(workload: Document, sets: Sequence[Document]) -> dict[str, int]:
    owners = [workload] if workload["kind"] == "Job" else sets
    codes: dict[str, int] = {}
    for owner in owners:
        if service_of(owner) == service_of(workload):
            codes |= exits.recorded(owner["metadata"].get("annotations", {}))
    return codes


def not_stopped(existing: dict[str, Service]) -> set[str]:
    return {name for name, service in existing.items() if not service.is_stopped}


class UnmetError(Exception):
    """A condition on a service can no longer be met. `advice` holds only while the failed container exists."""

    def __init__(self, problem: str, advice: str = "") -> None:
        super().__init__(f"{problem}: {advice}" if advice else problem)
        self.advice = advice


def meets(service: Service, condition: str) -> bool:
    """Whether a service meets a condition of `depends_on`. Raises UnmetError if it never will."""
    logs = f"see `{service.command('logs {}', service_of(service.workload))}`"
    for container in service.current:
        if container.start_error:
            raise UnmetError(f"cannot start: {container.start_error}")
        state, code = container.state, container.exit_code
        if condition == "service_completed_successfully":
            if state == "exited" and code != 0:
                raise UnmetError(f"exited with code {code}", logs)
        elif condition == "service_healthy" or (not service.is_complete and _blocks_update(service)):
            if state in ("exited", "restarting"):
                raise UnmetError(f"exited with code {code}", logs)
            if container.health == "unhealthy":
                why_command = shell_command("steer why -n {} pod/{}", container.pod.namespace, container.pod.name)
                raise UnmetError("is unhealthy", f"{logs}, and `{why_command}` for the health check's output")
    if service.has_condition("Failed") and not service.current:
        raise UnmetError("failed too often")
    if condition == "service_completed_successfully":
        return service.has_condition("Complete")
    if condition == "service_healthy":
        return service.is_complete and all(container.pod.ready for container in service.current)
    return service.is_complete and all(container.state not in ("created", "unknown") for container in service.current)


def _blocks_update(service: Service) -> bool:
    """Whether old containers still run, which a rolling update replaces only if the new ones become healthy."""
    current_hash = config_hash(service.workload)
    return any(
        container.state == "running" and container.pod.metadata.annotations.get(CONFIG_HASH) != current_hash
        for container in service.containers
    )
