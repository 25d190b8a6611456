"""Sends the same generated sequences to Kubernetes and to Steersman: see docs/internals/differential.md."""
