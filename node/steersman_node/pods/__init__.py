"""The lifecycle of the node's pods: one worker for each pod, its containers, probes and status. Start with `worker`."""
