"""The agent's settings, and the directories that follow from them."""

from __future__ import annotations

from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from steersman_node.settings.pressure import PressureSettings
from steersman_node.settings.registration import Registration

MAX_PODS: Final = 110  # the kubelet's default
# The interval of Kubernetes' metrics-server. A shorter interval detects load sooner, at a proportionally higher cost.
METRICS_INTERVAL_S: Final = 15.0
KEPT_LOGS_BYTES: Final = 256 << 20  # enough for 1,000 to 4,000 pods


@dataclass(frozen=True, slots=True)
class AgentConfig:
    """The settings that `steer-node run` takes from its flags."""

    name: str
    address: str
    data_dir: Path
    resolv_conf: str = ""  # the path of the host's resolver configuration
    cgroup_parent: str = "steersman"
    node_cgroup: str = "/"  # the cgroup that counts as the node; "/" is the whole machine
    metrics_interval_s: float = METRICS_INTERVAL_S
    kubelet_dir: Path | None = None  # None: a directory below `data_dir`
    max_pods: int = MAX_PODS
    pressure: PressureSettings = field(default_factory=PressureSettings)
    registration: Registration = field(default_factory=Registration)
    default_runtime: str | None = None  # the program that replaces runc; None for runc itself
    kubelet_port: int = 0  # the port of the kubelet API, or 0 if it is disabled
    envoy_path: Path | None = None  # None: the bundled Envoy
    allowed_unsafe_sysctls: tuple[str, ...] = ()
    loopback_balancer_cidr: str = ""  # see `HostNetwork`
    proxy_mode: str = "nftables"
    kept_logs_bytes: int = KEPT_LOGS_BYTES  # the budget for the logs of deleted pods; 0 keeps none
    lab_shared_paths: Path | None = None  # see `LabDisk`; None on an installed host

    @property
    def logs_dir(self) -> Path:
        return self.data_dir / "logs"

    @property
    def kept_logs_dir(self) -> Path:
        return self.data_dir / "keptlogs"

    @property
    def pods_dir(self) -> Path:
        return self.data_dir / "pods"

    @property
    def envoy_dir(self) -> Path:
        return self.data_dir / "envoy"

    @property
    def sandboxes_dir(self) -> Path:
        """Where the runtime mounts the pods' namespaces."""
        return self.data_dir / "runtime" / "sandboxes"

    @property
    def kubelet_root(self) -> Path:
        """The directory that CSI drivers know as /var/lib/kubelet."""
        return self.kubelet_dir or self.data_dir / "kubelet"
