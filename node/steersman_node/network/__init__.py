"""The agent's use of the pod network: pod addresses, health checks, the mesh, and `dataplane`, which combines them."""
