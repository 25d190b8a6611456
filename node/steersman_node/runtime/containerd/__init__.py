"""Stubs of the containerd calls that the agent makes, generated from `proto/steersman_node/runtime/containerd/`."""
