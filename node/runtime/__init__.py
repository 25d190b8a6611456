"""The agent's interface to the container runtime: images, sandboxes, containers, logs, exec.

`interface` is the contract; `containerd` speaks to the real thing, `fake` is an in-memory one with the same promises.
"""
