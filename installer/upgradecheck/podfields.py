"""The parts of a pod that version 0.6.0 accepts, but does not run as later versions do. For the checks of a rollback."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import PurePosixPath

from steersman.types import Pod
from steersman.types.core import VolumeMount
from steersman_common.kubelet.environment import expand


def probe_variables(pod: Pod) -> Iterator[str]:
    """Describe the exec probes whose command refers to a variable of the container."""
    for container in (*pod.spec.init_containers, *pod.spec.containers):
        blanks = {variable.name: "" for variable in container.env}
        probes = (container.startup_probe, container.readiness_probe, container.liveness_probe)
        words = [word for probe in probes if probe and probe.exec for word in probe.exec.command]
        if any(expand(word, blanks, escapes=False) != word for word in words):
            yield f"would not expand the variables in the probes of container {container.name}"


def nested_mounts(pod: Pod) -> Iterator[str]:
    """Describe the nested mounts of whole volumes, for which version 0.6.0 cannot create a directory."""
    for container, mount in _nested(pod):
        if not (mount.sub_path or mount.sub_path_expr):
            yield f"could not mount {mount.mount_path} inside a read-only volume when container {container} next starts"


def nested_files(pod: Pod) -> Iterator[str]:
    """Describe the nested mounts with a subPath. They work in version 0.6.0 if they replace an existing file."""
    for container, mount in _nested(pod):
        if mount.sub_path or mount.sub_path_expr:
            yield f"could not start container {container} again, unless {mount.mount_path} exists in the outer volume"


def _nested(pod: Pod) -> Iterator[tuple[str, VolumeMount]]:
    """Yield each mount inside the read-only mount of a volume whose files the agent writes, with its container's name."""
    written = set()
    for volume in pod.spec.volumes:
        if volume.to_dict().keys() & {"configMap", "secret", "downwardAPI", "projected"}:
            written.add(volume.name)
    for container in (*pod.spec.init_containers, *pod.spec.containers):
        outer = {PurePosixPath("/", mount.mount_path) for mount in container.volume_mounts if mount.name in written}
        for mount in container.volume_mounts:
            if not outer.isdisjoint(PurePosixPath("/", mount.mount_path).parents):
                yield container.name, mount
