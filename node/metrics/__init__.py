"""Metrics of the agent itself (`agent`), and the resource usage of the node, its pods and their containers.

    cgroups     the kernel's files, parsed              host        the machine's
    usage       what was read, once, of everything      sampler     every interval: up the session to the leader
    cadvisor, resource, summary     the pages that Kubernetes' kubelet serves, from readings
    pages       which page a path means

The pages are served by the kubelet API (`node.kubeletapi`), and through the control plane (nodes/proxy) over a stream that
the agent opens. The metrics are also on the agent's loopback listener (`node.listeners`, `formerport`).
"""

from node.metrics.agent import NodeMetrics

__all__ = ["NodeMetrics"]
