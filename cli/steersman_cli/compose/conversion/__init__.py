"""Converts a loaded project to Kubernetes objects, without a cluster. Start with `convert`."""
