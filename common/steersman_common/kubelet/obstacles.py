"""Decides from the objects alone whether a pod can start on a node. Pure.

`find_obstacle` follows the agent's steps, and returns the first thing that stops the pod. The agent asks it before the
first three steps. In the others it needs the results, so it calls `claims`, `payload`, `resolve` and `probeports` itself,
and reports the same errors. Simulated nodes ask it about every step.

Images, storage drivers and the host's files can still stop a pod that has no obstacle.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from enum import Enum, auto
from typing import Any

from steersman.types.core import Container, Pod
from steersman_common.images import namespaces
from steersman_common.images.reference import ImageNameError
from steersman_common.kubelet import hostnames
from steersman_common.kubelet.admission import NodeState, rejection
from steersman_common.kubelet.claims import Storage, check_volume
from steersman_common.kubelet.payload import payload
from steersman_common.kubelet.probeports import port_problem, unknown_result
from steersman_common.kubelet.resolution import NodeInputs, memory_problem, resolve
from steersman_common.kubelet.sources import ConfigError, Sources
from steersman_common.kubelet.volumemounts import mounted, setup_failure
from steersman_common.pods import podfeatures
from steersman_common.pods.resources import enforced_limits, sidecars


class Step(Enum):
    """The steps of a pod's start, in their order."""

    ADMISSION = auto()
    FEATURES = auto()
    SANDBOX = auto()
    VOLUMES = auto()
    CONTAINERS = auto()
    POST_START = auto()
    PROBES = auto()


@dataclass(frozen=True, slots=True)
class Obstacle:
    """The cause that keeps a pod from starting.

    `reason` is the pod's reason in the first two steps, the waiting reason of `container` in the step CONTAINERS, and
    otherwise an event's reason. The pod's other containers may run.
    """

    step: Step
    reason: str
    message: str
    container: str = ""

    @property
    def phase(self) -> str:
        """A rejected pod fails. Any other pod waits, and starts once the obstacle is gone."""
        if self.step in (Step.POST_START, Step.PROBES):
            return "Running"  # but never ready
        return "Failed" if self.step is Step.ADMISSION else "Pending"


def find_obstacle(
    pod: Pod,
    spec: Mapping[str, Any],
    node: NodeState,
    sources: Sources,
    steps: Collection[Step] = tuple(Step),
    storage: Storage | None = None,
) -> Obstacle | None:
    """Return the first obstacle in one of `steps`, or None.

    `spec` is the pod's spec as a document, with the fields that the view drops. Only `Step.FEATURES` reads it.
    Without `storage`, claims and CSI drivers are not checked.
    """
    if Step.ADMISSION in steps and (rejected := rejection(pod, node)):
        return Obstacle(Step.ADMISSION, rejected.reason, rejected.message)
    if Step.FEATURES in steps and (features := podfeatures.missing(dict(spec))):
        return Obstacle(Step.FEATURES, podfeatures.UNSUPPORTED, podfeatures.why_waiting(features))
    if Step.SANDBOX in steps and (message := _sandbox_problem(pod, node)):
        return Obstacle(Step.SANDBOX, "FailedCreatePodSandBox", message)
    if Step.VOLUMES in steps and (message := _volume_problem(pod, node, sources, storage)):
        return Obstacle(Step.VOLUMES, "FailedMount", message)
    if Step.CONTAINERS in steps:
        for container in (*pod.spec.init_containers, *pod.spec.containers):
            if obstacle := container_obstacle(pod, container, sources):
                return obstacle
    for container in (*sidecars(pod), *pod.spec.containers):
        for obstacle in running_obstacles(container):
            if obstacle.step in steps:
                return obstacle
    return None


def container_obstacle(pod: Pod, container: Container, sources: Sources) -> Obstacle | None:
    """Return the obstacle of one container, whatever its image and its `fileKeyRef` files contain."""
    mounted_names = {mount.name for mount in container.volume_mounts}
    volume_images = [
        volume.image.reference for volume in pod.spec.volumes if volume.image and volume.name in mounted_names
    ]
    file_values = {
        variable.value_from.file_key_ref: "unknown"
        for variable in container.env
        if variable.value_from is not None and variable.value_from.file_key_ref is not None
    }
    try:
        for image in (container.image, *volume_images):
            namespaces.parse_for_pod(image)
        resolve(pod, container, None, sources, NodeInputs(file_values))
    except ImageNameError as error:
        return Obstacle(Step.CONTAINERS, "InvalidImageName", str(error), container.name)
    except ConfigError as error:
        return Obstacle(Step.CONTAINERS, error.reason, str(error), container.name)
    return None


def running_obstacles(container: Container) -> list[Obstacle]:
    """Return what keeps a container from becoming ready once it runs: a hook or a probe that names no port of it.

    The hook's failure kills the container. A probe that cannot be run has no result, so a liveness probe does no harm.
    """
    obstacles = []
    if container.lifecycle is not None and (problem := port_problem(container, container.lifecycle.post_start)):
        message = f"PostStartHook failed: {problem}"
        obstacles.append(Obstacle(Step.POST_START, "FailedPostStartHook", message, container.name))
    for kind, probe in (("Startup", container.startup_probe), ("Readiness", container.readiness_probe)):
        if problem := port_problem(container, probe):
            obstacles.append(Obstacle(Step.PROBES, "Unhealthy", unknown_result(kind, problem), container.name))
    return obstacles


def _sandbox_problem(pod: Pod, node: NodeState) -> str:
    hostname = hostnames.kernel_name(pod, node.cluster_domain, "")
    if len(hostname) > hostnames.KERNEL_NAME_MAX:
        return (
            f"FQDN {hostname} is too long ({hostnames.KERNEL_NAME_MAX} characters is the max, "
            f"{len(hostname)} characters requested)"
        )
    if pod.spec.runtime_class_name and pod.spec.runtime_class_name not in node.runtime_classes:
        return f'RuntimeClass "{pod.spec.runtime_class_name}" not found'
    return memory_problem("pod", enforced_limits(pod).get("memory", 0))


def _volume_problem(pod: Pod, node: NodeState, sources: Sources, storage: Storage | None) -> str:
    names = mounted(pod)
    without_tokens = replace(sources, tokens=None)
    for volume in pod.spec.volumes:
        if volume.name not in names:
            continue
        try:
            if storage is not None:
                check_volume(pod, volume, node.name, storage)
            payload(pod, volume, without_tokens)
        except ConfigError as error:
            return setup_failure(volume, error)
    return ""
