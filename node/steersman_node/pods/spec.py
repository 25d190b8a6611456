"""Builds the ContainerSpec from which the runtime starts one container instance.

`steersman_common.kubelet.resolution` makes the decisions. This module adds the host's files, devices and limits.
"""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Final

from steersman.types.core import (
    Container,
    Pod,
)
from steersman_common.kubelet.environment import NO_FILE_VALUES, FileValues
from steersman_common.kubelet.hostnames import kernel_name
from steersman_common.kubelet.resolution import NodeInputs, Notice, ResolvedContainer, resolve
from steersman_common.kubelet.sources import CreateError
from steersman_common.kubelet.state import PodLocal
from steersman_common.pods.containeroptions import NO_OPTIONS
from steersman_node.devices.injection import device_environment, with_devices
from steersman_node.pods.host import PodHost
from steersman_node.podspec.devices import option_devices
from steersman_node.podspec.resources import resources
from steersman_node.runtime import interface as rt
from steersman_node.runtime.containers import fileaccess

OPEN_FILES: Final = 1 << 20  # enough for any server, and few enough for programs that allocate memory for each


def key_of(pod: Pod, container: str, attempt: int) -> rt.ContainerKey:
    """Return the name of an instance in the runtime."""
    return rt.ContainerKey(pod.uid, pod.namespace, pod.name, container, attempt)


def log_file(host: PodHost, key: rt.ContainerKey) -> Path:
    """Return the path of an instance's log file."""
    return rt.log_directory(host.node.logs_root, key) / f"{key.attempt}.log"


def message_file(host: PodHost, key: rt.ContainerKey) -> Path:
    """Return the file behind an instance's terminationMessagePath."""
    return host.checkpoint.directory(key.pod_uid) / "containers" / key.container / f"{key.attempt}-termination-log"


def container_spec(
    host: PodHost,
    pod: Pod,
    local: PodLocal,
    sandbox: rt.Sandbox,
    container: Container,
    attempt: int,
    image: rt.Image,
    file_values: FileValues = NO_FILE_VALUES,
) -> rt.ContainerSpec:
    """Build the spec for one attempt of a container, and create the files that it mounts.

    Raises:
        ConfigError, VolumeError: an object or volume that the container refers to is missing.
        RuntimeFailure: CreateContainerError: it has no command, or an invalid user.
    """
    ip, second_ip = (
        (host.node.ip, host.cluster.second_host_ip) if pod.spec.host_network else (local.ip, local.second_ip)
    )
    surroundings = host.surroundings(ip, second_ip=second_ip)
    devices = local.devices.get(container.name, {})
    inputs = NodeInputs(
        file_values=file_values,
        device_variables=device_environment(devices),
        volume_groups=host.volumes.groups(pod),
        confine_by_default=host.cluster.confine_by_default,
    )
    try:
        resolved = resolve(pod, container, image, surroundings, inputs)
    except CreateError as error:
        raise rt.RuntimeFailure(error.reason, str(error), retryable=False) from None
    key = key_of(pod, container.name, attempt)
    options = resolved.options
    spec = rt.ContainerSpec(
        key=key,
        image=image,
        sandbox=sandbox,
        hostname=kernel_name(pod, host.cluster.cluster_domain, host.node.hostname),
        log_path=str(log_file(host, key)),
        argv=resolved.argv,
        env=tuple(resolved.env.items()),
        working_dir=resolved.working_dir,
        mounts=(*host.volumes.mounts(pod, resolved.mounts), *_own_files(host, container, key, resolved)),
        resources=resources(pod, container, host.node.memory_bytes),
        security=resolved.security,
        open_files=OPEN_FILES,
        stdin=container.stdin,
        stdin_once=container.stdin_once,
        tty=container.tty,
        stop_signal=container.lifecycle.stop_signal if container.lifecycle is not None else "",
        target=container.target_container_name,
        devices=(*host.volumes.devices(pod, container), *option_devices(pod, options)),
        tmpfs=tuple(options.tmpfs.items()),
        fill=resolved.fill,
        keeps_layer=options.keep,
        ulimits=tuple((name, *limits) for name, limits in options.ulimits.items()),
        pids_limit=options.pids_limit,
    )
    spec = replace(spec, files=tuple(fileaccess.on_node(options.files, resolved.mounts, spec.mounts)))
    spec = with_devices(spec, devices)
    host.volumes.make_mount_points(pod, resolved.mounts, spec.mounts, (*options.tmpfs, *spec.image_volumes))
    return replace(spec, warnings=(*resolved.warnings, *_image_volume_warnings(resolved, spec)))


def _image_volume_warnings(resolved: ResolvedContainer, spec: rt.ContainerSpec) -> list[Notice]:
    """Warn a container with Docker options that the image's VOLUME directories are not persistent."""
    if resolved.options is NO_OPTIONS or not spec.image_volumes:
        return []
    message = (
        f"The image keeps data in {', '.join(spec.image_volumes)}. Unlike with Docker, this data is lost when the "
        "container stops: mount a named volume there"
    )
    return [Notice("ImageVolumeNotKept", message)]


def _own_files(
    host: PodHost, container: Container, key: rt.ContainerKey, resolved: ResolvedContainer
) -> list[rt.Mount]:
    """Return the mounts for the /etc files and the termination message."""
    directory = host.checkpoint.directory(key.pod_uid)
    mounts = []
    for file in resolved.etc_files:
        if (source := directory / Path(file.path).name).exists():
            mounts.append(rt.Mount(str(source), file.path, read_only=file.read_only, relabel=True))
    if container.termination_message_path:
        path = message_file(host, key)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch(mode=0o666)
        path.chmod(0o666)  # the container's user writes it
        mounts.append(rt.Mount(str(path), rt.absolute(container.termination_message_path), relabel=True))
    return mounts
