"""The fields of a Node's status that tell schedulers and add-ons which pod features the node has. Pure."""

from __future__ import annotations

from typing import Final

from steersman.document import Document
from steersman_common.cluster import versions
from steersman_common.volumes import failover

# Kubernetes' scheduler places a pod that uses one of these features only on a node that declares it.
DECLARED: Final = (
    "InPlacePodLevelResourcesVerticalScaling",
    "InPlacePodVerticalScalingInitContainers",
    "RestartAllContainersOnContainerExits",
)
HANDLERS: Final = ("", "runc")  # "" is the default; other handlers are looked up when a pod names them
RECURSIVE_READ_ONLY_KERNEL: Final = (5, 12)  # has mount_setattr
USER_NAMESPACES_KERNEL: Final = (6, 3)  # has ID-mapped mounts of tmpfs, which holds every pod's token


def feature_fields(kernel_release: str, *, has_btrfs: bool = False) -> Document:
    """Return `features`, `declaredFeatures` and `runtimeHandlers`."""
    kernel = versions.parse(kernel_release)
    handler_features = {
        "recursiveReadOnlyMounts": kernel >= RECURSIVE_READ_ONLY_KERNEL,
        "userNamespaces": kernel >= USER_NAMESPACES_KERNEL,
    }
    return {
        "features": {"supplementalGroupsPolicy": True},
        "declaredFeatures": [*DECLARED, *([failover.FEATURE] if has_btrfs else [])],
        "runtimeHandlers": [{"name": name, "features": handler_features} for name in HANDLERS],
    }
