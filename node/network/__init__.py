"""The agent's use of the pod network: pod addresses, health checks and the mesh."""
