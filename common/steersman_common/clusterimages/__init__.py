"""The client of the cluster's image registry, and image archives."""
