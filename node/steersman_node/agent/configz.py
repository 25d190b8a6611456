"""Describes the agent's settings as the kubelet does."""

from __future__ import annotations

from typing import Any

from steersman import quantity
from steersman_node.cleanup.image_gc import HIGH_THRESHOLD, LOW_THRESHOLD
from steersman_node.pods.checkpoint import NetworkRecord
from steersman_node.pods.host import ClusterFacts
from steersman_node.settings.agent import AgentConfig


def kubelet_configuration(config: AgentConfig, cluster: ClusterFacts, ranges: NetworkRecord | None) -> dict[str, Any]:
    """The settings as a KubeletConfiguration, for the `configz` endpoint."""
    pressure = config.pressure
    return {
        "kind": "KubeletConfiguration",
        "apiVersion": "kubelet.config.k8s.io/v1beta1",
        "maxPods": config.max_pods,
        "cgroupRoot": f"/{config.cgroup_parent.strip('/')}",
        "cgroupDriver": "cgroupfs",
        "clusterDNS": [cluster.dns_ip] if cluster.dns_ip else [],
        "resolvConf": config.resolv_conf,
        "clusterDomain": cluster.cluster_domain,
        "podCIDR": ranges.pod_cidr if ranges is not None else "",
        "systemReserved": {name: quantity.render(name, amount) for name, amount in pressure.reserved.items()},
        "evictionHard": {signal: threshold.text for signal, threshold in pressure.hard.items()},
        "evictionSoft": {signal: threshold.text for signal, threshold in pressure.soft.items()},
        "podPidsLimit": pressure.pod_max_pids,
        "allowedUnsafeSysctls": list(config.allowed_unsafe_sysctls),
        "seccompDefault": cluster.confine_by_default,
        "shutdownGracePeriod": f"{pressure.shutdown.total_s:g}s",
        "shutdownGracePeriodCriticalPods": f"{pressure.shutdown.critical_s:g}s",
        "imageGCHighThresholdPercent": round(HIGH_THRESHOLD * 100),
        "imageGCLowThresholdPercent": round(LOW_THRESHOLD * 100),
        "registerWithTaints": list(config.registration.taints),
        "providerID": config.registration.provider_id,
        "enableServer": bool(config.kubelet_port),
        "port": config.kubelet_port,
        "authentication": {"anonymous": {"enabled": False}, "webhook": {"enabled": True}},
        "authorization": {"mode": "Webhook"},
    }
