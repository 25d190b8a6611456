"""Steersman's version, and the version of Kubernetes whose API it serves. pyproject.toml reads it."""

VERSION = "0.10.0"
KUBERNETES_VERSION = "v1.37.0"
