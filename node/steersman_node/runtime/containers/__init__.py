"""Creates, starts, tracks and removes containers and pod sandboxes in containerd."""
