"""The objects and values that a pod's spec can refer to, and the error for a reference that cannot be resolved."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from steersman.types.core import ConfigMap, Secret, Service


class ConfigError(Exception):
    """A container cannot be configured until somebody fixes the objects it names."""

    reason = "CreateContainerConfigError"


class CreateError(ConfigError):
    """A container's configuration is one that Kubernetes leaves to the container runtime to refuse."""

    reason = "CreateContainerError"


@dataclass(frozen=True, slots=True)
class Sources:
    """The sources of a pod's variables and files. Objects are keyed by "namespace/name"."""

    config_maps: Mapping[str, ConfigMap] = field(default_factory=dict)
    secrets: Mapping[str, Secret] = field(default_factory=dict)
    services: Mapping[str, Service] = field(default_factory=dict)
    allocatable: Mapping[str, str] = field(default_factory=dict)
    pod_ip: str = ""
    host_ip: str = ""
    second_pod_ip: str = ""  # IPv6, in a dual-stack cluster
    second_host_ip: str = ""
    # The pod's tokens, by audience and lifetime in seconds. None leaves tokens out of its volumes.
    tokens: Mapping[tuple[str, int], str] | None = field(default_factory=dict)
