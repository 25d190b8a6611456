"""The names that were released as `steersman.labels`. Our own code imports them from `wellknown.py`."""

from steersman_common.wellknown import NODE_RESTRICTION, REGION_LABEL, ZONE_LABEL

__all__ = ["NODE_RESTRICTION", "REGION_LABEL", "ZONE_LABEL"]
