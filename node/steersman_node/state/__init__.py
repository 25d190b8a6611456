"""The node's desired state, as the control plane sent it: pods, related objects and tokens."""
