"""Clusters with a kubeconfig for tests. `steersman.testing` exports the public names."""
