"""Controllers of nodes: leases, detection of lost nodes, and eviction by taints."""
