"""Code that the control plane, the node agent and the lab share. It is not part of the SDK."""
