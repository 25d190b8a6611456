"""Decides from the objects alone whether a pod can start on a node. Pure.

`find_obstacle` follows the agent's steps, and returns the first thing that stops the pod. The agent asks it before the
first three steps. In the other two it needs the results, so it calls `payload` and `resolve` itself, and reports the
same errors.

Images, claims and the host's files can still stop a pod that has no obstacle.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from dataclasses import dataclass, replace
from enum import Enum, auto
from typing import Any, Final

from steersman.types.core import Container, Pod
from steersman_common.images import namespaces
from steersman_common.images.reference import ImageNameError
from steersman_common.kubelet import hostnames
from steersman_common.kubelet.admission import NodeState, rejection
from steersman_common.kubelet.payload import payload
from steersman_common.kubelet.resolution import NodeInputs, resolve
from steersman_common.kubelet.sources import ConfigError, Sources
from steersman_common.kubelet.volumemounts import mounted, setup_failure
from steersman_common.pods import podfeatures
from steersman_common.pods.resources import enforced_limits

MIN_MEMORY_BYTES: Final = 64 << 10  # no process starts with less; "512m" instead of "512Mi" is half a byte


class Step(Enum):
    """The steps of a pod's start, in their order."""

    ADMISSION = auto()
    FEATURES = auto()
    SANDBOX = auto()
    VOLUMES = auto()
    CONTAINERS = auto()


@dataclass(frozen=True, slots=True)
class Obstacle:
    """The cause that keeps a pod from starting.

    `reason` is the pod's reason in the first two steps, an event's reason in the next two, and then the waiting reason
    of `container`. The pod's other containers may run.
    """

    step: Step
    reason: str
    message: str
    container: str = ""

    @property
    def phase(self) -> str:
        """A rejected pod fails. Any other pod waits, and starts once the obstacle is gone."""
        return "Failed" if self.step is Step.ADMISSION else "Pending"


def find_obstacle(
    pod: Pod, spec: Mapping[str, Any], node: NodeState, sources: Sources, steps: Collection[Step] = tuple(Step)
) -> Obstacle | None:
    """Return the first obstacle in one of `steps`, or None.

    `spec` is the pod's spec as a document, with the fields that the view drops. Only `Step.FEATURES` reads it.
    """
    if Step.ADMISSION in steps and (rejected := rejection(pod, node, kubelet_rules=sources.kubelet_rules)):
        return Obstacle(Step.ADMISSION, rejected.reason, rejected.message)
    if Step.FEATURES in steps:
        features = podfeatures.missing(dict(spec))
        if message := podfeatures.why_waiting(features, has_default=node.waits_for_features):
            return Obstacle(Step.FEATURES, podfeatures.UNSUPPORTED, message)
    if Step.SANDBOX in steps and (message := _sandbox_problem(pod, node)):
        return Obstacle(Step.SANDBOX, "FailedCreatePodSandBox", message)
    if Step.VOLUMES in steps and (message := _volume_problem(pod, sources)):
        return Obstacle(Step.VOLUMES, "FailedMount", message)
    if Step.CONTAINERS in steps:
        for container in (*pod.spec.init_containers, *pod.spec.containers):
            if obstacle := container_obstacle(pod, container, sources):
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


def _sandbox_problem(pod: Pod, node: NodeState) -> str:
    hostname = hostnames.kernel_name(pod, node.cluster_domain, "")
    if len(hostname) > hostnames.KERNEL_NAME_MAX:
        return (
            f"FQDN {hostname} is too long ({hostnames.KERNEL_NAME_MAX} characters is the max, "
            f"{len(hostname)} characters requested)"
        )
    if pod.spec.runtime_class_name and pod.spec.runtime_class_name not in node.runtime_classes:
        return f'RuntimeClass "{pod.spec.runtime_class_name}" not found'
    if 0 < (limit := enforced_limits(pod).get("memory", 0)) < MIN_MEMORY_BYTES:
        return (
            f"the pod's memory limit of {limit} bytes is too low for any process: for mebibytes, write Mi, as in 512Mi"
        )
    return ""


def _volume_problem(pod: Pod, sources: Sources) -> str:
    names = mounted(pod)
    without_tokens = replace(sources, tokens=None)
    for volume in pod.spec.volumes:
        if volume.name not in names:
            continue
        try:
            payload(pod, volume, without_tokens)
        except ConfigError as error:
            return setup_failure(volume, error)
    return ""
