"""Metrics of the agent itself (`agent`), and the resource usage of the node, its pods and their containers.

    cgroups     the kernel's files, parsed              host        the machine's
    usage       what was read, once, of everything      sampler     every interval: up the session to the leader
    cadvisor, resource, summary     the pages that Kubernetes' kubelet serves, from readings
    pages       which page a path means

The pages are reached through the control plane (nodes/proxy), over a stream that the agent opens; the metrics among
them also on the agent's loopback listener.
"""

from node.metrics.agent import MetricsServer, NodeMetrics

__all__ = ["MetricsServer", "NodeMetrics"]
