"""Adds a container's allocated devices to its spec.

NVIDIA's plug-in by default only names the GPUs in an environment variable. NVIDIA's OCI runtime reads that variable, and
adds the device files and the driver's libraries. Under another runtime the container would start without its GPUs, so
such a container gets NVIDIA's runtime unless its pod has a RuntimeClass.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from steersman.types.core import Pod
from steersman_common.kubelet.devices import ContainerDevices, Settings
from steersman_node.runtime.interface import ContainerSpec, absolute
from steersman_node.runtime.oci.handlers import find_program

CDI_ANNOTATION_PREFIX: Final = "cdi.k8s.io/"
NVIDIA_HANDLER: Final = "nvidia"
NVIDIA_VARIABLE: Final = "NVIDIA_VISIBLE_DEVICES"


def device_environment(devices: ContainerDevices) -> dict[str, str]:
    """The variables that plug-ins set. As in Kubernetes, the container's own `env` overrides them."""
    return {name: value for allocation in devices.values() for name, value in allocation.settings.env.items()}


def with_devices(spec: ContainerSpec, devices: ContainerDevices) -> ContainerSpec:
    """Add the device files, mounts, annotations and CDI devices. The pod's own mounts take precedence."""
    for allocation in devices.values():
        settings = allocation.settings
        mounted = {absolute(mount.destination) for mount in spec.mounts}
        annotations = [item for item in settings.annotations.items() if not item[0].startswith(CDI_ANNOTATION_PREFIX)]
        spec = replace(
            spec,
            mounts=(*spec.mounts, *(mount for mount in settings.mounts if absolute(mount.destination) not in mounted)),
            devices=(*spec.devices, *settings.devices),
            annotations=(*spec.annotations, *annotations),
            cdi_devices=tuple(dict.fromkeys((*spec.cdi_devices, *_cdi_devices(settings)))),
        )
        if _needs_nvidia_runtime(settings) and not spec.sandbox.runtime and find_program(NVIDIA_HANDLER):
            spec = replace(spec, sandbox=replace(spec.sandbox, runtime=NVIDIA_HANDLER))
    return spec


def runtime_warning(settings: Settings, pod: Pod) -> str:
    """Explain that a container will not see its GPUs, or return "" if it will."""
    if not _needs_nvidia_runtime(settings) or pod.spec.runtime_class_name or find_program(NVIDIA_HANDLER):
        return ""
    return (
        f"The device plug-in set {NVIDIA_VARIABLE}, but nvidia-container-runtime is not installed on this node, "
        "so the container cannot use its GPUs. Install the NVIDIA Container Toolkit"
    )


def _needs_nvidia_runtime(settings: Settings) -> bool:
    return NVIDIA_VARIABLE in settings.env and not _cdi_devices(settings)


def _cdi_devices(settings: Settings) -> list[str]:
    """The CDI devices that a plug-in names, in the field for them or in annotations."""
    lists = (names for key, names in sorted(settings.annotations.items()) if key.startswith(CDI_ANNOTATION_PREFIX))
    return [*settings.cdi_devices, *(name.strip() for names in lists for name in names.split(",") if name.strip())]
