"""Kubernetes' well-known labels that several parts read."""

from typing import Final

ZONE_LABEL: Final = "topology.kubernetes.io/zone"
REGION_LABEL: Final = "topology.kubernetes.io/region"
NODE_RESTRICTION: Final = "node-restriction.kubernetes.io"  # the prefix of labels that a node cannot set on itself
