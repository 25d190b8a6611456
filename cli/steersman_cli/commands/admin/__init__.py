"""Commands for cluster administrators: members, snapshots, nodes, volumes and doctor."""
