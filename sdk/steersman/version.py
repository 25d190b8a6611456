"""Which Steersman this is, in all its parts, and whose API it speaks. pyproject.toml reads it."""

VERSION = "0.3.0"
KUBERNETES_VERSION = "v1.37.0"
