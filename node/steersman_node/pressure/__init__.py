"""Node-pressure eviction, reserved resources and graceful node shutdown. See docs/operating/node-pressure.md.

Unlike this agent, the kubelet has no default reservation or PID limit, and evicts pods for a full disk even if they use
none of it. If only sidecars or init containers have a storage limit, it applies that limit to the whole pod.

The agent refuses the `containerfs` signals and a reservation of `pid`. A controller whose pods a node keeps rejecting
is slowed down. After a graceful shutdown, a pod is always `Failed`.
"""
