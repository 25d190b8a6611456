"""Metrics of the agent itself (`agent`), and the resource usage of the node, its pods and their containers.

    cgroups     parses cgroup statistics                host        reads the host's statistics files
    usage       takes a snapshot of all usage           sampler     sends periodic samples to the leader
    cadvisor, resource, summary     render the kubelet's endpoints from a snapshot
    pages       maps paths to endpoints                 surges      reports a sudden rise in CPU usage
    claims      measures claims                         storage     measures the disks and the trash
    requests    reports the proxy's requests

The pages are served by the kubelet API (`steersman_node.kubeletapi`), and through the control plane (nodes/proxy) over
a stream that the agent opens. The metrics are also on the agent's loopback listener
(`steersman_node.kubeletapi.listeners`).
"""

from steersman_node.metrics.agent import NodeMetrics

__all__ = ["NodeMetrics"]
