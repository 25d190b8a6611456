"""Nodes: readiness, drains, the kernel, the pod network and devices."""
