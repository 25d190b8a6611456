"""Deprecated: use `steersman.images.cluster_registry`. The released names keep working."""

from steersman.deprecation import warn_moved_module
from steersman.images.cluster_registry import *  # noqa: F403
from steersman.images.cluster_registry import READ_TIMEOUT_S, ClusterRegistry, StoredImage

Registry = ClusterRegistry
Held = StoredImage
SILENT_S = READ_TIMEOUT_S

_MOVED_TO = "steersman.images.cluster_registry"
warn_moved_module(__name__, _MOVED_TO)
