"""Controllers of nodes: leases, detection of lost nodes, and eviction by taints.

The leader tracks heartbeats in memory. The Leases in `kube-node-lease` are renewed every minute, only for tools that
read them.
"""
