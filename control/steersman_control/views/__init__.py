"""What the controllers and the scheduler see of the cluster."""
