"""The agent's interface to the container runtime: images, sandboxes, containers, logs, exec.

`interface` is the contract; `runtime` implements it on containerd, and `fake` implements it in memory for tests.
"""
