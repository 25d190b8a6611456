"""The agent's interface to the container runtime: images, sandboxes, containers, logs, exec.

`interface` is the contract, and `runtime` implements it on containerd.
"""
