"""A test cluster: one member with simulated nodes, in a child process of `steersman.testing.local_cluster`."""
